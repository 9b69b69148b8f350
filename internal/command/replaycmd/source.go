package replaycmd

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Source gives the selected events as the relay has published them.
type Source struct {
	Conn       *pgx.Conn // for it alone
	Tables     []*catalog.Definition
	Were       map[uint32]catalog.Table // the names that tables had which were renamed, by their OIDs
	Translator route.Translator
	Selection  Selection
	Withheld   *checkpoint.Withheld // nil: there is no quarantine
	Decisions  quarantine.Decisions
	Reuse      sink.Reuse
	Store      quarantine.DecisionStore // on another connection than Conn
	Allow      []string                 // topics.allow, which also holds for replacements

	topics  route.Allow
	keyID   codec.SchemaID
	groups  map[string]struct{} // of Withheld
	names   []string            // of the tables, as the Translator has them
	record  sink.Record
	cursors map[uint32]*tablescan.Cursor // by table, so that a second Read needs no second scan
}

// Place is where a Source is: after a row of a table. The zero value is the beginning.
type Place struct{ Table, Row string }

// LeftOut says why an event is not published.
type LeftOut string

// The reasons.
const (
	LeftQuarantined LeftOut = "quarantined" // its aggregate has events in quarantine
	LeftDiscarded   LeftOut = "discarded"
	LeftReplaced    LeftOut = "replaced"  // the table has another one than was published, which is not kept
	LeftTooLarge    LeftOut = "too_large" // PostgreSQL cannot print its row
	LeftUnmade      LeftOut = "unmade"    // its row makes no event; it is in quarantine, and nothing waits for it
)

// Reader takes what a Source gives.
type Reader struct {
	// Progress shows that a table is being searched. It may be nil.
	Progress *cli.Progress
	// Begin is told of each table: how many rows it has, and how they are sorted.
	Begin func(table *catalog.Definition, rows int64, order tablescan.Order)
	// Newer is told which rows of a table are left out because an older transaction was open; may be nil.
	Newer func(tablescan.Span)
	// Lost is told that the row is gone after which the reading was to begin; may be nil.
	Lost func(table *catalog.Definition)
	// AtOnce is how many rows are read before After is called. Default 500.
	AtOnce int
	// Event gets a record, good until it returns.
	Event func(*sink.Record) error
	// Left gets one that is not to be published.
	Left func(*sink.Record, LeftOut)
	// After is called when some rows are done with. Its error ends the reading.
	After func(at Place, rows int64) error
}

// Read gives the events after a place. Where that is not found any more, because the row
// was deleted, it begins with the table again.
func (s *Source) Read(ctx context.Context, from Place, r Reader) error {
	if err := s.prepare(); err != nil {
		return err
	}
	if r.AtOnce <= 0 {
		r.AtOnce = 500
	}
	for _, def := range s.Tables {
		name := def.String()
		if from.Table != "" && from.Table != name {
			continue // done with
		}
		if err := s.table(ctx, def, from.Row, &r); err != nil {
			return err
		}
		from = Place{}
	}
	if from.Table != "" {
		return &catalog.Error{
			Kind: catalog.ErrTable, Text: "the run stopped in " + from.Table + ", which is no longer a readable outbox table",
			HintText: "fix the table and resume again; or omit --resume, and select the events again",
		}
	}
	return nil
}

func (s *Source) prepare() (err error) {
	if s.topics, err = route.NewAllow(s.Selection.Topics); err != nil {
		return err
	}
	s.groups, s.names = make(map[string]struct{}), s.Translator.Tables()
	s.keyID = route.SchemaIDsOf(s.Translator).All.Key
	if s.Withheld != nil {
		for _, g := range s.Withheld.Groups {
			s.groups[s.group(g.Topic, g.Key, g.All)] = struct{}{}
		}
	}
	return nil
}

// group names an aggregate or a whole topic. The same aggregate's keys can have different schema ids.
func (s *Source) group(topic string, key []byte, all bool) string {
	if all {
		return topic
	}
	key, _ = s.keyID.Cut(key)
	return topic + "\x00" + string(key) // no topic has this character
}

func (s *Source) table(ctx context.Context, def *catalog.Definition, from string, r *Reader) error {
	maker, _, err := rows.ConfiguredMaker(ctx, s.Translator, def, s.Were)
	if err != nil {
		return err
	}
	sel, err := s.Selection.rows(maker.Plan)
	if err != nil {
		return &catalog.Error{Kind: catalog.ErrTable, Text: def.String() + ": " + err.Error(), HintText: "select by topic or time"}
	}
	sel.Others = len(s.Tables) > 1
	cursor, err := s.openCursor(ctx, def, sel, r.Progress)
	if err != nil {
		return err
	}
	if err := cursor.RefuseEmptied(ctx, sel, route.PayloadColumn(maker.Plan)); err != nil {
		return err
	}
	if r.Begin != nil {
		r.Begin(def, cursor.Total(), cursor.Order())
	}
	if r.Newer != nil && s.Selection.AskedBefore != "" {
		newer, err := cursor.Newer(ctx, sel, s.Selection.AskedBefore)
		if err != nil {
			return err
		}
		r.Newer(newer)
	}
	if from != "" {
		passed, found, err := cursor.Seek(ctx, from)
		if err != nil {
			return err
		}
		if !found && r.Lost != nil {
			r.Lost(def)
		}
		if passed > 0 {
			if err := r.After(Place{def.String(), from}, passed); err != nil {
				return err
			}
		}
	}
	for {
		passed, err := cursor.Next(ctx, r.AtOnce, func(row [][]byte, long *tablescan.Long) error {
			maker.Change.Ordinal++
			maker.Change.Transaction.CommitTime = time.Now()
			return s.row(ctx, maker, row, long, r)
		})
		if err != nil || passed == 0 {
			return err
		}
		if err := r.After(Place{def.String(), cursor.Place()}, passed); err != nil {
			return err
		}
	}
}

