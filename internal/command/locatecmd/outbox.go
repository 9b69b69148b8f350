package locatecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// table is an outbox table with its mapping.
type table struct {
	*catalog.Definition
	maker  *rows.Maker
	lookup route.Columns
}

// index returns the position of a column in a row, or -1.
func (t table) index(column string) int {
	return slices.IndexFunc(t.Columns, func(c catalog.Column) bool { return c.Name == column })
}

// place returns the topic and key of the maker's current row. The topic is empty if either is unknown.
func (t table) place() (topic string, key []byte) {
	if plan, ok := t.maker.Plan.(route.PlacedPlan); ok {
		if topic, key, known := plan.Place(&t.maker.Change); known {
			return topic, key
		}
	}
	return "", nil
}

// readOutbox collects the selected rows. pending is the SQL condition for a row that the relay has yet to publish.
func (s *search) readOutbox(ctx context.Context, db *command.Session, pending string) error {
	if db.Config.Messages() {
		return nil
	}
	set, err := db.Outbox.Resolve(ctx, db.Conn, tables.ForHistory)
	if err != nil {
		return db.RequireReadableStore(err)
	}
	for _, t := range set.LeftOut() {
		s.noteFailure(t.Name.String(), t.Problem)
	}
	translator, err := db.Outbox.NewTranslator()
	if err != nil {
		return err
	}
	for _, def := range set.Readable() {
		maker, _, err := rows.ConfiguredMaker(ctx, translator, def, set.FormerNames())
		if err == nil {
			t := table{Definition: def, maker: maker}
			if plan, ok := maker.Plan.(route.LookupPlan); ok {
				t.lookup = plan.Columns()
			}
			s.routeAggregate(t)
			err = s.readTable(ctx, db, t, pending)
		}
		s.noteFailure(def.String(), err)
	}
	return nil
}

// routeAggregate derives the topic and key from a row that has only the aggregate, because its real rows may be deleted.
func (s *search) routeAggregate(t table) {
	if s.Event != "" {
		return
	}
	values := map[string][]byte{t.lookup.AggregateType: []byte(s.Aggregate.Type), t.lookup.AggregateID: []byte(s.Aggregate.ID)}
	var row [][]byte
	for _, c := range t.Columns {
		row = append(row, values[c.Name])
	}
	rowchange.Fill(&t.maker.Change, row, nil)
	if topic, key := t.place(); topic != "" {
		s.expect(topic, key)
		s.routed = true
	}
}

// condition returns the SQL that selects the event or the aggregate.
func (s *search) condition(c route.Columns) (string, error) {
	switch {
	case s.Event != "" && c.ID != "":
		return equals(c.ID, s.Event), nil
	case s.Event != "" || c.AggregateID == "":
		return "", errors.New("the mapping has no column to select the rows by")
	case c.AggregateType == "":
		return equals(c.AggregateID, s.Aggregate.ID), nil
	}
	return equals(c.AggregateID, s.Aggregate.ID) + " and " + equals(c.AggregateType, s.Aggregate.Type), nil
}

func equals(column, value string) string {
	return pg.QuoteIdent(column) + " = " + pg.QuoteLiteral(value)
}

// rowTime returns the SQL that dates a row, or "" if no column does so in a known time zone.
func (s *search) rowTime(ctx context.Context, db *command.Session, t table) (string, error) {
	column := cmp.Or(s.TimeColumn, db.Config.Retention.TimeColumn)
	times, err := db.RowTimes(ctx, []*catalog.Definition{t.Definition}, column)
	written := times[t.String()]
	if err != nil || t.LacksZone(written) {
		return "", err
	}
	return written, nil
}

// scanSettings allow a long scan, and make it fail if row-level security would hide rows.
const scanSettings = pg.CancelOnDisconnect + "; set local statement_timeout = 0; set local row_security = off"

// readTable collects a table's selected rows in one scan.
func (s *search) readTable(ctx context.Context, db *command.Session, t table, pending string) error {
	defer cli.NewProgress(db.Stderr, nil).ShowElapsed("searching " + t.String())()
	where, err := s.condition(t.lookup)
	if err != nil {
		return err
	}
	written, err := s.rowTime(ctx, db, t)
	if err != nil {
		return err
	}
	micros := "null"
	searched := t.String() + " (all rows, which are undated)"
	if written != "" {
		where += " and " + pg.NotBefore(written, s.From)
		micros = "(extract(epoch from " + tablescan.Finite(written) + ") * 1000000)::bigint"
		searched = t.String()
	}
	var columns []string
	for _, c := range t.Columns {
		columns = append(columns, "t."+pg.QuoteIdent(c.Name))
	}
	columns = append(columns, micros, "("+pending+")")
	clauses := fmt.Sprintf(" where %s order by %s desc, ctid limit %d", where, pg.RowAge("xmin"), maxEvents+1)
	err = pg.InTransaction(ctx, db.Conn, func() error {
		if _, err := db.Conn.Exec(ctx, scanSettings); err != nil {
			return pg.Describe(err)
		}
		return tablescan.EachRow(ctx, db.Conn, t.Definition, columns, clauses, func(row [][]byte, long *tablescan.Long) error {
			e := s.eventOfRow(t, row, long)
			e.republish = republishStep(db, t, e.id)
			s.expect(e.Topic, e.Key)
			return s.add(e)
		})
	})
	state := pg.SQLState(err)
	impossibleValue := state == pgerrcode.InvalidTextRepresentation || state == pgerrcode.NumericValueOutOfRange
	if err != nil && !impossibleValue {
		return err
	}
	s.searched = append(s.searched, searched)
	return nil
}

// eventOfRow translates a row, whose columns are followed by its time and by whether it is pending.
func (s *search) eventOfRow(t table, row [][]byte, long *tablescan.Long) *event {
	n := len(t.Columns)
	var written time.Time
	if micros, err := strconv.ParseInt(string(row[n]), 10, 64); err == nil {
		written = time.UnixMicro(micros)
	}
	t.maker.Change.Ordinal++
	t.maker.Change.Transaction.CommitTime = cmp.Or(written, time.Now())
	var rec sink.Record
	publish, err := t.maker.Record(row[:n], long, &rec)
	if !publish {
		topic, key := t.place()
		rec = sink.Record{Topic: topic, Key: key, Partition: -1}
	}
	id := route.EventID(s.translator, rec.Headers)
	hasID := id != ""
	if i := t.index(t.lookup.ID); !hasID && i >= 0 {
		id = string(row[i])
	}
	e := s.newEvent(id, &rec)
	e.table = t.String()
	e.written = written
	e.pending = string(row[n+1]) == "t"
	e.invalid = err != nil
	e.filtered = !publish && err == nil
	if !hasID {
		e.doubt = "the row yields no record with an id header"
	}
	return e
}

// republishStep returns the command that publishes a row again. replay does not support a mark column.
func republishStep(db *command.Session, t table, id string) *problem.Remedy {
	if marks := source.MarksOf(db.Config); marks.Column != "" {
		unmark := fmt.Sprintf("update %s set %s = null where %s", marks.Table, marks.Column, equals(t.lookup.ID, id))
		return problem.Do("restart the relay, then run in the outbox's database: %s", problem.Literal(unmark))
	}
	return problem.Run(walpost.ReplayEvent.With(id))
}
