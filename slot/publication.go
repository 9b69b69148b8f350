package slot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Publication is what the catalogue says of a publication.
type Publication struct {
	Name      string
	OID       uint32
	Insert    bool
	Update    bool
	Delete    bool
	Truncate  bool
	ViaRoot   bool // rows of partitions carry the topmost table's name
	AllTables bool
	// Version is another one after every change, also when that was taken back: the
	// transaction that wrote the catalogue's row.
	Version string
}

// Operations lists what is published, as the publish parameter is written.
func (p *Publication) Operations() string {
	var list []string
	for _, op := range []struct {
		on   bool
		name string
	}{{p.Insert, "insert"}, {p.Update, "update"}, {p.Delete, "delete"}, {p.Truncate, "truncate"}} {
		if op.on {
			list = append(list, op.name)
		}
	}
	return strings.Join(list, ", ")
}

// PublishedTable is an outbox table in its publication.
type PublishedTable struct {
	Table
	OID uint32
	// Membership is the OID of the entry that puts the table into the
	// publication; zero for a publication of all tables or of a schema.
	Membership  uint32
	Partitioned bool
	// Inherited says that the entry is that of a table of which this one is a partition.
	Inherited bool `json:"-"`
	// Version is that of the entry, as a publication has one. Of an entry for a schema it is the OID.
	Version string
	// Always says that the table was in the publication since it was made, and that no row was
	// written in that transaction before it was: none can have been left out.
	Always bool
	// Made is the transaction that made the table.
	Made uint32 `json:"-"`
	// Above are the tables that this one is a partition of: their rows are its rows, too.
	Above []uint32 `json:"-"`
	// Unwritten says that it has never had a row.
	Unwritten bool
	// Named is another one after each change of its name or schema, also when that was taken
	// back. A change of its owner gives another one, too, and Reowned says that it was that.
	Named   string
	Reowned bool
	// Schemas tell whether another schema may have had the name of the table's.
	Schemas Schemas `json:",omitzero"`
	// Tx is the place of the column tx in a table that is polled. A column that is made anew has another one.
	Tx int16 `json:",omitempty"`
	// Toast is another one after ALTER TABLE has written the table again, as when it was
	// unlogged and is logged again. TRUNCATE and VACUUM FULL leave it as it is.
	Toast uint32
	// Rewritten are the partitions that ALTER TABLE has written again, as it does with one that was
	// unlogged and is logged again. In the mark of an older release it is nil. Suspect are those of
	// them for which no change of a column explains it.
	Rewritten []string `json:",omitzero"`
	Suspect   []string `json:"-"`
	// Columns is the publication's column list; nil when all are published.
	Columns []string
}

// Published is a publication together with the outbox tables that are in it.
type Published struct {
	Publication
	Tables []PublishedTable
	// Dropped are tables that a connector's lists selected, and that do not exist any more.
	Dropped []Table `json:"-"`
	// SystemID is that of the server on which it was found; empty: not known.
	SystemID string `json:"-"`
	// Looked is the last look at which it was so, in a Mark.
	Looked *Looked `json:",omitempty"`
	// Unpublished are tables that a relay has seen since, in a Mark.
	Unpublished []Unpublished `json:",omitempty"`
}

// OIDs are those of the tables.
func (p *Published) OIDs() []uint32 {
	oids := make([]uint32, len(p.Tables))
	for i, t := range p.Tables {
		oids[i] = t.OID
	}
	return oids
}

// OwnNames says that rows of partitions come under the names of these.
func (p *Published) OwnNames() bool {
	return !p.ViaRoot && slices.ContainsFunc(p.Tables, func(t PublishedTable) bool { return t.Partitioned })
}

// Looked is when the publication was read: every transaction older than OldestXID had ended before the WAL ended there, and
// none from NextXID on. An older release has left no NextXID.
type Looked struct {
	LSN       pglogrepl.LSN
	OldestXID string
	NextXID   string `json:",omitempty"`
}

