package recovercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// unreadable is a table that the relay's role may not read, or from which row-level security hides rows.
type unreadable struct {
	Role, Schema, Table string
	Denied, Hidden      bool
	Sequences           []string // of its columns, quoted; after a crash or a promotion they tell whether rows were deleted
}

// The relay's role is in the checkpoint. Where that is missing, who runs this is taken for it.
const unreadableSQL = `
with relay as (
  select coalesce((select to_jsonb(c) ->> 'role' from walpost.checkpoint c join pg_roles on rolname = to_jsonb(c) ->> 'role' where slot = $1), session_user) as name)
select relay.name, n.nspname, c.relname, denied, hidden,
       array(select format('%s.%I', s.relnamespace::regnamespace, s.relname) from pg_depend d join pg_class s on s.oid = d.objid and s.relkind = 'S'
              where d.classid = 'pg_class'::regclass and d.refclassid = d.classid and d.refobjid = c.oid order by 1)
  from relay join pg_roles r on r.rolname = relay.name, unnest($2::text[], $3::text[]) t (schema, name)
  join pg_namespace n on n.nspname = t.schema join pg_class c on c.relnamespace = n.oid and c.relname = t.name
 cross join lateral (select
       not (has_schema_privilege(r.oid, n.oid, 'usage') and has_table_privilege(r.oid, c.oid, 'select')) as denied,
       c.relrowsecurity and not r.rolsuper and not r.rolbypassrls and (c.relforcerowsecurity or not pg_has_role(r.oid, c.relowner, 'usage')) as hidden) u
 where denied or hidden`

func (r *recovering) findUnreadable(ctx context.Context) ([]unreadable, error) {
	schemas, names := catalog.SplitTables(r.tables)
	rows, _ := r.SlotConn.Query(ctx, unreadableSQL, r.Config.Postgres.Slot, schemas, names)
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[unreadable])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return list, nil
}

// grants are the statements that let the relay read the outbox; empty: it may.
func (r *recovering) grants() string {
	var list []string
	for _, u := range r.unread {
		role, schema := pg.QuoteIdent(u.Role), pg.QuoteIdent(u.Schema)
		if u.Hidden {
			list = append(list, "alter role "+role+" bypassrls")
		}
		if !u.Denied {
			continue
		}
		list = append(list, fmt.Sprintf("grant usage on schema %s to %s; grant select on %s to %s", schema, role, pg.QuoteQualified(u.Schema, u.Table), role))
		for _, sequence := range u.Sequences {
			list = append(list, "grant select on sequence "+sequence+" to "+role)
		}
	}
	return strings.Join(slices.Compact(list), "; ")
}
