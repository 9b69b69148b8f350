package rows

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

var errNotConfigured = errors.New("not a configured table")

// Maker turns the rows of one table into the records that the relay makes of them. It is not safe for concurrent use.
type Maker struct {
	Plan route.Plan
	// Change is the current row, as an insert. A row has no ordinal or commit time: the caller may set them.
	Change decoder.Change
	// Snapshot selects the form that a snapshot or backfill publishes. With a connector's configuration, it can
	// differ from the streamed form.
	Snapshot bool
}

// NewMaker is ConfiguredMaker for a table that the translator may not know, such as one that only the stream's
// translator has adopted. That table gets the plan that Compile finds.
func NewMaker(ctx context.Context, translator route.Translator, def *catalog.Definition, were map[uint32]catalog.Table) (*Maker, error) {
	m, _, err := ConfiguredMaker(ctx, translator, def, were)
	if !errors.Is(err, errNotConfigured) {
		return m, err
	}
	m = &Maker{Change: insertInto(def)}
	m.Plan, err = Compile(ctx, translator, m.Change.Relation)
	return m, err
}

// ConfiguredMaker returns a Maker for a table that is configured under its name or, if it was renamed, under its
// former name in were. index is the table's position in the translator's list.
func ConfiguredMaker(ctx context.Context, translator route.Translator, def *catalog.Definition, were map[uint32]catalog.Table) (_ *Maker, index int, err error) {
	name := cmp.Or(were[def.OID], def.PublishedAs())
	index, ok := translator.Lookup(name.Schema, name.Name)
	if !ok {
		return nil, 0, fmt.Errorf("%s is %w", def, errNotConfigured)
	}
	m := &Maker{Change: insertInto(def)}
	m.Plan, err = translator.Compile(ctx, m.Change.Relation, index)
	return m, index, err
}

func insertInto(def *catalog.Definition) decoder.Change {
	return decoder.Change{Kind: decoder.KindInsert, Relation: rowchange.RelationOf(def), New: make([]decoder.Value, len(def.Columns)), Transaction: &decoder.Transaction{}}
}

// Record fills rec from a row as slot's readers return it, and reports whether the row is to be published. For a row
// that makes no valid event, including one that is too large, the error is an *event.Reject.
func (m *Maker) Record(row [][]byte, long *tablescan.Long, rec *sink.Record) (publish bool, err error) {
	if rowchange.Fill(&m.Change, row, long); long != nil {
		return false, rowchange.TooLarge(&m.Change, m.Plan)
	}
	if m.Snapshot {
		if plan, ok := m.Plan.(route.SnapshotPlan); ok {
			return plan.SnapshotRecord(&m.Change, rec)
		}
	}
	return m.Plan.Record(&m.Change, rec)
}
