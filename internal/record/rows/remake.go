package rows

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Remaking makes records from the rows stored in quarantine.
type Remaking struct {
	Translator route.Translator
	// Limit is the size above which a row is too large, and Parts gives a whole row that was kept in pieces, at the
	// position of its event; nothing: there are none.
	Limit int64
	Parts func(context.Context, checkpoint.Position) ([]byte, error)
	// Connect gives a connection, and what to do with it in the end: a row that came from the table
	// is read there again.
	Connect func(context.Context) (*pgx.Conn, func(), error)
	// Key takes the place of the aggregate's id, and Payload that of what was left out; nil: they
	// stay.
	Key     *string
	Payload []byte
	// Convert makes Payload the row's payload in any case, so that the record has its converted form.
	Convert bool
}

// Record makes the record of a quarantined row. It returns false if the row makes none. The record keeps a backfill's row time.
func (r *Remaking) Record(ctx context.Context, was *checkpoint.Quarantined) (*sink.Record, bool, error) {
	record, needed, err := r.build(ctx, was)
	if at := slices.IndexFunc(was.Headers, codec.IsRowTime); at >= 0 && record != nil {
		record.Headers = append(record.Headers, was.Headers[at])
	}
	return record, needed, err
}

// build completes a quarantined row, and translates it.
func (r *Remaking) build(ctx context.Context, was *checkpoint.Quarantined) (*sink.Record, bool, error) {
	c, err := rowchange.ChangeOf(was.Value)
	if err != nil {
		return nil, false, err
	}
	defer route.BindRegistry(ctx, r.Translator, nil)()
	switch {
	case c.Long > 0 && r.Payload != nil && (c.Long > r.Limit || was.Reason == sink.RowTooLarge):
		for i := range c.New {
			if c.New[i].Kind == decoder.Unchanged {
				c.New[i] = decoder.Value{Kind: decoder.Text, Data: event.ColumnText(c.Relation.Columns[i], r.Payload)}
			}
		}
	case c.Long > r.Limit:
		return nil, false, rowchange.TooLarge(c, nil)
	case c.Long > 0 && c.Transaction != nil && c.Transaction.XID == 0:
		if err := r.fromTable(ctx, c, catalog.Table{Schema: c.Relation.Namespace, Name: c.Relation.Name}); err != nil {
			return nil, false, err
		}
	case c.Long > 0:
		if err := r.complete(ctx, c, checkpoint.Position{Commit: was.Commit, Ordinal: was.Ordinal}); err != nil {
			return nil, false, err
		}
	}
	record := &sink.Record{Partition: sink.ByKey}
	if c.Kind == decoder.KindMessage {
		if r.Convert {
			c.Message.Content = r.Payload
		}
		needed, err := r.Translator.Message(c, record)
		return record, needed, err
	}
	plan, err := Compile(ctx, r.Translator, c.Relation)
	if err != nil && was.Reason != stored.TableUnfit { // an unfit table's row gets the values that were filled in since
		plan, err = r.compileStored(ctx, c.Relation)
	}
	if err == nil {
		return r.apply(plan, c)
	}
	if was.Reason != stored.TableUnfit && was.Reason != sink.RowTooLarge {
		return nil, false, err
	}
	record, needed, err := r.refit(ctx, c)
	if err != nil {
		return nil, false, stillUnfit(c.Relation, err)
	}
	return record, needed, nil
}

// apply makes the record of a row, with the operator's key and payload.
func (r *Remaking) apply(plan route.Plan, c *decoder.Change) (*sink.Record, bool, error) {
	record := &sink.Record{Partition: sink.ByKey}
	found, hasColumns := plan.(route.LookupPlan)
	if hasColumns && r.Key != nil {
		setColumn(c, found.Columns().AggregateID, []byte(*r.Key))
	}
	if hasColumns && r.Convert {
		setColumn(c, found.Columns().Payload, r.Payload)
	}
	needed, err := plan.Record(c, record)
	return record, needed, err
}

// setColumn changes a value of a row, if the row has that column.
func setColumn(c *decoder.Change, name string, value []byte) {
	if at := slices.IndexFunc(c.Relation.Columns, func(c decoder.Column) bool { return c.Name == name }); at >= 0 {
		c.New[at] = decoder.Value{Kind: decoder.Text, Data: event.ColumnText(c.Relation.Columns[at], value)}
	}
}

// complete restores the values that were too large to store with the row. The parts are stored under the event's
// current position, which changes after a dump or a move from a cursor to a slot.
func (r *Remaking) complete(ctx context.Context, c *decoder.Change, at checkpoint.Position) error {
	row, err := r.Parts(ctx, at)
	if err != nil {
		return err
	}
	if len(row) == 0 && c.Kind == decoder.KindMessage {
		return rowchange.ContentNotStored(c)
	}
	if len(row) == 0 {
		return fmt.Errorf("walpost.quarantine_part no longer has the oversized values of the row at %s, number %d", at.Commit, at.Ordinal)
	}
	return decoder.Complete(c, row)
}

var replaceHint = problem.Do("supply the payload with %q", walpost.ReplacePayload)

// fromTable reads the omitted values of a snapshot row from its table. The stored table name is trusted only if
// the configuration and the catalog agree: another name could be a view that runs functions with our privileges.
func (r *Remaking) fromTable(ctx context.Context, c *decoder.Change, table catalog.Table) error {
	if _, ok := r.Translator.Lookup(table.Schema, table.Name); !ok {
		return problem.New("the row is only in "+table.String()+", which is not configured", "add the table to the configuration, restart the relay and retry the event")
	}
	plan, err := r.compileStored(ctx, c.Relation)
	if err != nil {
		return err
	}
	id := -1
	if found, ok := plan.(route.LookupPlan); ok {
		id = slices.IndexFunc(c.Relation.Columns, func(column decoder.Column) bool { return column.Name == found.Columns().ID })
	}
	if id < 0 || c.New[id].Kind != decoder.Text {
		return fmt.Errorf("the row is only in %s, and has no id to look it up by", table)
	}
	conn, done, err := r.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	def, err := catalog.FindTable(ctx, conn, table)
	if err != nil {
		return err
	}
	if def == nil {
		return problem.New(table.String()+" no longer exists", replaceHint)
	}
	columns := make([]string, len(c.New))
	for i := range columns {
		columns[i] = pg.QuoteIdent(c.Relation.Columns[i].Name)
	}
	if c.Long > checkpoint.ReleaseBytes { // the copies of the event before go first: the collector would free them too late
		debug.FreeOSMemory()
	}
	read := conn.PgConn().ExecParams(ctx, "select "+strings.Join(columns, ", ")+" from "+pg.QuoteQualified(table.Schema, table.Name)+
		" where "+columns[id]+" = "+pg.QuoteLiteral(string(c.New[id].Data)), nil, nil, nil, nil).Read()
	if read.Err != nil {
		return pg.Describe(read.Err)
	}
	if len(read.Rows) != 1 {
		return problem.New("the row is no longer in "+table.String(), replaceHint)
	}
	if len(read.Rows[0]) != len(c.New) {
		return pg.WrongAnswer()
	}
	for i, v := range read.Rows[0] {
		switch {
		case c.New[i].Kind != decoder.Unchanged:
		case v == nil:
			c.New[i] = decoder.Value{Kind: decoder.Null}
		default:
			c.New[i] = decoder.Value{Kind: decoder.Text, Data: v}
		}
	}
	c.Long = 0
	return nil
}