// after says that a transaction may have ended by then. Its id is without the epoch.
func (l *Looked) after(xid uint32) bool {
	if l == nil || l.NextXID == "" {
		return false
	}
	next, err := strconv.ParseUint(l.NextXID, 10, 64)
	return err == nil && int32(xid-uint32(next)) < 0 // ids go round
}

// elsewhere says that another database cluster is looked at. Its publication is another one,
// and says nothing about ours.
func (p *Published) elsewhere(info *Info) bool {
	return p != nil && p.SystemID != "" && info.SystemID != "" && p.SystemID != info.SystemID
}

const publicationSQL = `
select oid, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot, puballtables, xmin::text
  from pg_publication where pubname = $1`

// A table is published through itself, through a table that it is a partition
// of, or through its schema (from 15 on). What is said of its own partitions
// counts as well: a filter there would hide rows.
const membershipSQL14 = `
select oid, prrelid, prrelid not in (select relid from pg_partition_tree($2::bigint::regclass) where level > 0), false, null::text[], xmin::text
  from pg_publication_rel
 where prpubid = $1::bigint::oid
   and prrelid in (select $2::bigint::oid
                   union select relid from pg_partition_ancestors($2::bigint::regclass)
                   union select relid from pg_partition_tree($2::bigint::regclass))
 order by oid`

const membershipSQL15 = `
select oid, prrelid, prrelid not in (select relid from pg_partition_tree($2::bigint::regclass) where level > 0), prqual is not null,
       case when prattrs is not null then (select array_agg(attname::text order by attnum) from pg_attribute
          where attrelid = prrelid and attnum = any (prattrs::int2[])) end, xmin::text
  from pg_publication_rel
 where prpubid = $1::bigint::oid
   and prrelid in (select $2::bigint::oid
                   union select relid from pg_partition_ancestors($2::bigint::regclass)
                   union select relid from pg_partition_tree($2::bigint::regclass))
 order by oid`

const schemaMembershipSQL = `
select coalesce(min(oid)::text, '') from pg_publication_namespace
 where pnpubid = $1::bigint::oid
   and pnnspid in (select relnamespace from pg_class where oid = $2::bigint::oid
                   union select c.relnamespace from pg_partition_ancestors($2::bigint::regclass) a join pg_class c on c.oid = a.relid)`

const versionSQL = `select current_setting('server_version_num')::int`

// FindPublication looks a publication up; nil means that there is none.
func FindPublication(ctx context.Context, conn *pgx.Conn, name string) (*Publication, error) {
	p := &Publication{Name: name}
	err := conn.QueryRow(ctx, publicationSQL, name).Scan(&p.OID, &p.Insert, &p.Update, &p.Delete, &p.Truncate, &p.ViaRoot, &p.AllTables, &p.Version)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, describe("look up publication "+quote(name), err)
	}
	return p, nil
}

// CheckPublication says whether the publication publishes every inserted row of
// the tables. An *Error is a definite answer; other errors mean that there was
// none.
func CheckPublication(ctx context.Context, conn *pgx.Conn, name string, tables []Table) (*Published, error) {
	return checkPublication(ctx, conn, name, tables, false, nil)
}

// checkPublication is CheckPublication, and says last of each table whether it
// fits. The lists of a connector may select partitions one by one, and old ones are dropped: as long as there is
// another table, that is in order. What was written to a dropped table is in the stream.
func checkPublication(ctx context.Context, conn *pgx.Conn, name string, tables []Table, connector bool, fits func(*Definition) error) (*Published, error) {
	p, err := FindPublication(ctx, conn, name)
	for err == nil {
		published, refused := p.check(ctx, conn, name, tables, connector, fits)
		if p == nil || !errors.Is(refused, ErrPublication) {
			return published, refused
		}
		// Another session may have dropped it and made it again between two of the queries.
		before := p
		if p, err = FindPublication(ctx, conn, name); err == nil && p != nil && p.OID == before.OID {
			return nil, refused
		}
	}
	return nil, err
}

