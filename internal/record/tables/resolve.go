package tables

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Purpose is what a caller of Resolve does with the rows.
type Purpose struct {
	maps     bool // it applies the mapping to each row once, so the tables must fit and must not overlap
	deletes  bool // it deletes rows, which also fires triggers
	replaced bool // it needs the Replaced tables
	retired  bool // it needs the Retired tables
}

// The values of Purpose.
var (
	ForSnapshot   = Purpose{maps: true}
	ForCleanup    = Purpose{maps: true, deletes: true}
	ForHistory    = Purpose{maps: true, replaced: true}                // verify, replay and the quarantine
	ForBackfill   = Purpose{maps: true, replaced: true, retired: true} // a gap can include a retired table's last rows
	ForLookup     = Purpose{replaced: true}                            // counting rows, or finding them by id
	ForPartitions = Purpose{}
)

// Resolve returns the tables that can hold the outbox's events. The problem of a selected table concerns that table
// alone, and is part of the result. For a purpose that applies the mapping, Resolve fails if a named table has a problem
// or no table can be read.
func (o *Outbox) Resolve(ctx context.Context, conn *pgx.Conn, purpose Purpose) (Set, error) {
	if err := o.adoptOnce(ctx, conn); err != nil {
		return nil, err
	}
	names := slices.Concat(o.Named, slices.DeleteFunc(slices.Clone(o.Adopted()), o.isNamed))
	set, err := describe(ctx, conn, names, purpose.deletes)
	if err == nil && purpose.maps {
		set, err = o.applyMapping(ctx, conn, set, purpose)
	}
	if err == nil && purpose.replaced {
		set, err = o.addRenamed(ctx, conn, set, purpose)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range set {
		if t.Definition != nil {
			t.Definition.TimeZone = o.TimeZone
		}
	}
	adopted := setOf(names)
	for _, t := range *o.waiting.Load() {
		if !adopted[t.Name] {
			set = append(set, t)
		}
	}
	return set, nil
}

// isNamed reports whether postgres.tables names a table in full.
func (o *Outbox) isNamed(name catalog.Table) bool { return slices.Contains(o.Named, name) }

// describe returns one Table for each name: Current, Missing or Refused.
func describe(ctx context.Context, conn *pgx.Conn, names []catalog.Table, deletes bool) (Set, error) {
	defs, err := describeCheckingNamed(ctx, conn, names)
	if err != nil {
		return nil, err
	}
	refused, err := Refusals(ctx, conn, names, deletes)
	set := make(Set, len(names))
	for i, name := range names {
		t := Table{Name: name, Definition: defs[name]}
		switch {
		case t.Definition == nil:
			t.State = Missing
			t.Problem = &problem.Error{
				Kind: catalog.ErrTable, Text: "table " + name.String() + " does not exist",
				Fix: problem.Plain("recreate the table, or correct the configuration; names are case sensitive"),
			}
		case refused[name] != nil:
			t.State, t.Problem = Refused, refused[name]
		}
		set[i] = t
	}
	return set, err
}

// describeCheckingNamed returns the definitions of tables, after the owner check of those that the configuration names
// in full. The caller checks the others, whose refusal concerns them alone.
func describeCheckingNamed(ctx context.Context, conn *pgx.Conn, names []catalog.Table) (map[catalog.Table]*catalog.Definition, error) {
	defs, err := catalog.DescribeTables(ctx, conn, names)
	for _, t := range names {
		if err == nil && defs[t] != nil && !pg.IsSelected(conn, t.Schema, t.Name) {
			err = pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name))
		}
	}
	return defs, err
}

// applyMapping marks the Unfit tables, and removes the partitions of other tables in the set. It returns an error if
// the purpose cannot be served.
func (o *Outbox) applyMapping(ctx context.Context, conn *pgx.Conn, set Set, purpose Purpose) (Set, error) {
	for i := range set {
		t := &set[i]
		if t.State != Current {
			continue
		}
		if t.Problem = t.Definition.Check(o.CheckTable); t.Problem == nil {
			continue
		}
		if o.isNamed(t.Name) && !pg.IsSelected(conn, t.Name.Schema, t.Name.Name) {
			return nil, t.Problem
		}
		t.State = Unfit
	}
	missing := set.In(Missing).Err()
	switch {
	case slices.ContainsFunc(set.In(Missing).Names(), o.isNamed) && !o.followed.Load(): // in a relay it must not stop the tenants
		return nil, missing
	case len(set.In(Current)) > 0:
		return removePartitions(ctx, conn, set)
	case purpose.deletes && len(set.In(Refused)) > 0: // a cleanup reports refused tables in its result
		return set, nil
	}
	return set, cmp.Or(set.In(Unfit, Refused).Err(), missing)
}

