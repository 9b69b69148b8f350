package verify

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// tableReader queries the outbox tables, and converts their rows to records as the relay does.
type tableReader struct {
	opt             *Options
	deletions       []deletions       // by table; nil with Options.Since
	conditions      map[uint32]string // each table's snapshot_condition, by OID
	publishedBefore string            // Options.PublishedBefore, until awaitPublished advances it
	rowByRow        bool              // some row cannot be fetched together with the others
	restarted       map[int]bool      // the results of sequenceRestarted
}

// table is an outbox table that is prepared for reading.
type table struct {
	def        *catalog.Definition
	source     uint32 // its index in Translator.Tables
	translator route.Translator
	maker      *rows.Maker
	writtenSQL string   // a row's write time; empty if the table has none
	columns    []string // the table's own, and then the computed ones
}

// The computed columns, in their order.
const (
	writtenColumn = iota
	orderColumn
	heapColumn
	ctidColumn
	unconfirmedColumn
	failsConditionColumn
)

// outboxRow is a row and the record that the relay creates from it.
type outboxRow struct {
	record         *sink.Record
	id             []byte
	rejected       bool // it cannot be converted, so record is invalid
	skipped        bool // it is not meant to be published
	written        time.Time
	order          int64
	ordered        bool
	heapOID, ctid  []byte
	unconfirmed    bool // it is not known to be published
	failsCondition bool // it does not meet the table's snapshot_condition
}

// prepare loads what open needs to know about the tables.
func (r *tableReader) prepare(ctx context.Context, stats []deletions) error {
	r.deletions = stats
	if r.opt.SnapshotCondition == nil {
		return nil
	}
	r.conditions = make(map[uint32]string)
	for _, def := range r.opt.Tables {
		condition, err := r.opt.SnapshotCondition(ctx, def)
		if err != nil {
			return err
		}
		if condition != "" {
			r.conditions[def.OID] = condition
		}
	}
	return nil
}

// open prepares the table with index i in Options.Tables.
func (r *tableReader) open(ctx context.Context, i int) (*table, error) {
	def := r.opt.Tables[i]
	maker, source, err := rows.ConfiguredMaker(ctx, r.opt.Translator, def, r.opt.Were)
	if err != nil {
		return nil, err
	}
	written, err := tablescan.WrittenAt(ctx, r.opt.Conn, def, r.opt.TimeColumn)
	timeOptional := r.opt.Whole || r.opt.ignoresTimes() || r.deletions[i].emptied()
	if e, ok := catalog.Definite(err); ok && e.Kind == catalog.ErrTable && timeOptional {
		written = ""
	} else if err != nil {
		return nil, err
	}
	if r.opt.Since != "" && def.LacksZone(written) { // the transaction id selects the rows, and a local time would hide some
		written = ""
	}
	growing, err := tablescan.Growing(ctx, r.opt.Conn, def)
	if err != nil {
		return nil, err
	}
	t := &table{def: def, source: uint32(source), translator: r.opt.Translator, maker: maker, writtenSQL: written}
	order := "null"
	for _, c := range def.Columns {
		t.columns = append(t.columns, pg.QuoteIdent(c.Name))
		if c.Name != growing {
			continue
		}
		switch c.Type {
		case "bigint", "integer", "smallint":
			order = pg.QuoteIdent(c.Name) + "::bigint"
		case "timestamp with time zone", "timestamp without time zone":
			order = microsSQL(pg.QuoteIdent(c.Name))
		}
	}
	unconfirmed := "true"
	if r.publishedBefore != "" {
		unconfirmed = pg.WrittenAfter(r.publishedBefore)
	}
	failsCondition := "(" + cmp.Or(r.conditions[def.OID], "true") + ") is not true"
	t.columns = append(t.columns, microsSQL(cmp.Or(written, "null::timestamptz")), order, "tableoid", "ctid", unconfirmed, failsCondition)
	return t, nil
}

func microsSQL(timestamp string) string {
	return "(date_part('epoch', " + tablescan.Finite(timestamp) + ") * 1000000)::bigint"
}

