package catalog

import (
	"context"
	"fmt"
	"maps"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// historySQL relies on these catalog entries:
//
//   - Those of a table's system columns are written when it is created, and never again.
//   - The one that ties it to its schema is written when it is created or moved, but not by a new name or owner.
var historySQL = `
select t.oid, coalesce(made.xmin = entry.xmin, false), made.cmin::text::bigint, coalesce(entry.cmin::text::bigint, 0),
       coalesce(has_table_privilege(t.oid, 'select') and not row_security_active(t.oid), false)
  from unnest($1::oid[], $2::oid[]) t (oid, entry)
  join pg_attribute made on made.attrelid = t.oid and made.attnum = -1
  left join pg_publication_rel entry on entry.oid = t.entry
 order by ` + pg.RowAge("made.xmin")

// mostRead limits of how many tables, the youngest, one check reads the first rows. An older table that turns out to be new
// to the relay is backfilled.
const mostRead = 10

// createdInSchemaSQL finds the tables that were created in their schema when the publication already had it.
var createdInSchemaSQL = `
select made.attrelid from pg_attribute made, pg_depend entry, pg_publication_namespace published
 where made.attrelid = any ($1::oid[]) and made.attnum = -1 and made.xmin = entry.xmin and made.cmin = entry.cmin
   and entry.classid = 'pg_class'::regclass and entry.objid = made.attrelid and entry.objsubid = 0 and entry.refclassid = 'pg_namespace'::regclass
   and published.pnpubid = $2::bigint::oid and published.pnnspid = entry.refobjid
   and (` + pg.RowAge("published.xmin") + ` > ` + pg.RowAge("made.xmin") + ` or published.xmin = made.xmin and published.cmin::text::bigint < made.cmin::text::bigint)`

var unwrittenSQL = `
select o.oid from unnest($1::oid[]) o (oid)
 where (select sum(pg_relation_size(relid) + pg_stat_get_tuples_inserted(relid)) = 0 and bool_and(` + pg.NeverTruncated("relid") + ` is not false)
          from (select o.oid union select relid from pg_partition_tree(o.oid::regclass)) t (relid))`

// firstRowsSQL says whether the first row of each file is there, and was written by another transaction
// than the one that created and published the table, or after it was published. What was written in between has
// a command number in between. No other session could write to the table before.
const firstRowsSQL = `
select (select count(*) from %s where ctid = '(0,1)' and xmax = '0' and not (cmin::text::bigint > $2 and cmin::text::bigint < $3)) =
       (select count(*) from (select $1::bigint::oid union select relid from pg_partition_tree($1::bigint::regclass)) t (relid) where pg_relation_size(relid) > 0)
   and not exists (select from (select $1::bigint::oid union select relid from pg_partition_tree($1::bigint::regclass)) t (relid)
                     join pg_class c on c.oid = relid where relfilenode not in (0, c.oid))`

// tableHistory is a row of historySQL.
type tableHistory struct {
	OID                  uint32
	PublishedWhenCreated bool  // one transaction created the table and added it to the publication
	CreatedAt, AddedAt   int64 // the numbers of those two commands
	Readable             bool
}

// readHistory sets Always and Unwritten. They matter only for a table that is new since before, which may be nil, so the
// others keep their values. The first rows of a table are not read again if stored, which may be nil too, has its entry.
// Unless trusted is set, command numbers prove nothing; see coverage.trustsCommands.
func (p *Publication) readHistory(ctx context.Context, conn *pgx.Conn, all tableSet, before, stored *Published, trusted bool) error {
	tables := maps.Clone(all)
	if before != nil && before.OID == p.OID {
		for _, was := range before.Tables {
			if t := tables[was.OID]; t != nil && t.Table == was.Table && t.Membership == was.Membership {
				t.Always, t.Unwritten = was.Always, was.Unwritten
				delete(tables, was.OID)
			}
		}
	}
	if len(tables) == 0 {
		return nil
	}
	var oids, entries, inSchema []uint32
	for _, t := range tables {
		oids, entries = append(oids, t.OID), append(entries, t.Membership)
		if t.Membership == 0 && !p.AllTables {
			inSchema = append(inSchema, t.OID)
		}
	}
	var oid uint32
	createdInSchema := make(map[uint32]bool)
	if len(inSchema) > 0 && trusted {
		rows, _ := conn.Query(ctx, createdInSchemaSQL, inSchema, int64(p.OID))
		if _, err := pgx.ForEachRow(rows, []any{&oid}, func() error { createdInSchema[oid] = true; return nil }); err != nil {
			return err
		}
	}
	var b pg.Batch
	var histories []tableHistory
	pg.Collect(&b, &histories, historySQL, oids, entries)
	b.Add(unwrittenSQL, []any{oids}, []any{&oid}, func() error { tables[oid].Unwritten = true; return nil })
	err := b.Inquire(ctx, conn)
	// Locked tables count as written. That costs nothing if they were always published, and among several it is better than stopping all.
	if err != nil && (!pg.IsLocked(err) || len(histories) == 0 || len(all) == 1 && !p.AllTables && len(inSchema) < len(oids)) {
		return err
	}
	read := 0
	if err != nil {
		read = mostRead
	}
	var known tableSet
	if stored != nil && stored.OID == p.OID {
		known = stored.ByOID()
	}
	for _, h := range histories {
		switch t, was := tables[h.OID], known[h.OID]; {
		case t.Membership == 0:
			t.Always = len(t.Suspect) == 0 && (p.AllTables || createdInSchema[t.OID])
		case t.Unwritten:
			t.Always = h.PublishedWhenCreated
		case was != nil && was.Membership == t.Membership && was.Version == t.Version:
			t.Always = h.PublishedWhenCreated && was.Always
		case trusted && h.PublishedWhenCreated && h.Readable && read < mostRead:
			read++
			if t.Always, err = firstRowsPublished(ctx, conn, t, h); err != nil {
				return err
			}
		}
	}
	return nil
}

// firstRowsPublished reports whether the transaction that created and published a table wrote no row in between.
func firstRowsPublished(ctx context.Context, conn *pgx.Conn, t *PublishedTable, h tableHistory) (published bool, err error) {
	if err = CheckSelected(ctx, conn, t.Table); err == nil {
		err = pg.Work{Table: t.Quoted(), Policies: true}.Check(ctx, conn)
	}
	if pg.IsNotPlain(err) {
		return false, nil // as where it cannot be read
	} else if err != nil {
		return false, err
	}
	// Inquire gets the statement without the table's name, which may contain anything.
	complete, err := pg.Inquire(ctx, conn, firstRowsSQL, func(sql string) error {
		return conn.QueryRow(ctx, fmt.Sprintf(sql, t.Quoted()), int64(t.OID), h.CreatedAt, h.AddedAt).Scan(&published)
	})
	return published && complete, err
}
