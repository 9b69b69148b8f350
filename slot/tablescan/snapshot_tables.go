package tablescan

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// readingSettings let a session last as long as it takes, whatever role and database are set to, and let the server
// notice when we are gone: it would keep slot and lock for two hours. pg.Connect has taken off the limits that not
// every version has.
const readingSettings = "set idle_in_transaction_session_timeout = 0; set row_security = off; " +
	"set synchronize_seqscans = off; set max_parallel_workers_per_gather = 0; " + // without these settings, a scan would mix up the order
	"set tcp_keepalives_idle = 15; set tcp_keepalives_interval = 5; set tcp_keepalives_count = 3"

// refused says which right is lacking, or that there is nothing to sort by.
func (s *Snapshot) refused(def *catalog.Definition, err error) error {
	state := pg.SQLState(err)
	if s.opt.Order != "" && state != pgerrcode.InsufficientPrivilege && strings.HasPrefix(state, "42") {
		return catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrTable, Err: err, Text: "the rows of " + def.String() + " cannot be ordered by " + s.opt.Order,
			Fix: problem.Plain("name a column of the table, or an expression, in postgres.snapshot_order"),
		})
	}
	e, ok := catalog.Definite(err)
	if !ok || e.Kind != catalog.ErrDenied {
		return err
	}
	names := make([]string, len(s.opt.Tables))
	for i, def := range s.opt.Tables {
		names[i] = def.Quoted()
	}
	role := pg.QuoteIdent(s.conn.Config().User)
	e.Fix = problem.Do("grant select on %s to %s", strings.Join(names, ", "), role)
	if strings.Contains(err.Error(), "row-level security") {
		e.Fix = problem.Do("the snapshot must see all rows: alter role %s bypassrls, or run the relay as the table's owner", role)
	}
	return e
}

const filesSQL = `
select coalesce(string_agg(c.oid || '/' || coalesce(pg_relation_filenode(c.oid), 0), ' ' order by c.oid), '')
  from pg_class c
 where c.oid = any ($1::bigint[]::oid[])
    or c.oid in (select p.relid from unnest($1::bigint[]::oid[]) as t (oid) cross join lateral pg_partition_tree(t.oid::regclass) p)`

// files tells in which files the tables are now. Some are left out that are made
// or dropped meanwhile: the comparison then fails, and is made again.
func (s *Snapshot) files(ctx context.Context) (files string, err error) {
	if err := s.conn.QueryRow(ctx, filesSQL, catalog.OIDsOf(s.opt.Tables)).Scan(&files); err != nil {
		return "", catalog.Describe("check the tables", err)
	}
	return files, nil
}

// checkCapacity says whether the temporary slot, and the permanent one, can be
// made: to find that out in the end would be late.
func (s *Snapshot) checkCapacity(ctx context.Context) error {
	if s.opt.Existing || s.opt.NoSlot {
		return slot.CheckCapacity(ctx, s.conn)
	}
	return slot.CheckSnapshotCapacity(ctx, s.conn)
}

// selectRows returns the query for all columns of the rows, or of the user's own query if the table has one.
func selectRows(rows rowSet) string {
	def := rows.def
	columns := make([]string, len(def.Columns))
	for i, c := range def.Columns {
		columns[i] = pg.QuoteIdent(c.Name)
	}
	from := rows.String()
	if def.Select != "" {
		from = "(" + def.Select + "\n) as chosen"
	}
	return "select " + strings.Join(columns, ", ") + " from " + from
}

// fromClause names the table as a query has to: what inherits from it is another table.
func fromClause(d *catalog.Definition) string {
	if d.Partitioned {
		return d.Quoted()
	}
	return "only " + d.Quoted()
}

// isExpression reports whether a configured order is SQL, and not just the name of a column.
func isExpression(d *catalog.Definition, order string) bool {
	return order != "" && !d.HasColumn(order)
}

// PassCopies leaves rows out of what a Snapshot and a Cursor read of the table, where another table has them,
// too: one that had its name before, and whose rows an operator has copied. They are the same events. id is the
// column with the id of the event; empty: nothing tells.
func PassCopies(ctx context.Context, conn *pgx.Conn, d, older *catalog.Definition, id string) error {
	has := func(name string) int {
		return slices.IndexFunc(d.Columns, func(c catalog.Column) bool {
			return c.Name == name && slices.ContainsFunc(older.Columns, func(o catalog.Column) bool { return o.Name == name && o.TypeOID == c.TypeOID })
		})
	}
	at := has(id)
	if at < 0 {
		return nil
	}
	k, err := lookKeys(ctx, conn, d)
	if err != nil {
		return err
	}
	unique := d.Columns[at].Type == "uuid" // a sequence may give an id twice
	var ours, theirs []string
	for _, c := range d.Columns {
		filled := c.Name == k.growing || unique && (c.Name == k.started || c.Name == k.written) // the copy may have its own
		if name := pg.QuoteIdent(c.Name); has(c.Name) >= 0 && !filled {
			ours, theirs = append(ours, pg.QuoteIdent(d.Name)+"."+name), append(theirs, "walpost_older."+name)
		}
	}
	id = pg.QuoteIdent(id)
	d.Uncopied = append(d.Uncopied, fmt.Sprintf("not exists (select from %s walpost_older where walpost_older.%s = %s.%s and row(%s)::record operator(pg_catalog.*=) row(%s)::record)",
		fromClause(older), id, pg.QuoteIdent(d.Name), id, strings.Join(theirs, ", "), strings.Join(ours, ", ")))
	return nil
}

// alikeSQL compares the columns with their order: the rows of such a table can be inserted into the
// other as they are.
const alikeSQL = `
with columns as (
  select attrelid, array_agg(attname order by attnum) as names from pg_attribute where attnum > 0 and not attisdropped group by 1)
select p.schemaname, p.tablename
  from %s p join pg_class c on c.oid = p.relid
  join columns on attrelid = c.oid
 where p.pubname = $1 and c.oid <> all ($2::bigint[]::oid[]) and not c.relispartition
   and names in (select names from columns where attrelid = any ($2::bigint[]::oid[]))
 order by c.oid`

// Alike are the other tables of a publication that have the same columns as one of these.
func (s *Snapshot) Alike(ctx context.Context, publication string, tables []*catalog.Definition) ([]catalog.Table, error) {
	return alike(ctx, s.conn, publication, tables)
}

func alike(ctx context.Context, conn *pgx.Conn, publication string, tables []*catalog.Definition) ([]catalog.Table, error) {
	return catalog.QueryAll[catalog.Table](ctx, conn, "check for tables that resemble the outbox", fmt.Sprintf(alikeSQL, pg.PublishedTables(conn)), publication, catalog.OIDsOf(tables))
}

// Replaced is ReplacedSince as the snapshot sees it.
func (s *Snapshot) Replaced(ctx context.Context, mark string, tables []*catalog.Definition) ([]catalog.Table, error) {
	return catalog.ReplacedSince(ctx, s.conn, mark, tables)
}