func (p *Publication) check(ctx context.Context, conn *pgx.Conn, name string, tables []Table, connector bool, fits func(*Definition) error) (*Published, error) {
	if p == nil {
		hint := `run "walpost init", which makes it, also when it was dropped`
		if len(tables) > 0 {
			hint += "; rows written meanwhile come from the table, so grant the relay SELECT on it first"
		}
		return nil, withWay(&Error{Kind: ErrPublication, Text: "publication " + quote(name) + " does not exist", HintText: hint})
	}
	if !p.Insert {
		return nil, withWay(&Error{
			Kind:     ErrPublication,
			Text:     "publication " + quote(name) + " does not publish inserts",
			HintText: "alter publication " + pg.QuoteIdent(name) + " set (publish = 'insert'); rows written meanwhile are shown as a gap",
		})
	}
	var version int
	if err := conn.QueryRow(ctx, versionSQL).Scan(&version); err != nil {
		return nil, describe("look at the server", err)
	}
	published := &Published{Publication: *p}
	for _, t := range tables {
		pt, err := checkTable(ctx, conn, p, t, version, fits)
		if connector && errors.Is(err, ErrTable) && len(published.Dropped) < len(tables)-1 && isDropped(ctx, conn, t) {
			published.Dropped = append(published.Dropped, t)
			continue
		}
		if err != nil {
			return nil, err
		}
		published.Tables = append(published.Tables, *pt)
	}
	return published, nil
}

// isDropped says that the table is gone, and has no other name now.
func isDropped(ctx context.Context, conn *pgx.Conn, t Table) bool {
	def, err := lookUp(ctx, conn, t)
	return def == nil && err == nil && Moved(ctx, conn, t) == nil
}

// CheckComplete refuses what keeps rows or columns of an outbox table out of the stream. A
// connector leaves some out on purpose.
func CheckComplete(ctx context.Context, conn *pgx.Conn, p *Published, tables []Table) error {
	if len(p.Tables) == 0 {
		return checkMessagesOnly(ctx, conn, p)
	}
	for _, t := range p.Tables {
		if err := checkColumns(ctx, conn, p, &t); err != nil {
			return err
		}
		if t.Partitioned {
			continue
		}
		if err := CheckChildren(ctx, conn, t.Table, t.OID, tables); err != nil {
			return err
		}
	}
	return nil
}

// checkMessagesOnly refuses a publication with tables where only logical messages are events: the rows would
// be skipped.
func checkMessagesOnly(ctx context.Context, conn *pgx.Conn, p *Published) error {
	others, err := OtherTables(ctx, conn, p)
	if err != nil || len(others) == 0 {
		return err
	}
	return withWay(&Error{
		Kind:     ErrPublication,
		Text:     fmt.Sprintf("publication %q has tables, such as %s, and source message publishes no rows", p.Name, others[0]),
		HintText: "if that is the outbox, omit --source message; if not, choose other names with --slot and --publication",
	})
}

// checkColumns refuses a column list that leaves columns out. The stream looks then as if the
// table did not have them: events would lack headers, or could not be made.
func checkColumns(ctx context.Context, conn *pgx.Conn, p *Published, t *PublishedTable) error {
	if t.Columns == nil {
		return nil
	}
	def, err := lookUpIn(ctx, conn, t.Table, p.Name)
	if err != nil || def == nil {
		return err
	}
	var hidden []string
	for _, c := range def.Columns {
		if !slices.Contains(t.Columns, c.Name) {
			hidden = append(hidden, pg.QuoteIfNeeded(c.Name))
		}
	}
	if len(hidden) == 0 {
		return nil
	}
	return withWay(&Error{
		Kind:     ErrPublication,
		Text:     fmt.Sprintf("publication %q leaves out columns of %s: %s", p.Name, t.Table, strings.Join(hidden, ", ")),
		HintText: publishAnew(p.Name, t.Table) + "; rows written meanwhile are shown as a gap",
	})
}

// publishAnew takes a row filter or a column list off. Other tables stay as they are.
func publishAnew(publication string, t Table) string {
	name := pg.QuoteIdent(publication)
	return "publish all of it: begin; alter publication " + name + " drop table " + t.quoted() + "; alter publication " + name + " add table " + t.quoted() + "; commit"
}

