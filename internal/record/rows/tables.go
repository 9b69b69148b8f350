package rows

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot"
)

// Outbox is the set of tables that can hold a slot's events.
type Outbox struct {
	Current []*slot.Definition    // the configured tables
	Older   []*slot.Definition    // tables that had one of their names before
	Were    map[uint32]slot.Table // those names, by OID
	Refused Refused               // tables that are left out of both lists, by the names under which they were published
}

// All returns the tables with the oldest rows first.
func (o Outbox) All() []*slot.Definition { return slices.Concat(o.Older, o.Current) }

// Resolve says which tables are the outbox. Whoever looks for events that were already written uses it. If only the
// lookup of renamed tables fails, the result has Current beside the error.
func Resolve(ctx context.Context, conn *pgx.Conn, slotName string, t *Translation) (o Outbox, err error) {
	if o, err = resolveCurrent(ctx, conn, slotName, t); len(o.Refused) > 0 {
		return Outbox{}, o.Refused.Err()
	}
	return o, err
}

// ResolveReadable is Resolve for a caller that continues without the refused tables. For a relay, Older also has the
// tables that were renamed out of a pattern, because a gap can include their last rows.
func ResolveReadable(ctx context.Context, conn *pgx.Conn, slotName string, t *Translation) (o Outbox, err error) {
	if o, err = resolveCurrent(ctx, conn, slotName, t); err != nil || t.Selector == nil {
		return o, err
	}
	err = o.addRetired(ctx, conn, slotName, t)
	return o, err
}

// resolveCurrent finds the tables that have the name of an outbox table, and those that they replaced.
func resolveCurrent(ctx context.Context, conn *pgx.Conn, slotName string, t *Translation) (o Outbox, err error) {
	if o.Current, o.Refused, err = ReadableTables(ctx, conn, t); err != nil {
		return Outbox{}, err
	}
	err = o.addRenamed(ctx, conn, slotName, t.IDColumn)
	return o, err
}

// resolveLeniently is Resolve for lookups by id, which must work with a table that is missing or unfit, and without
// a readable checkpoint. complete is false if a table is missing or refused.
func resolveLeniently(ctx context.Context, conn *pgx.Conn, slotName string, tables []slot.Table) (o Outbox, complete bool, err error) {
	defs, refused, err := FindReadable(ctx, conn, tables)
	if o.Refused = refused; err != nil {
		return o, false, err
	}
	for _, t := range tables {
		if def := defs[t]; def != nil {
			o.Current = append(o.Current, def)
		}
	}
	err = o.findRenamed(ctx, conn, slotName)
	if state := pg.SQLState(err); pg.IsMissingTable(err) || state == pgerrcode.UndefinedColumn || state == pgerrcode.InsufficientPrivilege {
		err = nil
	}
	return o, len(o.Current) == len(tables) && len(o.Refused) == 0, err
}

// ReadableTables returns the current outbox tables, checked against the mapping, and the refused ones apart.
func ReadableTables(ctx context.Context, conn *pgx.Conn, translation *Translation) ([]*slot.Definition, Refused, error) {
	all := translation.Current()
	defs, refused, err := FindReadable(ctx, conn, all)
	if err != nil {
		return nil, nil, err
	}
	refused.addUnfit(conn, translation, defs)
	tables, err := checkOutboxes(ctx, conn, translation, slices.DeleteFunc(slices.Clone(all), func(t slot.Table) bool { return refused[t] != nil }), defs)
	return tables, refused, err
}

// checkOutboxes checks tables against the mapping. A partition is left out if an ancestor is in the list, since reading
// that one returns its rows.
func checkOutboxes(ctx context.Context, conn *pgx.Conn, translation *Translation, all []slot.Table, defs map[slot.Table]*slot.Definition) ([]*slot.Definition, error) {
	var tables []*slot.Definition
	for i, t := range all {
		def := defs[t]
		if def == nil && translation.Selected != nil && (len(tables) > 0 || i < len(all)-1) {
			continue // the lists of a connector select partitions, too, of which old ones are dropped
		}
		if def == nil {
			return nil, &slot.Error{Kind: slot.ErrTable, Text: "table " + t.String() + " does not exist", HintText: "the table was just dropped; recreate it, or remove it from the configuration"}
		}
		if err := def.Check(FitsDefinition(translation.Fits)); err != nil {
			return nil, err
		}
		tables = append(tables, def)
	}
	oids := make([]int64, len(tables))
	for i, def := range tables {
		oids[i] = int64(def.OID)
	}
	rows, err := conn.Query(ctx, coveredSQL, oids)
	if err != nil {
		return nil, pg.Describe(err)
	}
	covered, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return slices.DeleteFunc(tables, func(def *slot.Definition) bool { return slices.Contains(covered, int64(def.OID)) }), nil
}

const coveredSQL = `
select t.oid from unnest($1::bigint[]) as t (oid)
 where exists (select from pg_partition_ancestors(t.oid::oid::regclass) a
                where a.relid::oid::bigint <> t.oid and a.relid::oid::bigint = any ($1::bigint[]))`

