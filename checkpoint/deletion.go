package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// The server counts the rows that are deleted from a table. walpost.checkpoint has the
// number of a time before which everything was published, and a gap has it, too: when it
// has grown since, a row may have been deleted that was never published.
const addDeleted = `alter table walpost.checkpoint
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false`

// countedIn is the current period of the server's statistics.
var countedIn = stored.StatsPeriodSQL(walFile)

// It takes no lock on the partitions.
var deletedSQL = `
with recursive part (relid) as (
  ` + outboxTables + `
  union
  select i.inhrelid from pg_inherits i join part on i.inhparent = part.relid),
own as (OWN)
select coalesce(sum(pg_stat_get_tuples_deleted(relid)), 0)::bigint, (select n from own), (select lately from own), pg_current_wal_insert_lsn()::text, ` + countedIn + `,
       not exists (select from pg_stat_activity where ` + otherSession + ` and (state is distinct from 'idle' or state_change > now() - interval '10.5 seconds')),
       array(select pid || ' ' || virtualtransaction from pg_locks join pg_stat_activity using (pid) where locktype = 'virtualxid' and ` + otherSession + `
             union all select pid || ' ' || query_start from pg_stat_activity where state = 'active' and ` + otherSession + `),
       ` + partitionsOf(outboxTables) + `::text,
       array(select virtualtransaction from pg_locks join pg_stat_activity using (pid)
              where locktype = 'virtualxid' and pid <> pg_backend_pid() and datid = (select oid from pg_database where datname = current_database())
             union all select '` + prepared + `' from pg_prepared_xacts where database = current_database()),
       current_setting('server_version_num')::int < 150000, exists (select from pg_stat_activity where ` + otherSession + `)
  from part`

// otherSession is a condition on pg_stat_activity: a session in this database that is not walpost's. Without
// pg_read_all_stats, the type and the state of other roles' sessions are null.
const otherSession = `datname = current_database() and usesysid is not null and coalesce(backend_type, 'client backend') = 'client backend'
                      and application_name not like 'walpost/%'`

// prepared stands for a transaction that is prepared: it has lost the name that it had.
const prepared = "prepared"

// ownDeleted counts the rows that walpost's cleanup has deleted. noneDeleted replaces it if the ledger cannot be read.
var ownDeleted = `
  select coalesce(sum(counted), 0)::bigint as n, coalesce(max(last_at) > now() - interval '10.5 seconds', false) as lately
    from walpost.cleaned
   where source_table in (select t.name from walpost.checkpoint, ` + stored.TablesSQL("tables") + ` t where slot = $1)`

const noneDeleted = `select 0::bigint as n, false as lately`

// Deletions are the rows that were deleted from the outbox tables since the server began to
// count. Those do not count that walpost has deleted itself: they were published.
type Deletions struct {
	Rows    int64
	Cleaned int64 // by walpost itself
	// In names the life of the server's statistics: numbers of two lives cannot be compared. It is
	// empty where the server does not count, or refuses a part of its statistics.
	In string
	// Parts are the partitions of the tables, as a checkpoint keeps them.
	Parts string
	// Lately says that walpost has deleted rows a moment ago: Rows may be too small.
	Lately bool
	At     pglogrepl.LSN // the end of the WAL at that time
	// All says that no other session can have deleted rows that are not counted yet: one that
	// is idle tells the server within CountedWithin.
	All bool
	// Delayed says that the server is PostgreSQL 14, whose sessions report to a collector that can lag and drop reports.
	Delayed bool
	// Silent says that All is no proof. On PostgreSQL 14 a session tells the server at most twice a second, and not while it is
	// idle. So it may keep what it has deleted last for as long as it lives.
	Silent bool
	// Busy are the transactions and statements of other sessions, each after its PID and a space. A
	// session tells the server nothing while it is in one.
	Busy []string
	// Running are the transactions that had not ended.
	Running []string
	// Newest are rows, each a slot.Numbered as JSON, up to which everything is published when
	// everything up to At is.
	Newest []string
}

