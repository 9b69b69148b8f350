package pg

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// NoIdentity describes a table without a usable replica identity. PostgreSQL rejects every UPDATE or DELETE
// of such a table while a publication publishes that operation for it.
type NoIdentity struct {
	Table string // schema-qualified and quoted where necessary
	Why   string
}

func (n *NoIdentity) String() string {
	return "table " + n.Table + " has no usable replica identity (" + n.Why + ")"
}

// noIdentitySQL walks pg_inherits, because a publication includes partitions and inheritance children. A new
// partition inherits the primary key, but not the REPLICA IDENTITY setting. From version 18 on, the identity
// must not contain a generated column that the publication leaves out.
const noIdentitySQL = `
with recursive family (oid, place, depth) as (
  select (select oid from pg_class -- regclass would need USAGE on the schema
           where relname = part[2]::name and relnamespace = (select oid from pg_namespace where nspname = part[1]::name)), place, 0
    from unnest($1::text[]) with ordinality given (quoted, place), parse_ident(quoted) part
  union all select inhrelid, place, depth + 1 from pg_inherits join family on inhparent = family.oid)
select format('%I.%I', n.nspname, c.relname), why
  from family join pg_class c using (oid) join pg_namespace n on n.oid = c.relnamespace
  left join pg_index i on i.indrelid = c.oid and i.indisvalid
        and case when c.relkind = 'r' and c.relreplident = 'i' then i.indisreplident else i.indisprimary end,
  lateral (select case
    when c.relkind = 'p' and i.indimmediate is not true then 'new partitions get one only from a primary key that is not deferrable'
    when c.relkind = 'r' and c.relreplident = 'n' then 'it is set to NOTHING'
    when c.relkind = 'r' and c.relreplident = 'i' and i.indrelid is null then 'its index was dropped'
    when c.relkind = 'r' and c.relreplident = 'd' and i.indrelid is null then 'it has no primary key'
    when c.relkind = 'r' and c.relreplident = 'd' and not i.indimmediate then 'its primary key is deferrable'
    when current_setting('server_version_num')::int >= 180000 and exists (
           select from pg_attribute a
            where a.attrelid = c.oid and not a.attisdropped and a.attgenerated <> ''
              and (c.relkind = 'r' and c.relreplident = 'f' or a.attnum = any ((i.indkey::int2[])[:i.indnkeyatts - 1]))
              and not (a.attgenerated = 's' and exists (select from pg_publication p where pubname = $2 and to_jsonb(p) ->> 'pubgencols' = 's')))
      then 'it includes a generated column that is not published' end) reason (why)
 where c.relkind in ('r', 'p') and why is not null
 order by place, depth, 1 limit 1`

// FindNoIdentity checks whether a publication, which need not exist yet, can publish updates and deletes of some tables
// (quoted names) and of their present and future partitions. It returns nil if so, and otherwise the first obstacle.
func FindNoIdentity(ctx context.Context, conn *pgx.Conn, tables []string, publication string) (*NoIdentity, error) {
	var n NoIdentity
	err := conn.QueryRow(ctx, noIdentitySQL, tables, publication).Scan(&n.Table, &n.Why)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, Describe(err)
	}
	return &n, nil
}
