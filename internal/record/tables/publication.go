package tables

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// AddStatement is the statement that adds tables to a publication.
func AddStatement(publication string, tables []catalog.Table) string {
	return "alter publication " + pg.QuoteIdent(publication) + " add table " + Quoted(tables)
}

// Quoted lists tables for an SQL statement.
func Quoted(tables []catalog.Table) string { return strings.Join(QuoteEach(tables), ", ") }

// QuoteEach returns the quoted, qualified name of each table.
func QuoteEach(tables []catalog.Table) []string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = pg.QuoteQualified(t.Schema, t.Name)
	}
	return names
}

// CheckOwners prepares a command for reading many tables: see pg.CheckMany.
func CheckOwners(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) {
	pg.CheckMany(ctx, conn, QuoteEach(tables))
}

// Refusals is pg.CheckSelected by table. The map is never nil.
func Refusals(ctx context.Context, conn *pgx.Conn, tables []catalog.Table, deletes bool) (map[catalog.Table]*problem.Error, error) {
	names, refused := QuoteEach(tables), make(map[catalog.Table]*problem.Error)
	byName, err := pg.CheckSelected(ctx, conn, names, deletes)
	for i, name := range names {
		if e := byName[name]; e != nil {
			refused[tables[i]] = &problem.Error{Kind: catalog.ErrTable, Text: e.Text, Fix: e.Remedy(), Err: e}
		}
	}
	return refused, err
}

// Addable returns those of the tables that a publication lacks, or an error if one of them must not be added.
func Addable(ctx context.Context, conn *pgx.Conn, p *catalog.Publication, tables []catalog.Table) ([]catalog.Table, error) {
	lacking, err := p.Lacking(ctx, conn, tables)
	if err != nil {
		return nil, err
	}
	if err := checkWritable(ctx, conn, p, lacking); err != nil {
		return nil, err
	}
	return lacking, nil
}

// checkWritable refuses to add tables to a publication that would make their updates or deletes fail.
func checkWritable(ctx context.Context, conn *pgx.Conn, p *catalog.Publication, tables []catalog.Table) error {
	if len(tables) == 0 || !p.Update && !p.Delete {
		return nil
	}
	lacks, err := pg.FindNoIdentity(ctx, conn, QuoteEach(tables), p.Name)
	if lacks == nil {
		return err
	}
	return &problem.Error{
		Kind: catalog.ErrPublication,
		Text: fmt.Sprintf("%s: in publication %q, which publishes %s, the application's updates or deletes of it would fail", lacks, p.Name, p.Operations()),
		Fix: problem.Do("give the table a replica identity, usually a primary key that is not deferrable").
			Or("or, if no subscriber needs more than inserts: alter publication %s set (publish = 'insert')", pg.QuoteIdent(p.Name)),
	}
}

// ofTables selects the tables in $1 and $2 as c.
const ofTables = `unnest($1::text[], $2::text[]) t (schema, name)
  join pg_class c on c.relname = t.name::name and c.relnamespace = (select oid from pg_namespace where nspname = t.schema::name)`

// ownedSQL is asked first, because a failing statement every few seconds would fill the server's log.
const ownedSQL = `
select t.schema, t.name from ` + ofTables + `, pg_publication p
 where p.pubname = $3 and pg_has_role(p.pubowner, 'usage') and pg_has_role(c.relowner, 'usage') and has_schema_privilege(c.relnamespace, 'usage')
   and not pg_is_in_recovery()`

// addOwned adds those of the tables to the publication that the role may add, and returns them.
func addOwned(ctx context.Context, conn *pgx.Conn, publication string, tables []catalog.Table, log *zap.Logger) ([]catalog.Table, error) {
	schemas, names := catalog.SplitTables(tables)
	rows, _ := conn.Query(ctx, ownedSQL, schemas, names, publication)
	owned, err := pgx.CollectRows(rows, pgx.RowToStructByPos[catalog.Table])
	if err != nil {
		return nil, pg.Describe(err)
	}
	if len(owned) == 0 {
		return nil, nil
	}
	statement := AddStatement(publication, owned)
	switch _, err := conn.Exec(ctx, statement); {
	case err == nil:
		log.Info("new tables added to the publication", zap.String("statement", statement))
		return owned, nil
	case pg.SQLState(err) == "":
		return nil, pg.Describe(err)
	default: // such as a migration's lock; the tables are reported, and tried again at the next look
		log.Warn("new tables not added to the publication", zap.String("statement", statement), zap.Error(pg.Describe(err)))
		return nil, nil
	}
}

// mostNamed limits how many tables a message names.
const mostNamed = 20

const unreadableSQL = `
select quote_ident(current_user), coalesce(bool_or(not has_schema_privilege(c.relnamespace, 'usage') or not has_table_privilege(c.oid, 'select')), false) from ` + ofTables

// notPublished describes selected tables that the publication lacks. The grants come first: the backfill of the earlier
// rows starts as soon as the tables are added.
func notPublished(ctx context.Context, conn *pgx.Conn, publication string, tables []catalog.Table) (fault, err error) {
	more := len(tables) - mostNamed
	tables = tables[:min(len(tables), mostNamed)]
	schemas, names := catalog.SplitTables(tables)
	var role string
	var unreadable bool
	if err := conn.QueryRow(ctx, unreadableSQL, schemas, names).Scan(&role, &unreadable); err != nil {
		return nil, pg.Describe(err)
	}
	for i, t := range tables {
		schemas[i], names[i] = pg.QuoteIdent(t.Schema), t.String()
	}
	list := strings.Join(names, ", ")
	if more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	hint := AddStatement(publication, tables)
	if unreadable {
		hint = fmt.Sprintf("grant usage on schema %s to %s; grant select on %s to %[2]s; %[4]s", strings.Join(slices.Compact(schemas), ", "), role, Quoted(tables), hint)
	}
	return &problem.Error{
		Kind: catalog.ErrPublication,
		Text: fmt.Sprintf("the configuration selects %s, which publication %q does not include: these events are not published", list, publication),
		Fix: problem.SQL(hint).
			Or("or change the configuration so that it does not select the table").
			Then("The relay needs SELECT on the table to backfill its earlier rows"),
	}, nil
}