// Ended says whether transactions have ended that were running at an earlier time.
func (d *Deletions) Ended(running []string) bool {
	return !slices.ContainsFunc(d.Running, func(one string) bool { return one == prepared || slices.Contains(running, one) })
}

// StillBusy is the PID of a session that is in the same transaction or statement as at an earlier time; empty: none is.
func (d *Deletions) StillBusy(before []string) (pid string) {
	for _, entry := range d.Busy {
		if slices.Contains(before, entry) {
			pid, _, _ = strings.Cut(entry, " ")
		}
	}
	return pid
}

// CountedWithin is how late the server learns what an idle session has deleted. For PostgreSQL 14, see Deletions.Silent.
const CountedWithin = 11 * time.Second

// Rows may have been deleted unseen where the server does not count, and between the last count and a reset
// of its statistics. The timeline is that of the mark: see reached.
var keepDeleted = `
update walpost.checkpoint set deleted = $3, counted_in = $4,
       deletes = deletes or not ` + stored.StatsPeriodContinuesSQL("$4::text", "counted_in") + ` or $3 > coalesce(deleted, 0),
       recent = array(select kept.entry from ` + stored.RecentSQL("recent") + ` kept
                       where not exists (select from ` + stored.RecentSQL("$6::text[]") + ` newer where newer.row_table = kept.row_table)) || $6::text[],
       parts = $5::jsonb, dropped = dropped or exists (select from jsonb_array_elements(parts) p where ` + missingPartition("$5::jsonb") + `), ` + setWrittenBy + `
 where slot = $1 and epoch = $2 and ` + sameWAL("timeline") + ` and ((deleted, counted_in, parts) is distinct from ($3, $4, $5::jsonb) or $6::text[] <> '{}')`

// beginCounting notes the life of the statistics in a checkpoint that Begin has not written, before anything is
// published. Otherwise the first count could not rule out a reset.
func (s *Store) beginCounting(ctx context.Context, conn *pgx.Conn) error {
	begin := `update walpost.checkpoint set counted_in = ` + countedIn + `, ` + setWrittenBy + `
 where slot = $1 and counted_in = '' and lsn = '0/0' and published_before is null`
	_, err := pg.Inquire(ctx, conn, s.statement(begin), func(sql string) error { return runIfUsable(ctx, conn, sql, s.slot) })
	return err
}

// Deleted counts them, also of tables that the checkpoint does not have yet. New partitions are
// noted at once, and so are deletions while a gap is open.
func (s *Store) Deleted(ctx context.Context, tables []uint32) (d Deletions, err error) {
	err = s.do(ctx, "count deleted rows", func(conn *pgx.Conn) error {
		if d, err = s.countDeleted(ctx, conn, tables); err == nil && s.epoch > 0 { // the partitions may be gone before everything is published
			_, err = run(ctx, conn, keepNewPartitions, s.slot, s.epoch, d.Parts)
		}
		if err == nil && d.Rows > 0 && !s.polls {
			err = s.keepDeletesOfGaps(ctx, conn)
		}
		return err
	})
	return d, err
}

// keepDeletesOfGaps notes in the open gaps that rows are deleted. A crash or a promotion takes the server's number away,
// and must not take the doubt with it (I9).
func (s *Store) keepDeletesOfGaps(ctx context.Context, conn *pgx.Conn) error {
	return runIfUsable(ctx, conn, `update walpost.gap set deletes = true where slot = $1 and closed_at is null and not deletes`, s.slot)
}

func (s *Store) countDeleted(ctx context.Context, conn *pgx.Conn, tables []uint32) (d Deletions, err error) {
	var end string
	count := func(how string) error {
		complete, err := pg.Inquire(ctx, conn, strings.Replace(s.statement(deletedSQL), "OWN", how, 1), func(sql string) error {
			return conn.QueryRow(ctx, sql, s.slot, tables).Scan(&d.Rows, &d.Cleaned, &d.Lately, &end, &d.In, &d.All, &d.Busy, &d.Parts, &d.Running, &d.Delayed, &d.Silent)
		})
		d.Silent = d.Silent && d.Delayed
		if !complete { // the count proves nothing, and no transaction is known to have ended
			d.In, d.All, d.Running = "", false, []string{prepared}
		}
		return err
	}
	err = count(ownDeleted)
	if errors.Is(noStore(err), ErrNoStore) { // without the new table, or the right to read it
		err = count(noneDeleted)
	}
	d.Rows -= d.Cleaned
	if err == nil {
		d.At, err = pglogrepl.ParseLSN(end)
	}
	return d, err
}

