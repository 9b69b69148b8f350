package tables

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// InDatabase reports for each record found in Kafka whether the database has its event. See KnownIn for certain.
func (o *Outbox) InDatabase(ctx context.Context, conn *pgx.Conn, events []dedup.OwnEvent) (there []bool, certain bool, err error) {
	there = make([]bool, len(events))
	set, err := o.Resolve(ctx, conn, ForLookup)
	if err != nil {
		return there, false, err
	}
	translator, err := o.NewTranslator()
	if err != nil {
		return there, false, err
	}
	ids := make([]string, len(events))
	for i, e := range events {
		ids[i] = route.EventID(translator, e.Headers)
	}
	known, certain, err := o.KnownIn(ctx, conn, set, o.Slot, ids)
	if err != nil || len(known) == 0 {
		return there, certain, err
	}
	// A new event can have the id of a lost one, from a sequence or because the application derives it.
	made, recurring, err := o.digests(ctx, conn, translator, set.In(Current, Replaced), known)
	for i, id := range ids {
		there[i] = known[id] && !recurring[id] && (len(made[id]) == 0 || slices.Contains(made[id], [16]byte(events[i].Stable)))
	}
	return there, certain && len(recurring) == 0, err
}

// digests returns the digests of the records that the rows with these ids make, without the schema ids that can vary.
// It leaves out events that are only in quarantine, and rows that make no record. recurring are the ids that are also
// keys and can recur, so that an equal row may be another event.
func (o *Outbox) digests(
	ctx context.Context, conn *pgx.Conn, translator route.Translator, set Set, known map[string]bool,
) (digests map[string][][16]byte, recurring map[string]bool, err error) {
	kinds, err := o.idsIn(ctx, conn, set)
	if err != nil {
		return nil, nil, err
	}
	ids := slices.Collect(maps.Keys(known))
	digests = make(map[string][][16]byte)
	recurring = make(map[string]bool)
	hasher, varying := dedup.NewHasher(), route.SchemaIDsOf(translator).Varying
	for _, t := range set {
		c := o.idColumnIn(t.Definition)
		_, ok := translator.Lookup(t.Name.Schema, t.Name.Name)
		if c == nil || !ok {
			continue
		}
		// The connection may be pg.Pooled.
		err := pg.InTransaction(ctx, conn, func() error {
			return t.eachRecord(ctx, conn, translator, *c, ids, func(id string, r *sink.Record) {
				digests[id] = append(digests[id], hasher.SumWithout(route.ContentOf(r), varying))
				if kind := kinds[t.Name]; kind.IsKey && kind.Kind() == sink.ReusedIDs {
					recurring[id] = true
				}
			})
		})
		if err != nil && pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
			return nil, nil, err
		}
	}
	return digests, recurring, nil
}

// idColumnIn returns a table's event id column, or nil.
func (o *Outbox) idColumnIn(def *catalog.Definition) *catalog.Column {
	name := o.IDColumn(rowchange.RelationOf(def))
	at := slices.IndexFunc(def.Columns, func(c catalog.Column) bool { return c.Name == name })
	if at < 0 {
		return nil
	}
	return &def.Columns[at]
}

const quarantinedSQL = `select event_id from walpost.quarantine where slot = $1 and event_id = any ($2)`

// Known is KnownIn for all tables and the outbox's own quarantine.
func (o *Outbox) Known(ctx context.Context, conn *pgx.Conn, ids []string) (known map[string]bool, certain bool, err error) {
	set, err := o.Resolve(ctx, conn, ForLookup)
	if err != nil {
		return nil, false, err
	}
	return o.KnownIn(ctx, conn, set, o.Slot, ids)
}

// KnownIn returns the event ids that have a row in one of the tables, or in the quarantine of slotName. certain is
// false if absence proves nothing: there is no table, or one is missing or unreadable, or one is empty and so may
// have its rows deleted as soon as they are written.
func (o *Outbox) KnownIn(ctx context.Context, conn *pgx.Conn, set Set, slotName string, ids []string) (known map[string]bool, certain bool, err error) {
	known, certain = make(map[string]bool), len(set.In(Current)) > 0 && len(set.In(Unfit, Refused, Missing)) == 0
	look := func(sql string, args ...any) error {
		rows, _ := conn.Query(ctx, sql, args...)
		var id string
		_, err := pgx.ForEachRow(rows, []any{&id}, func() error { known[id] = true; return nil })
		return err
	}
	if err := look(quarantinedSQL, slotName, ids); err != nil && pg.SQLState(err) != pgerrcode.UndefinedTable && pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return nil, false, pg.Describe(err)
	}
	for _, t := range set.In(Current, Replaced) {
		def, c := t.Definition, o.idColumnIn(t.Definition)
		if c == nil {
			certain = false // what was in it may have been published
			continue
		}
		where, usable := byID(*c, ids)
		err = look("select concat("+pg.QuoteIdent(c.Name)+") from "+pg.QuoteQualified(def.Schema, def.Name)+where, usable)
		if err == nil && len(known) == 0 && t.State == Current {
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
func byID(c catalog.Column, ids []string) (where string, usable []string) {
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