// partitionsSQL returns those of the tables in $1 that are partitions of another one.
const partitionsSQL = `
select t.oid from unnest($1::oid[]) as t (oid)
 where exists (select from pg_partition_ancestors(t.oid::regclass) a where a.relid::oid <> t.oid and a.relid::oid = any ($1::oid[]))`

// removePartitions removes each table whose ancestor is readable, because reading that one returns its rows.
func removePartitions(ctx context.Context, conn *pgx.Conn, set Set) (Set, error) {
	found, _ := conn.Query(ctx, partitionsSQL, catalog.OIDsOf(set.Readable()))
	partitions, err := pgx.CollectRows(found, pgx.RowTo[uint32])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return slices.DeleteFunc(set, func(t Table) bool { return t.State == Current && slices.Contains(partitions, t.Definition.OID) }), nil
}

// renamedSQL returns the present and the stored name of each table that a slot has published, if the two may differ.
var renamedSQL = `
select n.nspname, c.relname, was.name
  from walpost.checkpoint k, ` + stored.TablesSQL("k.tables") + ` was
  join pg_class c on c.oid = was.oid and c.relkind in ('r', 'p') and not c.relispartition
  join pg_namespace n on n.oid = c.relnamespace
 where k.slot = $1 and was.name <> format('%I.%I', n.nspname, c.relname)
 order by c.oid`

// rename has the present and the former name of a table.
type rename struct{ is, was catalog.Table }

// listRenames runs renamedSQL. Without a checkpoint there are none, and a lookup also works with an unreadable one.
func (o *Outbox) listRenames(ctx context.Context, conn *pgx.Conn, purpose Purpose) ([]rename, error) {
	var renames []rename
	var is catalog.Table
	var storedName string
	found, _ := conn.Query(ctx, renamedSQL, o.Slot)
	_, err := pgx.ForEachRow(found, []any{&is.Schema, &is.Name, &storedName}, func() error {
		if was, err := catalog.ParseTable(storedName); err == nil && was != is {
			renames = append(renames, rename{is, was})
		}
		return nil
	})
	unreadable := pg.SQLState(err) == pgerrcode.UndefinedColumn || pg.SQLState(err) == pgerrcode.InsufficientPrivilege
	if err == nil || pg.IsMissingTable(err) || unreadable && !purpose.maps {
		return renames, nil
	}
	return nil, pg.Describe(err)
}

// addRenamed puts the Replaced tables and, if the purpose needs them, the Retired ones before those of set.
func (o *Outbox) addRenamed(ctx context.Context, conn *pgx.Conn, set Set, purpose Purpose) (Set, error) {
	renames, err := o.listRenames(ctx, conn, purpose)
	if err != nil {
		return nil, err
	}
	current, listed := setOf(set.In(Current).Names()), setOf(set.Names())
	var names, formerNames []catalog.Table
	for _, r := range renames {
		if !current[r.is] && current[r.was] {
			names, formerNames = append(names, r.is), append(formerNames, r.was)
		}
	}
	replaced := len(names)
	for _, r := range renames {
		if !listed[r.is] && !slices.Contains(names, r.is) && purpose.retired && o.HasPatterns && o.Selects(r.was) {
			names, formerNames = append(names, r.is), append(formerNames, r.was)
		}
	}
	older, err := describe(ctx, conn, names, false)
	if err != nil {
		return nil, err
	}
	for i := range older {
		t := &older[i]
		switch t.Name = formerNames[i]; {
		case t.State != Current:
		case i < replaced:
			t.State = Replaced
		default:
			t.State, t.Definition.Was = Retired, t.Name
		}
	}
	if set = append(older, set...); purpose.maps {
		err = o.skipCopies(ctx, conn, set)
	}
	return set, err
}

// skipCopies marks each table so that a reader skips the rows that were copied into it from a table that it replaced.
func (o *Outbox) skipCopies(ctx context.Context, conn *pgx.Conn, set Set) error {
	generations := make(map[catalog.Table][]*catalog.Definition)
	for _, t := range set.In(Replaced, Current) {
		for _, older := range generations[t.Name] {
			if err := tablescan.PassCopies(ctx, conn, t.Definition, older, o.IDColumn(rowchange.RelationOf(t.Definition))); err != nil {
				return err
			}
		}
		generations[t.Name] = append(generations[t.Name], t.Definition)
	}
	return nil
}
