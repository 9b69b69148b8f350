package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Default privileges can open a new outbox to anybody: Supabase grants tables in schema public to the roles of its
// Data API. The library's SQL revokes that from a table that it creates. Other roles keep their default privileges,
// because the application or the relay may depend on them, and init names them.

// defaultsSQL lists the roles to which the default privileges of a table's owner grant tables in that schema: whether
// each is an open role, and whether it has a privilege on the table.
const defaultsSQL = `
select distinct ` + pg.GranteeName + `, ` + pg.IsOpenRole + `, exists (select from aclexplode(c.relacl) has where has.grantee = a.grantee)
  from pg_class c join pg_default_acl d on d.defaclrole = c.relowner and d.defaclobjtype = 'r' and d.defaclnamespace in (0, c.relnamespace),
       aclexplode(d.defaclacl) a
 where c.oid = to_regclass($1) and grantee <> c.relowner and pg_get_userbyid(grantee) <> all ($2::text[])
 order by 1`

// exposedSQL lists the open roles that have a privilege on an outbox table, its partitions or walpost's own tables,
// and these tables.
const exposedSQL = `
select coalesce(array_agg(distinct ` + pg.GranteeName + `), '{}'), coalesce(array_agg(distinct format('%I.%I', nspname, relname)), '{}')
  from pg_class c join pg_namespace n on n.oid = relnamespace, aclexplode(relacl)
 where relkind in ('r', 'p') and grantee <> relowner and ` + pg.IsOpenRole + ` and pg_get_userbyid(grantee) <> all ($2::text[])
   and (nspname = 'walpost' or c.oid in (select to_regclass(t) from unnest($1::text[]) t union select relid from unnest($1::text[]) t, pg_partition_tree(to_regclass(t))))`

// grantees are the roles that the operator has named, whose privileges need no mention.
func (d Desired) grantees() []string {
	return append(append([]string{}, d.Relays...), d.Writers...)
}

// noteDefaultPrivileges says in the item of a table what has become of the default privileges.
func noteDefaultPrivileges(ctx context.Context, conn *pgx.Conn, d Desired, t catalog.Table, s *Item) error {
	rows, _ := conn.Query(ctx, defaultsSQL, pg.QuoteQualified(t.Schema, t.Name), d.grantees())
	var revoked, kept, notes []string
	var role string
	var open, has bool
	if _, err := pgx.ForEachRow(rows, []any{&role, &open, &has}, func() error {
		if open && !has && s.State == Created {
			revoked = append(revoked, role)
		} else if !open && has {
			kept = append(kept, role)
		}
		return nil
	}); err != nil {
		return err
	}
	if s.Note != "" {
		notes = append(notes, s.Note)
	}
	if len(revoked) > 0 {
		notes = append(notes, "revoked the default privileges of "+strings.Join(revoked, ", ")+" (--grant-writer ROLE lets a role write events)")
	}
	if len(kept) > 0 {
		notes = append(notes, "default privileges give access to "+strings.Join(kept, ", "))
	}
	s.Note = strings.Join(notes, "; ")
	return nil
}

// exposureWarning names the tables that open roles can use.
func exposureWarning(roles, exposed []string) *problem.Error {
	from := " from " + strings.Join(roles, ", ")
	outboxes := slices.DeleteFunc(slices.Clone(exposed), func(name string) bool { return strings.HasPrefix(name, "walpost.") })
	var where, revokes []string
	if len(outboxes) > 0 {
		where, revokes = append(where, strings.Join(outboxes, ", ")), append(revokes, "revoke all on "+strings.Join(outboxes, ", ")+from)
	}
	if len(outboxes) < len(exposed) {
		where, revokes = append(where, "the tables of schema walpost"), append(revokes, "revoke all on all tables in schema walpost"+from)
	}
	return &problem.Error{
		Kind: catalog.ErrTable,
		Text: "privileges on " + strings.Join(where, " and ") + " are granted to " + strings.Join(roles, ", ") +
			": any client with such a role may be able to read events, or write events that reach Kafka",
		Fix: problem.Plain("unless the application or the relay needs them: " + strings.Join(revokes, "; ")),
	}
}

// cannotDumpSQL lists the owners of the database and of the outbox tables that cannot read all of the schema walpost.
const cannotDumpSQL = `
with owners (owner) as (
  select datdba from pg_database where datname = current_database()
  union select relowner from unnest($1::text[]) t join pg_class on oid = to_regclass(t))
select array(
  select distinct owner::regrole::text from owners, pg_class c join pg_namespace n on n.oid = relnamespace
   where nspname = 'walpost' and relkind in ('r', 'S')
     and not (has_schema_privilege(owner, n.oid, 'usage') and has_table_privilege(owner, c.oid, 'select'))
   order by 1)`

// dumpWarning leaves the grant for pg_dump to the operator, because the quarantine contains payloads.
func dumpWarning(roles []string) *problem.Error {
	grant := fmt.Sprintf("grant usage on schema walpost to %[1]s; grant select on all tables in schema walpost to %[1]s; "+
		"grant select on all sequences in schema walpost to %[1]s", strings.Join(roles, ", "))
	text := "pg_dump of this database fails as role " + strings.Join(roles, " or ") + ", which cannot read everything in the schema walpost"
	return newError(catalog.ErrDenied, text, "if that role takes backups, and may see the payloads of quarantined events: "+grant)
}