func checkTable(ctx context.Context, conn *pgx.Conn, p *Publication, t Table, version int, fits func(*Definition) error) (*PublishedTable, error) {
	def, err := lookUpIn(ctx, conn, t, p.Name)
	if err != nil {
		return nil, err
	}
	if def == nil {
		return nil, missingTable(ctx, conn, t)
	}
	if err := def.Check(nil); err != nil {
		return nil, err
	}
	pt := &PublishedTable{Table: t, OID: def.OID, Partitioned: def.Partitioned}
	if def.Partitioned {
		if err := pt.checkPartitions(ctx, conn); err != nil {
			return nil, err
		}
	}
	query := membershipSQL14
	if version >= 150000 {
		query = membershipSQL15
	}
	rows, err := conn.Query(ctx, query, int64(p.OID), int64(def.OID))
	if err != nil {
		return nil, describe("look up publication "+quote(p.Name), err)
	}
	type member struct {
		OID, Rel  uint32
		OfTable   bool // of the table or of one above it, not of a partition below
		HasFilter bool
		Columns   []string
		Version   string
	}
	members, err := pgx.CollectRows(rows, pgx.RowToStructByPos[member])
	if err != nil {
		return nil, describe("look up publication "+quote(p.Name), err)
	}
	if p.AllTables && len(members) > 0 {
		return nil, p.excepts(ctx, conn, def, members[0].Rel)
	}
	in := p.AllTables
	for _, m := range members {
		if m.HasFilter {
			return nil, withWay(&Error{
				Kind:     ErrPublication,
				Text:     fmt.Sprintf("publication %q has a row filter on %s: events that it hides would be lost", p.Name, t),
				HintText: publishAnew(p.Name, t),
			})
		}
		if m.OfTable && pt.Membership == 0 {
			in, pt.Membership, pt.Version, pt.Inherited = true, m.OID, m.Version, m.Rel != def.OID
		}
		if m.Columns != nil && pt.Columns == nil {
			pt.Columns = m.Columns
		}
	}
	if !in && version >= 150000 {
		if err := conn.QueryRow(ctx, schemaMembershipSQL, int64(p.OID), int64(def.OID)).Scan(&pt.Version); err != nil {
			return nil, describe("look up publication "+quote(p.Name), err)
		}
		in = pt.Version != ""
	}
	if !in {
		return nil, notPublished(ctx, conn, p, def)
	}
	same, err := pt.lookAltered(ctx, conn)
	if err != nil {
		return nil, err
	}
	if !same { // since we began: what we have found is of two tables
		return checkTable(ctx, conn, p, t, version, fits)
	}
	if err := pt.lookWhenMade(ctx, conn, p); err != nil {
		return nil, describe("look up when "+t.String()+" was made", err)
	}
	return pt, def.Check(fits)
}

// The TOAST table of a partition is made with it, and again when ALTER TABLE writes the partition again. The
// entry of a column is written when it is made or changed.
const partitionsSQL = `
select n.nspname, c.relname, c.relkind = 'f', c.relpersistence <> 'p', pn.nspname, p.relname, pg_get_expr(c.relpartbound, c.oid),
       coalesce(toast.xmin <> own.xmin, false),
       exists (select from pg_attribute a where a.attrelid = c.oid and a.attnum > 0 and a.xmin = toast.xmin),
       c.oid::bigint, c.reltoastrelid::bigint
  from pg_partition_tree($1::bigint::regclass) t
  join pg_class c on c.oid = t.relid join pg_namespace n on n.oid = c.relnamespace
  join pg_class p on p.oid = t.parentrelid join pg_namespace pn on pn.oid = p.relnamespace
  join pg_attribute own on own.attrelid = c.oid and own.attnum = -1
  left join pg_attribute toast on toast.attrelid = c.reltoastrelid and toast.attnum = -1
 where t.isleaf and c.relkind <> 'p' order by 1, 2`

