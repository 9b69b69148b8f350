package setup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// The grants are built without a connection, so that --print shows exactly what Apply runs. Where
// one depends on the catalog, it is a block that queries the catalog.

// accessGrants let a role connect and find the outbox. They skip what the role has, usually through
// PUBLIC, because the owner of a table need not own its schema or the database.
func accessGrants(d Desired, role string) []string {
	name := pg.QuoteLiteral(role)
	query := "select format('grant connect on database %I to %I', current_database(), " + name + ") where not has_database_privilege(" + name + ", current_database(), 'connect')"
	var schemas []string
	for _, t := range d.Tables {
		if schema := pg.QuoteLiteral(t.Schema); !slices.Contains(schemas, schema) {
			schemas = append(schemas, schema)
			query += "\n  union all select format('grant usage on schema %I to %I', " + schema + ", " + name + ") where not has_schema_privilege(" + name + ", " + schema + ", 'usage')"
		}
	}
	return []string{executeEach("walpost", query)}
}

// Queries for the sequences that fill columns of a table.
const (
	identitySequences = `select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i' and refobjid = `
	defaultSequences  = `select refobjid from pg_depend join pg_attrdef d on classid = 'pg_attrdef'::regclass and d.oid = objid where refclassid = 'pg_class'::regclass and adrelid = `
)

func grantOnSequences(privilege, role string, queries ...string) string {
	return executeEach("walpost", "select format('grant "+privilege+" on sequence %s to %I', oid::regclass, "+pg.QuoteLiteral(role)+") from pg_class where relkind = 'S' and oid in (\n    "+
		strings.Join(queries, "\n    union ")+")")
}

func relayGrants(d Desired, role string) []string {
	to := pg.QuoteIdent(role)
	list := accessGrants(d, role)
	if d.hasOwnTables() {
		list = append(list, checkpoint.Grants(to)...)
	} else { // --create-table puts a function in the schema, and without USAGE even a lookup of the absent tables fails
		list = append(list, executeEach("walpost", "select format('grant usage on schema walpost to %I', "+pg.QuoteLiteral(role)+")\n"+
			"    from pg_namespace where nspname = 'walpost' and has_schema_privilege(oid, 'usage with grant option')"))
	}
	privileges := "select" // for polling, snapshots and backfills
	if d.polls() {
		list = append(list, "grant select, insert, update on walpost.poll_cursor to "+to)
		if d.Shares > 1 {
			list = append(list, checkpoint.GrantWorkers(to))
		}
		if d.MarkColumn != "" {
			privileges += ", update (" + pg.QuoteIdent(d.MarkColumn) + ")"
		}
	}
	for _, t := range d.Tables {
		list = append(list, "grant "+privileges+" on "+pg.QuoteQualified(t.Schema, t.Name)+" to "+to,
			grantOnSequences("select", role, identitySequences+regclass(t), defaultSequences+regclass(t)))
		if d.Deletes { // cleanup is cheaper where it can name a partition
			list = append(list, executeEach("walpost", "select format('grant select, delete on %s to %I', relid, "+pg.QuoteLiteral(role)+")\n    from (select relid from pg_partition_tree("+regclass(t)+") union select "+regclass(t)+") t"))
		}
	}
	return list
}

func writerGrants(d Desired, role string) []string {
	name := pg.QuoteLiteral(role)
	list := accessGrants(d, role)
	if d.Source == Messages {
		return append(list, executeEach("walpost", "select format('grant execute on function %s to %I', oid::regprocedure, "+name+") from pg_proc\n"+
			"   where proname = 'pg_logical_emit_message' and pronamespace = 'pg_catalog'::regnamespace and not has_function_privilege("+name+", oid, 'execute')"))
	}
	// A role that writes these columns could choose the order of events, hide a row or stop the relay.
	reserved := "attname in ('seq', 'created_at') and exists (select from pg_trigger where tgrelid = attrelid and tgname = 'walpost_append_only')"
	if d.polls() {
		column := "tx"
		if d.MarkColumn != "" {
			column = d.MarkColumn
		}
		reserved += "\n      or attname = " + pg.QuoteLiteral(column) + " or attidentity <> ''" +
			"\n      or exists (select from pg_attrdef where adrelid = attrelid and adnum = attnum and pg_get_expr(adbin, adrelid) like 'nextval(%')"
	}
	for _, t := range d.Tables {
		list = append(list, executeEach("walpost", "select format('grant insert %s on %s to %I',\n"+
			"    case when bool_or(reserved) then '(' || string_agg(quote_ident(attname), ', ' order by attnum) filter (where not reserved) || ')' end, "+regclass(t)+", "+name+")\n"+
			"    from pg_attribute, lateral (select "+reserved+") c (reserved)\n"+
			"   where attrelid = "+regclass(t)+" and attnum > 0 and not attisdropped"),
			grantOnSequences("usage", role, defaultSequences+regclass(t)))
	}
	return list
}

// rolesSQL returns whether each role may replicate. It knows the roles by which managed services allow that.
const rolesSQL = `
select json_object_agg(rolname, rolsuper or rolreplication or exists (
         select from pg_roles m where m.rolname like '%\_replication' and pg_has_role(r.oid, m.oid, 'member')))
  from pg_roles r where rolname = any ($1::text[])`

func (o *observer) readRoles(ctx context.Context) error {
	return failed("look up the roles", o.primary.QueryRow(ctx, rolesSQL, o.grantees()).Scan(&o.roles))
}