// KeepDeleted notes what Deleted has counted, once everything up to its position is
// published.
func (s *Store) KeepDeleted(ctx context.Context, d Deletions) error {
	return s.do(ctx, "save the count of deleted rows", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, s.statement(keepDeleted), s.slot, s.epoch, d.Rows, d.In, d.Parts, append([]string{}, d.Newest...))
		return err
	})
}

// DeletedSince says how many rows were deleted since the gap began. It is not known where the
// server has begun to count again since, or has forgotten a table.
func (g *Gap) DeletedSince(d Deletions) (rows int64, known bool) {
	if !stored.StatsPeriod(d.In).Continues(stored.StatsPeriod(g.CountedIn)) {
		return 0, false
	}
	if rows = d.Rows; g.Deleted != nil { // else nothing was deleted when the slot was made
		rows -= *g.Deleted
	}
	return rows, rows >= 0
}

// A partition that is dropped, detached or truncated takes its rows with it, and the server counts
// none of them as deleted. The checkpoint has the partitions of a time before which everything was
// published, and those that came since; a gap has them, too. parts is null where they are not
// known. dropped says that one of them is gone since, also by walpost's cleanup: what was before this
// release is not known.
const (
	addPartitions = `alter table walpost.checkpoint
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false`

	addGapPartitions = `alter table walpost.gap
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false`

	// The ledger has the OIDs of the partitions that walpost itself has dropped.
	addCleanedPartitions = `alter table walpost.cleaned
  add column if not exists dropped bigint[] not null default '{}'`
)

// attached is a condition on pg_inherits. PostgreSQL 13, which can be polled, detaches at once, and does not have the column.
const attached = `to_jsonb(pg_inherits) -> 'inhdetachpending' is distinct from 'true'`

// partitionsOf gives the partitions of tables; a query gives the OIDs of these. A partition that is
// truncated or rewritten gets another file. It takes no lock on them.
func partitionsOf(tables string) string {
	return `(with recursive part (relid) as (` + tables + ` union select inhrelid from pg_inherits join part on inhparent = part.relid where ` + attached + `)
  select coalesce(jsonb_agg(jsonb_build_object('OID', c.oid::bigint, 'File', coalesce(pg_relation_filenode(c.oid), 0)::bigint, 'Name', c.oid::regclass::text, 'Parent', inhparent::regclass::text) order by c.oid), '[]')
    from part join pg_class c on c.oid = part.relid and c.relispartition join pg_inherits on inhrelid = c.oid and ` + attached + `)`
}

// missingPartition is a condition: some partitions do not have p as it was. In a database that came from a
// dump only the names are the same.
func missingPartition(parts string) string {
	return `not ` + parts + ` @> jsonb_build_array(case when p ? 'OID' then p - 'Name' - 'Parent' else p - 'Parent' end)`
}

// outboxTables are the tables that the checkpoint has, and those that are given.
var outboxTables = `select t.oid from walpost.checkpoint, ` + stored.TablesSQL("tables") + ` t where slot = $1 union select unnest($2::bigint[])::oid`

// keepNewPartitions adds those that came since.
var keepNewPartitions = `
update walpost.checkpoint set parts = parts || (select jsonb_agg(p) from jsonb_array_elements($3::jsonb) p where ` + missingPartition("parts") + `), ` + setWrittenBy + `
 where slot = $1 and epoch = $2 and exists (select from jsonb_array_elements($3::jsonb) p where ` + missingPartition("parts") + `)`

