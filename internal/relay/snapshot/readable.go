package snapshot

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot/catalog"
)

// accessSQL returns whether the role can read all of each table, and whether the table is above one of the partitions in $2. It locks no table.
const accessSQL = `
select c.oid, current_user::text, row_security_active(c.oid),
       has_schema_privilege(c.relnamespace, 'usage') and has_column_privilege(c.oid, 'xmin', 'select'),
       c.oid in (select pg_partition_root(p.oid)::oid from pg_class p join pg_namespace n on n.oid = p.relnamespace
                  where p.relispartition and array[n.nspname, p.relname]::text[] in (select parse_ident(name) from unnest($2::text[]) name))
  from pg_class c where c.oid = any ($1::bigint[]::oid[])`

// resolveAt is resolve on a connection of its own, which it closes because roles may have few.
func (r outboxSource) resolveAt(ctx context.Context, at *pgx.ConnConfig, selected backfill.Selection) (*missing, error) {
	conn, err := pg.Connect(ctx, at, r.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return r.resolve(ctx, conn, selected)
}

// resolve finds the tables that a backfill reads, and those that it cannot read. The result has no snapshot yet.
func (r outboxSource) resolve(ctx context.Context, conn *pgx.Conn, selected backfill.Selection) (*missing, error) {
	set, err := r.Outbox.Resolve(ctx, conn, tables.ForBackfill)
	if err != nil {
		return nil, err
	}
	former, err := r.former(ctx, conn, set.Readable())
	if err != nil {
		return nil, err
	}
	m := &missing{tables: append(former, set.Readable()...), were: set.FormerNames(), cfg: r.Config, translator: r.Translator}
	if m.beyond, err = r.Outbox.Beyond(ctx, conn); err != nil {
		return nil, err
	}
	m.emptied = make(map[*catalog.Definition]*problem.Error)
	m.refused = set.In(tables.Unfit, tables.Refused)
	refuse := func(def *catalog.Definition, text, hint string) {
		m.refused = append(m.refused, tables.Table{Name: def.PublishedAs(), Definition: def, State: tables.Refused, Problem: problem.New(text, hint)})
	}
	var (
		oid                     uint32
		role                    string
		secured, granted, above bool
	)
	result, _ := conn.Query(ctx, accessSQL, catalog.OIDsOf(m.tables), slices.Collect(maps.Keys(selected.Tables))) // ForEachRow returns the error
	skipped := make(map[uint32]bool)
	_, err = pgx.ForEachRow(result, []any{&oid, &role, &secured, &granted, &above}, func() error {
		def := m.tables[slices.IndexFunc(m.tables, func(def *catalog.Definition) bool { return def.OID == oid })]
		role := pg.QuoteIdent(role)
		schema := pg.QuoteIdent(def.Schema)
		switch {
		case !above && !selected.HasTable(def):
			skipped[oid] = true
		case !granted:
			refuse(def, "permission denied", "grant usage on schema "+schema+" to "+role+"; grant select on "+schema+"."+pg.QuoteIdent(def.Name)+" to "+role)
		case secured:
			refuse(def, "row-level security may hide rows", "alter role "+role+" bypassrls, or run the relay as the table's owner")
		}
		return nil
	})
	if err != nil {
		return nil, pg.Describe(err)
	}
	refused := m.refused.Names()
	m.read = slices.DeleteFunc(slices.Clone(m.tables), func(def *catalog.Definition) bool {
		return skipped[def.OID] || slices.Contains(refused, def.PublishedAs())
	})
	return m, nil
}
