package pg

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// SchemaOwners gives what is wrong with schema walpost, and what mends it; no row when nothing is wrong. Any
// role that may create schemas in the database can make that one first. Tables, views and triggers run
// functions of their owner with the rights of the role that reads or writes. So they may belong only to the
// role that asks, to a superuser, or to the owner of the database, who is no superuser on managed servers.
//
// If the checkpoint table exists, the hint offers neither to drop nor to take over the schema or a table. Whether a
// relay uses it is unknown here: reading an untrusted role's table could run that role's code.
//
// The catalogue knows by pg_depend what is in a schema; pg_class has no index for that.
const SchemaOwners = `select regexp_replace(min(what || ' belongs to role ' || who) filter (where n = 1), '[\x01-\x1f\x7f-\x9f]', '?', 'g')
         || ': functions of that role would run with the privileges of ' || current_user as wrong,
       regexp_replace(coalesce('relays may keep their checkpoints in schema walpost: if role ' || min(who) filter (where shared)
         || ' set them up, run this command as that role, with --grant-relay if it is the init of another service; see docs/production.md#several-services-in-one-database',
         'inspect the object, and if it is unused: ' || min('drop ' || what || ' cascade') filter (where n = 1)
         || '; if you trust that role with these privileges: ' || string_agg('alter ' || what || ' owner to ' || quote_ident(current_user), '; ' order by n)), '[\x01-\x1f\x7f-\x9f]', '?', 'g') as way
  from (select o.type || ' ' || o.identity as what, quote_ident(r.rolname) as who, row_number() over (order by m.class <> 'pg_namespace'::regclass, m.class, m.id) as n,
               m.class <> 'pg_proc'::regclass and exists (select from pg_class c join pg_namespace s on s.oid = relnamespace where nspname = 'walpost' and relname = 'checkpoint') as shared
          from (select 'pg_namespace'::regclass::oid as class, oid as id, nspowner as owner from pg_namespace where nspname = 'walpost'
                union select 'pg_class'::regclass, c.oid, relowner from pg_namespace s join pg_depend on refclassid = 'pg_namespace'::regclass and refobjid = s.oid
                  join pg_class c on classid = 'pg_class'::regclass and c.oid = objid where nspname = 'walpost' and relkind in ('r', 'p', 'v', 'm', 'f')
                union select 'pg_proc'::regclass, p.oid, proowner from pg_namespace s join pg_depend on refclassid = 'pg_namespace'::regclass and refobjid = s.oid
                  left join pg_trigger t on classid = 'pg_class'::regclass and tgrelid = objid
                  join pg_proc p on p.oid = case when classid = 'pg_proc'::regclass then objid else tgfoid end where nspname = 'walpost') m
          join pg_roles r on r.oid = m.owner join pg_database d on d.datname = current_database(), pg_identify_object(m.class, m.id, 0) o
         where r.rolname <> current_user and not pg_has_role(r.oid, d.datdba, 'member')) strange
having count(*) > 0`

// powerful is for logins that have more rights than a relay needs, or can become a role that has: any function
// can say "set role". Where an administrator has run the SQL of init, the relay's own role writes to his tables.
const powerful = ` and exists (select from pg_roles r, pg_database d where d.datname = current_database()
  and (r.rolsuper or r.rolcreaterole or r.oid = d.datdba or r.rolname in ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files'))
  and pg_has_role(session_user, r.oid, 'member'))`

// CheckSchemaOwners fails where another role could run functions with the rights of this connection.
func CheckSchemaOwners(ctx context.Context, conn *pgconn.PgConn) error {
	return noStrangers(ctx, conn, SchemaOwners)
}

func noStrangers(ctx context.Context, conn *pgconn.PgConn, sql string) error {
	results, err := runCheck(ctx, conn, sql)
	if err != nil {
		return Describe(err)
	}
	for _, r := range results {
		if err := Columns(2, r.Rows...); err != nil {
			return err
		}
		if len(r.Rows) > 0 {
			return &Error{Text: string(r.Rows[0][0]), Fix: problem.Plain(string(r.Rows[0][1])), Kind: errPermanent}
		}
	}
	return nil
}