// checkPartitions refuses a partition whose rows never reach the WAL, though those of the table do, and
// notes which ones may have been such.
func (t *PublishedTable) checkPartitions(ctx context.Context, conn *pgx.Conn) error {
	rows, err := conn.Query(ctx, partitionsSQL, int64(t.OID))
	if err != nil {
		return describe("look up the partitions of "+t.String(), err)
	}
	type partition struct {
		Table
		Foreign, Unlogged bool
		Parent            Table
		Bound             string
		Rewritten, Column bool
		OID, Toast        int64
	}
	partitions, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (p partition, err error) {
		return p, row.Scan(&p.Schema, &p.Name, &p.Foreign, &p.Unlogged, &p.Parent.Schema, &p.Parent.Name, &p.Bound, &p.Rewritten, &p.Column, &p.OID, &p.Toast)
	})
	if err != nil {
		return describe("look up the partitions of "+t.String(), err)
	}
	t.Rewritten = []string{}
	for _, p := range partitions {
		detach := "alter table " + p.Parent.quoted() + " detach partition " + p.quoted()
		switch {
		case p.Foreign:
			return withWay(&Error{
				Kind: ErrTable,
				Text: fmt.Sprintf("partition %s of %s is a foreign table: rows that are written to it never reach the WAL", p.Table, t.Table),
				HintText: "if it is an archive, take it out: " + detach + "; if events are written to it, put an ordinary partition in its place: begin; " + detach +
					"; create table " + Table{p.Schema, p.Name + "_logged"}.quoted() + " partition of " + p.Parent.quoted() + " " + p.Bound +
					"; insert into " + t.quoted() + " overriding system value select * from " + p.quoted() + "; commit",
			})
		case p.Unlogged:
			return withWay(&Error{
				Kind:     ErrTable,
				Text:     fmt.Sprintf("partition %s of %s is unlogged: rows that are written to it never reach the WAL", p.Table, t.Table),
				HintText: "alter table " + p.quoted() + " set logged; rows written meanwhile are shown as a gap",
			})
		case p.Rewritten:
			entry := fmt.Sprintf("%d/%d %s", p.OID, p.Toast, p.Table)
			t.Rewritten = append(t.Rewritten, entry)
			if !p.Column {
				t.Suspect = append(t.Suspect, entry)
			}
		}
	}
	return nil
}

const unwrittenSQL = `
select coalesce(sum(pg_relation_size(relid) + pg_stat_get_tuples_inserted(relid)) = 0, false)
  from (select $1::bigint::oid union select relid from pg_partition_tree($1::bigint::regclass)) t (relid)`

// The entries of a table's system columns are written when it is made, and never again.
const madeSQL = `
select coalesce(made.xmin = entry.xmin, false), (` + unwrittenSQL + `),
       coalesce(has_table_privilege($1::bigint::oid, 'select') and not row_security_active($1::bigint::oid), false), made.cmin::text::bigint, entry.cmin::text::bigint
  from pg_attribute made, pg_publication_rel entry
 where made.attrelid = $1::bigint::oid and made.attnum = -1 and entry.oid = $2::bigint::oid`

// firstRowsSQL says whether the first row of each file is there, and was written by another transaction
// than the one that made and published the table, or after it was published. What was written in between has
// a command number in between. No other session could write to the table before.
const firstRowsSQL = `
select (select count(*) from %s where ctid = '(0,1)' and xmax = '0' and not (cmin::text::bigint > $2 and cmin::text::bigint < $3)) =
       (select count(*) from (select $1::bigint::oid union select relid from pg_partition_tree($1::bigint::regclass)) t (relid) where pg_relation_size(relid) > 0)
   and not exists (select from (select $1::bigint::oid union select relid from pg_partition_tree($1::bigint::regclass)) t (relid)
                     join pg_class c on c.oid = relid where relfilenode not in (0, c.oid))`

// alwaysLoggedSQL says whether a table may have been logged since it was made: its TOAST table was made with it, or by a
// change of a column.
const alwaysLoggedSQL = `
select not exists (select from pg_class t join pg_attribute made on made.attrelid = t.oid and made.attnum = -1
                     join pg_attribute toast on toast.attrelid = t.reltoastrelid and toast.attnum = -1
                    where t.oid = $1::bigint::oid and toast.xmin <> made.xmin
                      and not exists (select from pg_attribute c where c.attrelid = t.oid and c.attnum > 0 and c.xmin = toast.xmin))`

