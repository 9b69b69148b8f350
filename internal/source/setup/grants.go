package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// The grants are built without a connection, so that --print shows exactly what Grant runs. Where
// one depends on the catalog, it is a block that queries the catalog.

// grantEach returns a block that runs the statement in each row of the query.
func grantEach(query string) string { return executeEach("walpost", query) }

// executeEach is grantEach with a label for the dollar quotes, so that the block can be nested in another.
func executeEach(label, query string) string {
	tag := "$" + label + "$"
	for i := 0; strings.Contains(query, tag); i++ { // a name can contain it
		tag = fmt.Sprintf("$%s%d$", label, i)
	}
	return "do " + tag + " declare command text; begin for command in\n  " + query + "\nloop execute command; end loop; end " + tag
}

// accessGrants let a role connect and find the outbox. They skip what the role has, usually through
// PUBLIC, because the owner of a table need not own its schema or the database.
func accessGrants(opt Options, role string) []string {
	name := pg.QuoteLiteral(role)
	query := "select format('grant connect on database %I to %I', current_database(), " + name + ") where not has_database_privilege(" + name + ", current_database(), 'connect')"
	var schemas []string
	for _, t := range opt.Tables {
		if schema := pg.QuoteLiteral(t.Schema); !slices.Contains(schemas, schema) {
			schemas = append(schemas, schema)
			query += "\n  union all select format('grant usage on schema %I to %I', " + schema + ", " + name + ") where not has_schema_privilege(" + name + ", " + schema + ", 'usage')"
		}
	}
	return []string{grantEach(query)}
}

func regclass(t slot.Table) string {
	return pg.QuoteLiteral(pg.QuoteQualified(t.Schema, t.Name)) + "::regclass"
}

// Queries for the sequences that fill columns of a table.
const (
	identitySequences = `select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i' and refobjid = `
	defaultSequences  = `select refobjid from pg_depend join pg_attrdef d on classid = 'pg_attrdef'::regclass and d.oid = objid where refclassid = 'pg_class'::regclass and adrelid = `
)

func grantOnSequences(privilege, role string, queries ...string) string {
	return grantEach("select format('grant " + privilege + " on sequence %s to %I', oid::regclass, " + pg.QuoteLiteral(role) + ") from pg_class where relkind = 'S' and oid in (\n    " +
		strings.Join(queries, "\n    union ") + ")")
}

func relayGrants(opt Options, role string) []string {
	to := pg.QuoteIdent(role)
	list := accessGrants(opt, role)
	if opt.Checkpoint || opt.Polls {
		list = append(list, checkpoint.Grants(to)...)
	}
	privileges := "select" // for polling, snapshots and backfills
	if opt.Polls {
		list = append(list, "grant select, insert, update on walpost.poll_cursor to "+to)
		if opt.Shares > 1 {
			list = append(list, checkpoint.GrantWorkers(to))
		}
		if opt.Marks != "" {
			privileges += ", update (" + pg.QuoteIdent(opt.Marks) + ")"
		}
	}
	for _, t := range opt.Tables {
		list = append(list, "grant "+privileges+" on "+pg.QuoteQualified(t.Schema, t.Name)+" to "+to,
			grantOnSequences("select", role, identitySequences+regclass(t), defaultSequences+regclass(t)))
		if opt.Deletes { // cleanup deletes from the partitions directly
			list = append(list, grantEach("select format('grant select, delete on %s to %I', relid, "+pg.QuoteLiteral(role)+")\n    from (select relid from pg_partition_tree("+regclass(t)+") union select "+regclass(t)+") t"))
		}
	}
	return list
}

func writerGrants(opt Options, role string) []string {
	name := pg.QuoteLiteral(role)
	list := accessGrants(opt, role)
	if opt.Messages {
		return append(list, grantEach("select format('grant execute on function %s to %I', oid::regprocedure, "+name+") from pg_proc\n"+
			"   where proname = 'pg_logical_emit_message' and pronamespace = 'pg_catalog'::regnamespace and not has_function_privilege("+name+", oid, 'execute')"))
	}
	// A role that writes these columns could choose the order of events, hide a row or stop the relay.
	reserved := "attname in ('seq', 'created_at') and exists (select from pg_trigger where tgrelid = attrelid and tgname = 'walpost_append_only')"
	if opt.Polls {
		column := "tx"
		if opt.Marks != "" {
			column = opt.Marks
		}
		reserved += "\n      or attname = " + pg.QuoteLiteral(column) + " or attidentity <> ''" +
			"\n      or exists (select from pg_attrdef where adrelid = attrelid and adnum = attnum and pg_get_expr(adbin, adrelid) like 'nextval(%')"
	}
	for _, t := range opt.Tables {
		list = append(list, grantEach("select format('grant insert %s on %s to %I',\n"+
			"    case when bool_or(reserved) then '(' || string_agg(quote_ident(attname), ', ' order by attnum) filter (where not reserved) || ')' end, "+regclass(t)+", "+name+")\n"+
			"    from pg_attribute, lateral (select "+reserved+") c (reserved)\n"+
			"   where attrelid = "+regclass(t)+" and attnum > 0 and not attisdropped"),
			grantOnSequences("usage", role, defaultSequences+regclass(t)))
	}
	return list
}