// renamedSQL finds the tables that once had the name of an outbox table.
var renamedSQL = `
select n.nspname, c.relname, was.name
  from walpost.checkpoint k, ` + stored.TablesSQL("k.tables") + ` was
  join pg_class c on c.oid = was.oid and c.relkind in ('r', 'p') and not c.relispartition
  join pg_namespace n on n.oid = c.relnamespace
 where k.slot = $1 and was.name = any ($2) and c.oid::bigint <> all ($3)
 order by c.oid`

// Renamed returns the tables that once had the names of the given ones, and those names by OID. It also marks each
// table so that a reader skips the rows that were copied into it from an older one.
func Renamed(ctx context.Context, conn *pgx.Conn, slotName string, tables []*slot.Definition, idColumn func(*decoder.Relation) string) (older []*slot.Definition, were map[uint32]slot.Table, err error) {
	o := Outbox{Current: tables, Refused: Refused{}}
	if err := cmp.Or(o.addRenamed(ctx, conn, slotName, idColumn), o.Refused.Err()); err != nil {
		return nil, nil, err
	}
	return o.Older, o.Were, nil
}

// addRenamed is Renamed for o.Current.
func (o *Outbox) addRenamed(ctx context.Context, conn *pgx.Conn, slotName string, idColumn func(*decoder.Relation) string) error {
	if err := o.findRenamed(ctx, conn, slotName); err != nil {
		return err
	}
	for i, def := range o.All() {
		name := cmp.Or(o.Were[def.OID], def.Table)
		for _, before := range o.Older[:min(i, len(o.Older))] {
			if o.Were[before.OID] != name {
				continue
			}
			if err := def.PassCopies(ctx, conn, before, idColumn(rowchange.RelationOf(def))); err != nil {
				return err
			}
		}
	}
	return nil
}

// findRenamed looks the renamed tables up in the checkpoint.
func (o *Outbox) findRenamed(ctx context.Context, conn *pgx.Conn, slotName string) error {
	tables := o.Current
	names, oids := make([]string, len(tables)), make([]int64, len(tables))
	byName := make(map[string]slot.Table)
	for i, def := range tables {
		names[i], oids[i] = def.String(), int64(def.OID)
		byName[names[i]] = def.Table
	}
	rows, err := conn.Query(ctx, renamedSQL, slotName, names, oids)
	if err != nil {
		return pg.Describe(err)
	}
	type renamed struct {
		Schema, Name, Was string
	}
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[renamed])
	if err != nil {
		return pg.Describe(err)
	}
	o.Were = make(map[uint32]slot.Table)
	for _, t := range found {
		def, err := slot.FindTable(ctx, conn, slot.Table{Schema: t.Schema, Name: t.Name})
		if refusal, ok := errors.AsType[*slot.Error](err); ok && pg.IsNotPlain(err) {
			o.Refused[byName[t.Was]] = refusal
		} else if err != nil {
			return err
		}
		if def != nil {
			o.Older, o.Were[def.OID] = append(o.Older, def), byName[t.Was]
		}
	}
	return nil
}

// retiredSQL finds the former outbox tables that have another name, except those in $2.
var retiredSQL = `
select n.nspname, c.relname, (parse_ident(was.name))[1], (parse_ident(was.name))[2]
  from walpost.checkpoint k, ` + stored.TablesSQL("k.tables") + ` was
  join pg_class c on c.oid = was.oid and c.relkind in ('r', 'p') and not c.relispartition
  join pg_namespace n on n.oid = c.relnamespace
 where k.slot = $1 and c.oid <> all ($2::oid[]) and parse_ident(was.name) <> array[n.nspname::text, c.relname::text]
 order by c.oid`

// addRetired adds the tables that a pattern selected until they were renamed. Their records keep the former name.
func (o *Outbox) addRetired(ctx context.Context, conn *pgx.Conn, slotName string, t *Translation) error {
	known := []uint32{}
	for _, def := range o.All() {
		known = append(known, def.OID)
	}
	var is, was slot.Table
	var names []slot.Table
	former := make(map[slot.Table]slot.Table)
	rows, _ := conn.Query(ctx, retiredSQL, slotName, known)
	if _, err := pgx.ForEachRow(rows, []any{&is.Schema, &is.Name, &was.Schema, &was.Name}, func() error {
		if t.Selector.Selects(was) && o.Refused[is] == nil {
			names = append(names, is)
			former[is] = was
		}
		return nil
	}); err != nil {
		return pg.Describe(err)
	}
	defs, refused, err := FindReadable(ctx, conn, names)
	for _, name := range names {
		if def := defs[name]; def != nil {
			def.Was = former[name]
			o.Were[def.OID] = def.Was
			o.Older = append(o.Older, def)
		} else if refused[name] != nil {
			o.Refused[former[name]] = refused[name]
		}
	}
	return err
}