func (p *planner) checkRoles() error {
	for _, role := range p.grantees() {
		create := "create role " + pg.QuoteIdent(role) + " login"
		if slices.Contains(p.Relays, role) && !p.polls() {
			create += " replication"
		}
		if _, exists := p.roles[role]; !exists {
			return newError(catalog.ErrServer, "role "+pg.QuoteIdent(role)+" does not exist", "as an administrator: "+create+" password '...'")
		}
	}
	return nil
}

// planGrants adds a step for each role. It revokes nothing.
func (p *planner) planGrants() error {
	p.add(Step{phase: finishing, comment: p.rolesComment()})
	for _, role := range p.Relays {
		step := grantStep("relay", role, relayGrants(p.Desired, role))
		if !p.polls() && !p.roles[role] {
			step.Note = "it also needs REPLICATION. As an administrator: alter role " + pg.QuoteIdent(role) +
				" replication; on a managed service, grant the provider's replication role instead"
		}
		p.add(step)
	}
	for _, role := range p.Writers {
		step := grantStep("writer", role, writerGrants(p.Desired, role))
		if p.Source != Messages && len(p.Tables) > 0 {
			step.Note = "an ORM model needs a further grant on each outbox, which lets the role read all events and set any column that it names " +
				"(see docs/contract.md#orm-models): " + p.ormGrant(p.Tables[0], role)
			step.comment += "\nNote: " + step.Note
		}
		p.add(step)
	}
	if p.script && !p.polls() {
		p.add(Step{phase: granting, sql: []string{pg.OwnPath}})
	}
	return nil
}

// ormGrant returns the grant for a writer that reads its new row back and names the columns with defaults.
// It leaves out the columns that polling relies on. A table that cannot be inspected is assumed to be walpost's.
func (p *planner) ormGrant(t catalog.Table, role string) string {
	var columns []string
	for _, c := range cmp.Or(p.tables[t].def, defaultDefinition(t, p.payload())).Columns {
		if c.Name == "created_at" && p.Source != Marks || c.Name == "seq" && !p.polls() {
			columns = append(columns, c.Name)
		}
	}
	privileges := "select"
	if len(columns) > 0 {
		privileges += ", insert (" + strings.Join(columns, ", ") + ")"
	}
	return "grant " + privileges + " on " + t.Quoted() + " to " + pg.QuoteIdent(role)
}

func grantStep(name, role string, sql []string) Step {
	item := Item{Name: name, Object: role, State: Granted}
	return Step{Item: item, phase: granting, comment: "Privileges of the " + name + ". Its role must exist.", sql: sql, run: (*applier).grant}
}

// grant runs the step's grants. PostgreSQL only warns if a role has a privilege that it may not pass on.
func (a *applier) grant(ctx context.Context) error {
	a.notGranted = nil
	_, err := a.primary.Exec(ctx, "set local client_min_messages = warning; "+strings.Join(a.step.sql, "; "))
	doing := "grant privileges to role " + pg.QuoteIdent(a.step.Object)
	if a.notGranted == nil && pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return failed(doing, err)
	}
	err = cmp.Or(err, a.notGranted)
	return &problem.Error{
		Kind: catalog.ErrDenied, Text: doing + ": " + err.Error(), Err: err,
		Fix: problem.Plain("no privilege was granted; add --print, and have the owner of that object or an administrator run the SQL"),
	}
}

// A script runs noteNewTablesSQL before it creates walpost's tables, and connectorGrantsSQL afterwards.
const (
	noteNewTablesSQL = `do $walpost$ begin
perform set_config('walpost.new_tables', (to_regclass('walpost.checkpoint') is null)::text, true); end $walpost$`
	connectorGrantsSQL = `begin
if current_setting('walpost.new_tables') = 'true' and exists (select from pg_roles where rolname = %s and rolname <> current_user) then
%s;
end if;
exception when insufficient_privilege then raise warning 'the connector''s user got no privileges: %%', sqlerrm;
end`
)

// withConnectorGrants returns the step of walpost's tables, and grants them to a connector's user if that step
// creates them for another owner. GRANT would read the name public as every role.
func (p *planner) withConnectorGrants(create Step) []Step {
	role := p.ConnectorUser
	if role == "" || role == "public" || role == p.server.user || len(p.Relays) > 0 || p.own.exist {
		return []Step{create}
	}
	grants := checkpoint.Grants(pg.QuoteIdent(role))
	if p.script {
		block := pg.DoBlock("walpost", fmt.Sprintf(connectorGrantsSQL, pg.QuoteLiteral(role), strings.Join(grants, ";\n")))
		create.sql = slices.Insert(create.sql, 0, noteNewTablesSQL)
		return []Step{create, {phase: creating, comment: "If these tables are new, the connector's user may use them.", sql: []string{block}}}
	}
	item := Item{Name: "relay", Object: role, State: Granted, Note: "the connector's user, on walpost's tables only"}
	return []Step{create, {Item: item, phase: creating, sql: grants, run: (*applier).tryGrant}}
}

// tryGrant is grant for a role that the operator has not named, so a failure only warns.
func (a *applier) tryGrant(ctx context.Context) error {
	if err := pg.Savepoint(ctx, a.primary, func() error { return a.grant(ctx) }); err != nil {
		fix := problem.Do("if the relay uses another role than this command, run %q", walpost.InitGrantRelay)
		a.step.Warning = &problem.Error{Kind: catalog.ErrDenied, Text: "the connector's user cannot use walpost's tables: " + err.Error(), Err: err, Fix: fix}
	}
	return nil
}