// grantSteps has one step for each role.
func grantSteps(opt Options) (steps []step) {
	for _, role := range opt.Relays {
		steps = append(steps, step{Step: Step{Name: "relay", Object: role, State: Granted}, statements: relayGrants(opt, role)})
	}
	for _, role := range opt.Writers {
		steps = append(steps, step{Step: Step{Name: "writer", Object: role, State: Granted}, statements: writerGrants(opt, role)})
	}
	return steps
}

// printGrants prints the statements of Grant, or how to get them.
func printGrants(opt Options, line func(string)) {
	line("-- A role that runs pg_dump needs to read the schema walpost: see docs/production.md.")
	steps := grantSteps(opt)
	if len(steps) == 0 {
		line("-- For the grants, add --grant-relay ROLE and --grant-writer ROLE to this command.")
	}
	for _, s := range steps {
		line("")
		line("-- Privileges of the " + s.Name + ". Its role must exist.")
		for _, statement := range s.statements {
			line(statement + ";")
		}
	}
}

// replicatesSQL also knows the roles by which managed services, such as RDS, allow replication.
const replicatesSQL = `
select rolsuper or rolreplication or exists (select from pg_roles m where m.rolname like '%\_replication' and pg_has_role(r.oid, m.oid, 'member'))
  from pg_roles r where rolname = $1`

// planGrants checks that the roles exist, and notes what only an administrator can give them.
func planGrants(ctx context.Context, conn *pgx.Conn, opt Options) ([]step, error) {
	steps := grantSteps(opt)
	for i, s := range steps {
		var replicates bool
		err := conn.QueryRow(ctx, replicatesSQL, s.Object).Scan(&replicates)
		needs := s.Name == "relay" && !opt.Polls
		switch role := pg.QuoteIdent(s.Object); {
		case errors.Is(err, pgx.ErrNoRows):
			attributes := " login"
			if needs {
				attributes += " replication"
			}
			return nil, &slot.Error{Kind: slot.ErrServer, Text: "role " + role + " does not exist", HintText: "as an administrator: create role " + role + attributes + " password '...'"}
		case err != nil:
			return nil, failed("look up role "+role, err)
		case needs && !replicates:
			steps[i].Note = "it also needs REPLICATION. As an administrator: alter role " + role + " replication; on a managed service, grant the provider's replication role instead"
		}
	}
	return steps, nil
}

// onPrimary calls f with a connection to the primary, unless there are no roles.
func onPrimary(ctx context.Context, cfg *pgx.ConnConfig, opt Options, notice pgconn.NoticeHandler, f func(*pgx.Conn) error) error {
	if len(opt.Relays)+len(opt.Writers) == 0 {
		return nil
	}
	application, name := "walpost/"+opt.Slot+"/init", opt.Slot
	if opt.Polls {
		name = ""
	}
	cfg = pg.Writable(ctx, cfg, name, application).Copy()
	cfg.OnNotice = notice
	conn, err := pg.Connect(ctx, cfg, application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return f(conn)
}

// CheckRoles fails if a role of Grant does not exist. It comes before Run or Poll change anything.
func CheckRoles(ctx context.Context, cfg *pgx.ConnConfig, opt Options) error {
	return onPrimary(ctx, cfg, opt, nil, func(conn *pgx.Conn) error {
		_, err := planGrants(ctx, conn, opt)
		return err
	})
}

// Grant gives the roles their privileges in one transaction, after Run or Poll. It revokes none.
func Grant(ctx context.Context, cfg *pgx.ConnConfig, opt Options) (done []Step, err error) {
	// PostgreSQL only warns if the role has a privilege that it may not pass on.
	var refused error
	notice := func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.Code == pgerrcode.PrivilegeNotGranted {
			refused = (*pgconn.PgError)(n)
		}
	}
	err = onPrimary(ctx, cfg, opt, notice, func(conn *pgx.Conn) error {
		steps, err := planGrants(ctx, conn, opt)
		if err != nil {
			return err
		}
		return pg.InTransaction(ctx, conn, func() error {
			for _, s := range steps {
				_, err := conn.Exec(ctx, "set local client_min_messages = warning; "+strings.Join(s.statements, "; "))
				doing := "grant privileges to role " + pg.QuoteIdent(s.Object)
				if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
					refused = err
				}
				if refused != nil {
					return &slot.Error{
						Kind: slot.ErrDenied, Text: doing, SQLState: pg.SQLState(refused), Err: refused,
						HintText: "no privilege was granted; add --print, and have the owner of that object or an administrator run the SQL",
					}
				}
				if err != nil {
					return failed(doing, err)
				}
				done = append(done, s.Step)
			}
			return nil
		})
	})
	return done, err
}
