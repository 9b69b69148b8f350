package rows

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// InDatabase reports for each record found in Kafka whether the database has its event. See Known for certain.
func InDatabase(ctx context.Context, conn *pgx.Conn, slotName string, translation *Translation, events []sink.Unmatched) (there []bool, certain bool, err error) {
	ids := make([]string, len(events))
	for i, e := range events {
		if translation.EventID != nil {
			ids[i] = string(translation.EventID(&sink.Record{Headers: e.Headers}))
			continue
		}
		ids[i] = string(sink.EventID(e.Headers))
	}
	there = make([]bool, len(events))
	outbox, complete, err := resolveLeniently(ctx, conn, slotName, translation.Current())
	if err != nil {
		return there, false, err
	}
	known, certain, err := outbox.Known(ctx, conn, slotName, translation.IDColumn, ids)
	certain = certain && complete
	if err != nil || len(known) == 0 {
		return there, certain, err
	}
	// A sequence gives an id once more that a lost event had.
	made, err := outbox.digests(ctx, conn, translation, known)
	for i, id := range ids {
		there[i] = known[id] && (len(made[id]) == 0 || slices.Contains(made[id], events[i].Digest))
	}
	return there, certain, err
}

// digests returns the digests of the records that the rows with these ids make. It leaves out events that are only
// in quarantine, and rows that make no record.
func (o Outbox) digests(ctx context.Context, conn *pgx.Conn, translation *Translation, known map[string]bool) (map[string][][16]byte, error) {
	translator, err := translation.Again(ctx) // the relay's own belongs to the stream
	if err != nil {
		return nil, err
	}
	ids, digests := slices.Collect(maps.Keys(known)), make(map[string][][16]byte)
	for _, def := range o.All() {
		c := idColumnIn(def, translation.IDColumn)
		name := cmp.Or(o.Were[def.OID], def.Table)
		_, ok := translator.Lookup(name.Schema, name.Name)
		if c == nil || !ok || c.Type == "uuid" { // no UUID is given twice
			continue
		}
		// The connection may be pg.Pooled.
		err = pg.InTransaction(ctx, conn, func() error {
			return o.eachRecord(ctx, conn, translator, def, *c, ids, func(id string, r *sink.Record) { digests[id] = append(digests[id], sink.Digest(r)) })
		})
		if err != nil && pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
			return nil, err
		}
	}
	return digests, nil
}

// idColumnIn returns a table's event id column, or nil.
func idColumnIn(def *slot.Definition, idColumn func(*decoder.Relation) string) *slot.Column {
	name := idColumn(rowchange.RelationOf(def))
	at := slices.IndexFunc(def.Columns, func(c slot.Column) bool { return c.Name == name })
	if at < 0 {
		return nil
	}
	return &def.Columns[at]
}

const quarantinedSQL = `select event_id from walpost.quarantine where slot = $1 and event_id = any ($2)`

// Known returns the event ids that have a row in an outbox table, renamed or not, or in quarantine. certain is
// false if absence proves nothing: there is no table, or one is missing or unreadable, or one is empty and so may
// have its rows deleted as soon as they are written.
func Known(ctx context.Context, conn *pgx.Conn, slotName string, tables []slot.Table, idColumn func(*decoder.Relation) string, ids []string) (known map[string]bool, certain bool, err error) {
	outbox, complete, err := resolveLeniently(ctx, conn, slotName, tables)
	if err != nil {
		return nil, false, err
	}
	known, certain, err = outbox.Known(ctx, conn, slotName, idColumn, ids)
	return known, certain && complete, err
}

// Known is the function Known for tables that are resolved already.
func (o Outbox) Known(ctx context.Context, conn *pgx.Conn, slotName string, idColumn func(*decoder.Relation) string, ids []string) (known map[string]bool, certain bool, err error) {
	known, certain = make(map[string]bool), len(o.Current) > 0
	look := func(sql string, args ...any) error {
		rows, err := conn.Query(ctx, sql, args...)
		if err != nil {
			return err
		}
		var id string
		_, err = pgx.ForEachRow(rows, []any{&id}, func() error { known[id] = true; return nil })
		return err
	}
	if err := look(quarantinedSQL, slotName, ids); err != nil && pg.SQLState(err) != pgerrcode.UndefinedTable && pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return nil, false, pg.Describe(err)
	}
	for _, def := range o.All() {
		c := idColumnIn(def, idColumn)
		if c == nil {
			certain = false // what was in it may have been published
			continue
		}
		where, usable := byID(*c, ids)
		err = look("select concat("+pg.QuoteIdent(c.Name)+") from "+pg.QuoteQualified(def.Schema, def.Name)+where, usable)
		if _, renamed := o.Were[def.OID]; err == nil && len(known) == 0 && !renamed {
			var any bool
			err = conn.QueryRow(ctx, "select exists (select from "+pg.QuoteQualified(def.Schema, def.Name)+")").Scan(&any)
			certain = certain && any
		}
		if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
			certain = false
			continue
		}
		if err != nil {
			return nil, false, pg.Describe(err)
		}
	}
	return known, certain, nil
}

// byID returns a condition on the id column in that column's type, so that its index is used, and the ids that are
// valid for the type.
func byID(c slot.Column, ids []string) (where string, usable []string) {
	column := pg.QuoteIdent(c.Name)
	fits, cast := func(string) bool { return true }, ""
	switch c.Type {
	case "uuid":
		fits, cast = func(id string) bool { return len(id) == 36 && uuid.Validate(id) == nil }, "uuid"
	case "bigint", "integer", "smallint":
		fits, cast = func(id string) bool { _, err := strconv.ParseInt(id, 10, 64); return err == nil }, "bigint"
	case "text":
		cast = "text"
	default:
		if strings.HasPrefix(c.Type, "character(") { // a cast to text would take its spaces off
			cast = "bpchar"
		}
	}
	for _, id := range ids {
		if fits(id) {
			usable = append(usable, id)
		}
	}
	if cast == "" {
		return " where " + column + "::text = any ($1::text[])", usable
	}
	return " where " + column + " = any ($1::text[]::" + cast + "[])", usable
}