// GonePartition is a partition that the outbox had when a gap began. Now it is gone, or was emptied.
type GonePartition struct {
	Gap int64
	// Name and Parent are as in SQL. They are empty where nothing tells which partitions there were.
	Name, Parent string
	Emptied      bool // truncated, or rewritten
	Detached     bool // it is still a table
	Cleaned      bool // walpost itself has dropped it, when its rows were published
}

// Of what is gone with its parent, only that is named.
var goneSQL = `
with now as materialized (select ` + partitionsOf(outboxTables) + ` as parts),
gone as materialized (
  select g.id, p, g.published_before from now, walpost.gap g, jsonb_array_elements(g.parts) p where slot = $1 and closed_at is null and ` + missingPartition("now.parts") + `)
select id, coalesce(c.oid::regclass::text, p ->> 'Name'), p ->> 'Parent', now.parts @> jsonb_build_array(jsonb_build_object('OID', p -> 'OID')), c.oid is not null, CLEANED,
       coalesce(published_before::text, ''), coalesce(pg_partition_root(c.oid)::text, '')
  from now, gone left join pg_class c on c.oid::bigint = (p ->> 'OID')::bigint
 where not exists (select from gone other where other.id = gone.id and other.p -> 'Name' = gone.p -> 'Parent')
union all
select id, '', '', false, false, false, '', '' from now, walpost.gap g where slot = $1 and closed_at is null and g.parts is null and now.parts <> '[]'
 order by 1, 2`

// GonePartitions gives the partitions that are gone since the open gaps began. One that was rewritten by a
// vacuum, and not truncated, is not among them: it still has a row from before its gap.
func (s *Store) GonePartitions(ctx context.Context, tables []uint32) (list []GonePartition, err error) {
	err = s.do(ctx, "check for dropped or detached partitions", func(conn *pgx.Conn) error {
		list, err = gonePartitions(ctx, conn, s.slot, tables)
		return err
	})
	return list, err
}

func gonePartitions(ctx context.Context, conn *pgx.Conn, slot string, tables []uint32) (list []GonePartition, err error) {
	var since, roots []string
	look := func(cleaned string) error {
		rows, err := conn.Query(ctx, strings.Replace(goneSQL, "CLEANED", cleaned, 1), slot, tables)
		if err != nil {
			return err
		}
		list, since, roots = nil, nil, nil
		var g GonePartition
		var before, root string
		_, err = pgx.ForEachRow(rows, []any{&g.Gap, &g.Name, &g.Parent, &g.Emptied, &g.Detached, &g.Cleaned, &before, &root}, func() error {
			g.Detached = g.Detached && !g.Emptied
			list, since, roots = append(list, g), append(since, before), append(roots, root)
			return nil
		})
		return err
	}
	err = optional(ctx, conn, func() error {
		return look(`exists (select from walpost.cleaned where dropped @> array[(p ->> 'OID')::bigint])`)
	})
	if errors.Is(noStore(err), ErrNoStore) { // without the right to read it
		err = look("false")
	}
	if err != nil {
		return nil, err
	}
	kept := list[:0]
	for i, g := range list {
		older := false
		if g.Emptied && since[i] != "" {
			// The right to read partitions is that to read the whole table.
			err := optional(ctx, conn, func() error {
				return conn.QueryRow(ctx, "select exists (select from "+roots[i]+" where tableoid = $1::text::regclass and age(xmin) > age($2::text::xid8::xid))", g.Name, since[i]).Scan(&older)
			})
			if err != nil && !errors.Is(noStore(err), ErrNoStore) {
				return nil, err
			}
		}
		if !older {
			kept = append(kept, g)
		}
	}
	return kept, nil
}