// madeInSchemaSQL says whether a table was made in the schema that it is in, when the publication had that. The entry that
// ties a table to its schema is written when the table is made, and again when it gets another schema. A new name or a
// new owner does not write it.
const madeInSchemaSQL = `
select exists (select from pg_attribute made, pg_depend entry, pg_publication_namespace published
                where made.attrelid = $1::bigint::oid and made.attnum = -1 and made.xmin = entry.xmin and made.cmin = entry.cmin
                  and entry.classid = 'pg_class'::regclass and entry.objid = made.attrelid and entry.objsubid = 0 and entry.refclassid = 'pg_namespace'::regclass
                  and published.pnpubid = $2::bigint::oid and published.pnnspid = entry.refobjid
                  and (age(published.xmin) > age(made.xmin) or published.xmin = made.xmin and published.cmin::text::bigint < made.cmin::text::bigint))`

// lookWhenMade sets Always and Unwritten.
func (t *PublishedTable) lookWhenMade(ctx context.Context, conn *pgx.Conn, p *Publication) error {
	if t.Membership == 0 {
		err := conn.QueryRow(ctx, alwaysLoggedSQL, int64(t.OID)).Scan(&t.Always)
		if err == nil && t.Always && !p.AllTables {
			err = conn.QueryRow(ctx, madeInSchemaSQL, int64(t.OID), int64(p.OID)).Scan(&t.Always)
		}
		if err != nil {
			return err
		}
		t.Always = t.Always && len(t.Suspect) == 0
		err = pg.InquireRow(ctx, conn, unwrittenSQL, int64(t.OID)).Scan(&t.Unwritten)
		if pg.IsLocked(err) {
			return nil // it counts as written, and the others go on
		}
		return err
	}
	var readable bool
	var made, entry int64
	err := pg.InquireRow(ctx, conn, madeSQL, int64(t.OID), int64(t.Membership)).Scan(&t.Always, &t.Unwritten, &readable, &made, &entry)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil // dropped meanwhile
	}
	if err != nil || !t.Always || t.Unwritten {
		return err
	}
	if t.Always = readable; !readable {
		return nil
	}
	if err := (pg.Work{Table: t.quoted(), Policies: true}).Check(ctx, conn); pg.IsNotPlain(err) {
		t.Always = false // as where it cannot be read
		return nil
	} else if err != nil {
		return err
	}
	// Inquire gets the statement without the table's name, which may contain anything.
	complete, err := pg.Inquire(ctx, conn, firstRowsSQL, func(sql string) error {
		return conn.QueryRow(ctx, fmt.Sprintf(sql, t.quoted()), int64(t.OID), made, entry).Scan(&t.Always)
	})
	t.Always = t.Always && complete
	return err
}

// The view lists what is published in the end, all tables and schemas included.
const otherTablesSQL = `
select p.schemaname, p.tablename
  from pg_publication_tables p
  join pg_namespace n on n.nspname = p.schemaname
  join pg_class c on c.relnamespace = n.oid and c.relname = p.tablename
 where p.pubname = $1
   and not exists (select from unnest($2::bigint[]) as ours (oid)
                    where c.oid = ours.oid::oid or ours.oid::oid in (select relid::oid from pg_partition_ancestors(c.oid::regclass)))
 order by 1, 2 limit 10`

// OtherTables lists up to ten tables in the publication that are none of the
// outbox tables.
func OtherTables(ctx context.Context, conn *pgx.Conn, p *Published) ([]Table, error) {
	oids := make([]int64, len(p.Tables))
	for i, t := range p.Tables {
		oids[i] = int64(t.OID)
	}
	rows, err := conn.Query(ctx, otherTablesSQL, p.Name, oids)
	if err != nil {
		return nil, describe("look up publication "+quote(p.Name), err)
	}
	tables, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Table])
	if err != nil {
		return nil, describe("look up publication "+quote(p.Name), err)
	}
	return tables, nil
}