// openCursor returns the table's cursor at its first row.
func (s *Source) openCursor(ctx context.Context, def *catalog.Definition, sel tablescan.Selection, progress *cli.Progress) (_ *tablescan.Cursor, err error) {
	if progress != nil {
		defer progress.ShowElapsed("searching " + def.String())()
	}
	if cursor := s.cursors[def.OID]; cursor != nil {
		return cursor, cursor.Rewind(ctx)
	}
	if s.cursors == nil {
		s.cursors = make(map[uint32]*tablescan.Cursor)
	}
	s.cursors[def.OID], err = tablescan.OpenCursor(ctx, s.Conn, def, sel)
	return s.cursors[def.OID], err
}

// row makes the record as the stream would: a snapshot can have another form.
func (s *Source) row(ctx context.Context, maker *rows.Maker, row [][]byte, long *tablescan.Long, r *Reader) error {
	c, rec := &maker.Change, &s.record
	publish, err := maker.Record(row, long, rec)
	if err != nil {
		return s.rejected(ctx, c, maker.Plan, err, r)
	}
	if !publish {
		return nil
	}
	why, _, err := s.left(ctx, c, rec, route.EventID(s.Translator, rec.Headers))
	if err != nil || !s.topics.Has(rec.Topic) {
		return err
	}
	if why != "" {
		r.Left(rec, why)
		return nil
	}
	return r.Event(rec)
}

// left says why a record is not to be published; empty: it is. Where an operator has changed the event,
// rec becomes what was published. c is nil for a row that makes no record.
func (s *Source) left(ctx context.Context, c *decoder.Change, rec *sink.Record, id string) (why LeftOut, changed bool, err error) {
	if s.Withheld == nil {
		return "", false, nil
	}
	name := checkpoint.EventName{ID: id}
	if int(rec.Tag.Source) < len(s.names) {
		name.Table = s.names[rec.Tag.Source]
	}
	if state, listed := s.Withheld.Events[name]; listed {
		if why, changed, err = s.decided(ctx, name, checkpoint.State(state), c, rec); why != "" || err != nil {
			return why, false, err
		}
	}
	for _, all := range []bool{false, true} {
		if _, held := s.groups[s.group(rec.Topic, rec.Key, all)]; held {
			return LeftQuarantined, false, nil
		}
	}
	return "", changed, nil
}

// decided is left for an event whose id the quarantine lists in that state.
func (s *Source) decided(ctx context.Context, name checkpoint.EventName, state checkpoint.State, c *decoder.Change, rec *sink.Record) (why LeftOut, changed bool, err error) {
	switch state {
	case checkpoint.StateDiscarded:
		why = LeftDiscarded
	case checkpoint.StatePublished:
		why = LeftReplaced
	default:
		return LeftQuarantined, false, nil
	}
	row := s.Decisions.RejectedRow(name, nil, [16]byte{})
	if c != nil {
		row = s.Decisions.Row(name, c, rec)
	}
	row.ReusedID = s.Reuse.Affects(rec)
	decision, err := s.Decisions.LookupOrDrop(ctx, s.Store, row)
	switch {
	case err != nil:
		return "", false, err
	case decision.Replacement != nil:
		if bad := route.Refused(s.Allow, decision.Replacement.Topic); bad != nil {
			return "", false, bad
		}
		*rec = *quarantine.RecordOf(decision.Replacement)
		return "", true, nil
	case decision.Dropped || !s.Decisions.Knows(name):
		return why, false, nil
	}
	return "", false, nil // another event with this id
}

// rejected is for a row that makes no record: it must be in quarantine, or be resolved.
func (s *Source) rejected(ctx context.Context, c *decoder.Change, plan route.Plan, err error, r *Reader) error {
	reject, ok := errors.AsType[*event.Reject](err)
	if !ok || reject.Passing { // while a schema registry is away, it is not known whether the row makes one
		return err
	}
	rec := &s.record
	*rec = sink.Record{Headers: append(rec.Headers[:0], sink.Header{Name: "id", Value: []byte(reject.EventID)}), Tag: rec.Tag}
	if placed, can := plan.(route.PlacedPlan); can {
		if topic, key, known := placed.Place(c); known {
			rec.Topic, rec.Key = topic, key
		}
	}
	why, changed, failed := s.left(ctx, nil, rec, reject.EventID)
	if failed != nil || !s.topics.Has(rec.Topic) {
		return failed
	}
	switch {
	case changed:
		return r.Event(rec)
	case why == LeftQuarantined && rec.Topic == "":
		r.Left(rec, LeftUnmade)
	case why != "":
		r.Left(rec, why)
	case c.Long > 0:
		r.Left(rec, LeftTooLarge)
	default:
		return err
	}
	return nil
}