// NoteReleased notes the gap of a slot before its WAL is let go. The tables have to fill it. Where rows may have been taken out of them
// since the checkpoint, the WAL can be the only place that has these events: then it notes nothing, and gone says what is gone.
func NoteReleased(ctx context.Context, conn *pgx.Conn, slot string, g Gap) (gone string, err error) {
	s := &Store{slot: slot, noWALFile: refusesWALFile(ctx, conn)}
	tx, err := conn.Begin(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if err := NoteGap(ctx, tx, slot, g); err != nil {
		return "", err
	}
	if gone, err = s.goneSince(ctx, conn, g); err != nil || gone != "" {
		return gone, noStore(err)
	}
	return "", tx.Commit(ctx)
}

func (s *Store) goneSince(ctx context.Context, conn *pgx.Conn, g Gap) (string, error) {
	gaps, err := OpenGaps(ctx, conn, s.slot)
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(gaps, func(noted Gap) bool { return noted.Reason == g.Reason && noted.From == g.From })
	if at < 0 {
		return "", fmt.Errorf("the gap from %s is not recorded", g.From)
	}
	d, err := s.countDeleted(ctx, conn, nil)
	if err != nil {
		return "", err
	}
	if gone := gaps[at].deletedText(d); gone != "" {
		return gone, nil
	}
	if gone, err := tablesGone(ctx, conn, &gaps[at]); err != nil || gone != "" {
		return gone, err
	}
	parts, err := gonePartitions(ctx, conn, s.slot, nil)
	for _, p := range parts {
		switch {
		case p.Gap != gaps[at].ID || p.Cleaned:
		case p.Name == "":
			return "cannot determine which partitions existed at the last checkpoint", err
		default:
			return "partition " + p.Name + " has changed since the last checkpoint", err
		}
	}
	return "", err
}

// deletedText says what may have been deleted since a gap that begins at the checkpoint; empty: nothing.
func (g *Gap) deletedText(d Deletions) string {
	switch rows, known := g.DeletedSince(d); {
	case known && rows > 0:
		return fmt.Sprintf("%d rows were deleted since the last checkpoint", rows)
	case !known && (g.Deletes || d.Rows > 0 || d.In == ""):
		return "cannot determine how many rows were deleted since the last checkpoint"
	}
	return ""
}

// DeletedSinceCheckpoint says what may have been deleted from the tables of a slot since its checkpoint; empty: nothing. It writes nothing.
func DeletedSinceCheckpoint(ctx context.Context, conn *pgx.Conn, slot string) (gone string, err error) {
	var g Gap
	err = conn.QueryRow(ctx, `select deleted, counted_in, deletes from walpost.checkpoint where slot = $1`, slot).Scan(&g.Deleted, &g.CountedIn, &g.Deletes)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return "", noStore(err)
	}
	d, err := (&Store{slot: slot, noWALFile: refusesWALFile(ctx, conn)}).countDeleted(ctx, conn, nil)
	if err != nil {
		return "", noStore(err)
	}
	return g.deletedText(d), nil
}

// truncatedSQL gives tables that may have been truncated since a transaction: that writes their rows in pg_class anew. gonePartitions looks
// at partitions.
var truncatedSQL = `
select c.oid::regclass::text from ` + stored.TablesSQL("$1::text[]") + ` t, pg_class c
 where c.oid = t.oid and c.relkind = 'r' and not c.relispartition and not ` + pg.NeverTruncated("c.oid") + ` and ($2::text = '' or ` + pg.WrittenSince("nullif($2::text, '')::xid8") + `)`

// tablesGone says which table is not the one of the last checkpoint, or may have been truncated since: the server counts none of its rows as
// deleted. A row from before the gap shows that it was not.
func tablesGone(ctx context.Context, conn *pgx.Conn, g *Gap) (string, error) {
	for _, other := range [][]string{g.Dropped, g.Replaced, g.Younger} {
		if len(other) > 0 {
			return other[0] + " was dropped or replaced since the last checkpoint", nil
		}
	}
	rows, err := conn.Query(ctx, truncatedSQL, g.Entries, g.PublishedBefore)
	if err != nil {
		return "", err
	}
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	for _, table := range tables {
		older := false
		if g.PublishedBefore != "" {
			if err := conn.QueryRow(ctx, "select exists (select from "+table+" where not "+pg.WrittenSince("$1::text::xid8")+")", g.PublishedBefore).Scan(&older); err != nil {
				return "", err
			}
		}
		if !older {
			return table + " may have been truncated since the last checkpoint", nil
		}
	}
	return "", err
}