// each calls visit for the rows that where selects. A row is valid only during its call.
func (r *tableReader) each(ctx context.Context, t *table, where string, visit func(*outboxRow) error) error {
	row := outboxRow{record: new(sink.Record)}
	take := func(values [][]byte, long *tablescan.Long) error {
		if err := t.decode(values, long, &row); err != nil {
			return err
		}
		return visit(&row)
	}
	if r.rowByRow {
		return tablescan.EachRow(ctx, r.opt.Conn, t.def, t.columns, where, take)
	}
	from := pg.QuoteQualified(t.def.Schema, t.def.Name)
	if !t.def.Partitioned {
		from = "only " + from
	}
	result := r.opt.Conn.PgConn().ExecParams(ctx, "select "+strings.Join(t.columns, ", ")+" from "+from+where, nil, nil, nil, nil)
	for result.NextRow() {
		if err := take(result.Values(), nil); err != nil {
			_ = r.opt.Conn.Close(context.WithoutCancel(ctx)) // closing the result would read all remaining rows
			return err
		}
	}
	_, err := result.Close()
	switch {
	case err == nil, slot.Unprintable(err):
		return err
	case pg.SQLState(err) == pgerrcode.InsufficientPrivilege:
		return &problem.Error{
			Kind: catalog.ErrDenied, Text: "read " + t.def.String() + ": " + err.Error(), Err: err,
			Fix: problem.Plain("grant select on " + pg.QuoteQualified(t.def.Schema, t.def.Name) + " to this role; under row-level security it needs bypassrls"),
		}
	}
	return pg.Describe(err)
}

// awaitPublished waits until the relay has published the rows that were read.
func (r *tableReader) awaitPublished(ctx context.Context) error {
	if r.opt.Confirmed == nil {
		return nil
	}
	point, err := r.opt.Confirmed(ctx)
	r.publishedBefore = cmp.Or(point, r.publishedBefore)
	return err
}

// sequenceRestarted reports whether a table's sequence numbers fail to give the order of its rows. It reads the
// table, so call it only when there is a finding.
func (r *tableReader) sequenceRestarted(ctx context.Context, i int) (_ bool, err error) {
	if _, known := r.restarted[i]; !known {
		r.restarted[i], err = tablescan.BegunAgain(ctx, r.opt.Conn, r.opt.Tables[i])
	}
	return r.restarted[i], err
}

// decode overwrites row with the values of t.columns.
func (t *table) decode(values [][]byte, long *tablescan.Long, row *outboxRow) (err error) {
	n := len(t.def.Columns)
	if len(values) < len(t.columns) || len(values[n+unconfirmedColumn]) == 0 {
		return pg.WrongAnswer()
	}
	computed := values[n:]
	*row = outboxRow{record: row.record, heapOID: computed[heapColumn], ctid: computed[ctidColumn], ordered: computed[orderColumn] != nil}
	row.unconfirmed = computed[unconfirmedColumn][0] == 't'
	row.failsCondition = string(computed[failsConditionColumn]) == "t"
	if micros, err := parseInt(computed[writtenColumn]); err == nil {
		row.written = time.UnixMicro(micros)
	}
	if row.ordered {
		if row.order, err = parseInt(computed[orderColumn]); err != nil {
			return err
		}
	}
	return t.convert(values[:n], long, row)
}

// convert creates the row's record. A temporary rejection is an error, because it leaves the record unknown.
func (t *table) convert(values [][]byte, long *tablescan.Long, row *outboxRow) error {
	t.maker.Change.Transaction.CommitTime = row.written
	publish, err := t.maker.Record(values, long, row.record)
	if reject, ok := errors.AsType[*event.Reject](err); ok && !reject.Passing {
		row.rejected = true
		row.id = []byte(reject.EventID)
		return nil
	}
	row.skipped = !publish
	row.id = eventID(t.translator, row.record.Headers)
	return err
}

// parseInt is strconv.ParseInt with a fast path for up to 18 digits.
func parseInt(text []byte) (n int64, err error) {
	plain := len(text) > 0 && len(text) <= 18
	for _, c := range text {
		n = 10*n + int64(c-'0')
		plain = plain && c-'0' <= 9
	}
	if !plain {
		return strconv.ParseInt(string(text), 10, 64)
	}
	return n, nil
}
