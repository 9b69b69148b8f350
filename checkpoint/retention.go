package checkpoint

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// cleaned is the ledger of rows that walpost has deleted from the outbox tables: how many, and
// a fingerprint of their ids, so that Kafka can still be compared with what was committed. Ids
// that tell their own time (UUIDv7) are kept by the hour, all others together. The sum of
// counted is what walpost has added to the server's number of deleted rows.
const createCleaned = `create table if not exists walpost.cleaned (
  source_table text not null,
  slice        timestamptz not null,
  events       bigint not null,
  id_sum       bigint not null,
  id_xor       bigint not null,
  counted      bigint not null,
  oldest       timestamptz not null,
  newest       timestamptz not null,
  last_at      timestamptz not null default now(),
  dropped      bigint[] not null default '{}',
  primary key (source_table, slice)
)`

// Holds keep rows that would be deleted.
const createHold = `create table if not exists walpost.hold (
  id             bigint primary key,
  tenant_id      text,
  aggregate_type text,
  aggregate_id   text,
  until          timestamptz,
  reason         text not null,
  held_by        text not null,
  held_at        timestamptz not null default now(),
  check (tenant_id is not null or aggregate_type is not null)
)`

// Other tools read the outbox from slots of their own. What older transactions than
// confirmed_before wrote they have confirmed. next_before and next_lsn are a pair, as in the
// checkpoint: every transaction older than next_before had ended when the WAL ended at next_lsn.
const createReaders = `create table if not exists walpost.readers (
  slot             text primary key,
  confirmed_before xid8,
  next_before      xid8 not null,
  next_lsn         pg_lsn not null
)`

// Cleaned is one line of the ledger.
type Cleaned struct {
	Table string
	// Slice is the hour of the ids; zero where they tell none.
	Slice    time.Time
	Events   int64
	Sum, Xor int64 // of the hashes of the ids
	// Counted is how many of them the server counts as deleted, less what it has forgotten with
	// a partition.
	Counted int64
	// Oldest and Newest are the times of the ids, or of the rows where the ids tell none.
	Oldest, Newest time.Time
}

const noSlice = `'-infinity'::timestamptz`

const saveCleaned = `
insert into walpost.cleaned as c (source_table, slice, events, id_sum, id_xor, counted, oldest, newest)
select $1, coalesce(g.slice, ` + noSlice + `), g.events, g.id_sum, g.id_xor, g.counted, g.oldest, g.newest
  from unnest($2::timestamptz[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[], $7::timestamptz[], $8::timestamptz[])
       as g (slice, events, id_sum, id_xor, counted, oldest, newest)
on conflict (source_table, slice) do update set events = excluded.events, id_sum = excluded.id_sum, id_xor = excluded.id_xor, counted = excluded.counted,
  oldest = excluded.oldest, newest = excluded.newest, last_at = now()`

// SaveCleaned writes lines of a table with all that they have now, in the transaction that
// deletes the rows. One process at a time may do so.
func SaveCleaned(ctx context.Context, db Executor, table string, lines []*Cleaned) error {
	slices := make([]*time.Time, len(lines))
	for i, l := range lines {
		slices[i] = known(l.Slice)
	}
	_, err := run(ctx, db, saveCleaned, table, slices,
		column(lines, func(l **Cleaned) int64 { return (*l).Events }), column(lines, func(l **Cleaned) int64 { return (*l).Sum }),
		column(lines, func(l **Cleaned) int64 { return (*l).Xor }), column(lines, func(l **Cleaned) int64 { return (*l).Counted }),
		column(lines, func(l **Cleaned) time.Time { return (*l).Oldest }), column(lines, func(l **Cleaned) time.Time { return (*l).Newest }))
	return err
}

// noteDropped keeps a partition as long as a checkpoint or an open gap names it.
const noteDropped = `
update walpost.cleaned set dropped = $2::text::regclass::oid::bigint || array(
  select d from unnest(dropped) d where exists (
    select from (select parts from walpost.checkpoint union all select parts from walpost.gap where closed_at is null) k
     where k.parts @> jsonb_build_array(jsonb_build_object('OID', d))))
 where source_table = $1 and slice = ` + noSlice

// NoteDropped says that a partition of a table is dropped now, because all its rows are published.
// It comes after SaveCleaned, in the transaction that drops it.
func NoteDropped(ctx context.Context, db Executor, table, partition string) error {
	_, err := run(ctx, db, noteDropped, table, partition)
	return err
}

// ReadCleaned gives the lines whose rows are from that time; zero times are no bounds.
func ReadCleaned(ctx context.Context, db Executor, from, to time.Time) ([]Cleaned, error) {
	rows, err := db.Query(ctx, `select source_table, nullif(slice, `+noSlice+`), events, id_sum, id_xor, counted, oldest, newest from walpost.cleaned
    where ($1::timestamptz is null or newest >= $1) and ($2::timestamptz is null or oldest < $2) order by 1, slice`, known(from), known(to))
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (c Cleaned, err error) {
		var slice *time.Time
		err = row.Scan(&c.Table, &slice, &c.Events, &c.Sum, &c.Xor, &c.Counted, &c.Oldest, &c.Newest)
		if slice != nil {
			c.Slice = *slice
		}
		return c, err
	})
	return list, noStore(err)
}

// othersSQL finds the outbox tables that only relays of other slots publish.
var othersSQL = `
select coalesce(array_agg(name), '{}') from (
  select t.name from walpost.checkpoint c, ` + checkpointTables + ` t group by 1 having bool_and(c.slot <> $1)) others
 where name <> all ($2)`

// CleanedOf is ReadCleaned for the relay of a slot, which has these tables now. It leaves out the outboxes of other relays.
func CleanedOf(ctx context.Context, conn *pgx.Conn, slot string, tables []string, from, to time.Time) ([]Cleaned, error) {
	list, err := ReadCleaned(ctx, conn, from, to)
	if err != nil {
		return nil, err
	}
	var others []string
	if err := conn.QueryRow(ctx, othersSQL, slot, tables).Scan(&others); err != nil {
		return nil, noStore(err)
	}
	return slices.DeleteFunc(list, func(c Cleaned) bool { return slices.Contains(others, c.Table) }), nil
}

// RetentionHold keeps rows of a tenant, of an aggregate, or of all aggregates of a type.
type RetentionHold struct {
	ID                               int64
	Tenant, AggregateType, Aggregate string    // empty: any
	Until                            time.Time // zero: until it is removed
	Reason, By                       string
	Since                            time.Time
}

// AddRetentionHold returns when nothing that it covers can be deleted any more: a deletion that is
// under way reads the table, and is waited for.
func AddRetentionHold(ctx context.Context, conn *pgx.Conn, h RetentionHold) (id int64, err error) {
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "lock table walpost.hold in access exclusive mode"); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `insert into walpost.hold (id, tenant_id, aggregate_type, aggregate_id, until, reason, held_by)
			select coalesce(max(id), 0) + 1, nullif($1, ''), nullif($2, ''), nullif($3, ''), $4::timestamptz, $5, $6 from walpost.hold returning id`,
			h.Tenant, h.AggregateType, h.Aggregate, known(h.Until), h.Reason, h.By).Scan(&id)
	})
	return id, noStore(err)
}

// RetentionHolds are those that are in force.
func RetentionHolds(ctx context.Context, db Executor) ([]RetentionHold, error) {
	rows, err := db.Query(ctx, `select id, coalesce(tenant_id, ''), coalesce(aggregate_type, ''), coalesce(aggregate_id, ''), until, reason, held_by, held_at
		from walpost.hold where until is null or until > now() order by id`)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (h RetentionHold, err error) {
		var until *time.Time
		err = row.Scan(&h.ID, &h.Tenant, &h.AggregateType, &h.Aggregate, &until, &h.Reason, &h.By, &h.Since)
		if until != nil {
			h.Until = *until
		}
		return h, err
	})
	return list, noStore(err)
}

// RemoveRetentionHold ends one. It is false when there is none of that number.
func RemoveRetentionHold(ctx context.Context, db Executor, id int64) (removed bool, err error) {
	n, err := run(ctx, db, "delete from walpost.hold where id = $1", id)
	return n > 0, err
}

// Publisher is what a relay's checkpoint says of an outbox table.
type Publisher struct {
	Slot string
	// PublishedBefore is a transaction id: what older transactions wrote is published, or was
	// set aside. Empty: not known.
	PublishedBefore string
	Publication     string // as slot.Published.Mark has it
	Last            string // a transaction whose events of this table were published last; empty: not known
	Knows           bool   // it publishes the table
	Began           bool   // it has published events
	Snapshot        Snapshot
	InDoubt         string
	NoSlot          bool // it is another relay, whose slot does not exist
	// Gone says that it may be gone for good: no row is kept for it. What is deleted
	// without it is for NoteUnpublished.
	Gone bool
}

// No row is kept for a relay whose slot is gone, unless it has yet to make the slot behind a snapshot, or publishes to
// another Kafka and an operator has not dropped the slot, which leaves no publication: its rows may have to come
// from the table.
//
// Until a relay has found out whether an operator has advanced the slot, cleanup counts only what was published before: see addAdvanced.
var publishers = `
select c.slot, coalesce(case when age(c.xmin) <= age(known.before::xid) then known.before::text end, ''), c.publication,
       ` + stored.LastTransactionSQL("known.recent", "$3") + `,
       c.knows, c.lsn > '0/0', c.snapshot, c.in_doubt, c.no_slot,
       c.no_slot and c.snapshot <> 'begun' and (c.publication = '' or c.kafka_cluster is not distinct from (select kafka_cluster from walpost.checkpoint where slot = $1))
  from (select c.*, c.xmin, exists (select from ` + checkpointTables + ` t where t.oid::text = $2) as knows,
               c.slot <> $1 and not exists (select from pg_replication_slots s where s.slot_name = c.slot) as no_slot,
               ` + advancedOf + `::jsonb as doubt from walpost.checkpoint c) c,
       lateral (select c.published_before as before, c.recent where doubt is null
                union all select nullif(doubt ->> 'PublishedBefore', '')::xid8, r.recent from jsonb_to_record(doubt) r (recent text[]) where doubt is not null) known
 where c.slot = $1 or c.knows or c.snapshot = 'begun' and c.tables = '{}'
 order by c.slot <> $1, c.slot`

// openGapsOf also gives the gaps of which the relay did not know the tables.
var openGapsOf = `
select id, slot, coalesce(published_before::text, ''), ` + stored.LastTransactionSQL("recent", "$2") + `
  from walpost.gap g
 where closed_at is null and (tables = '{}' or exists (select from ` + gapTables + ` t where t.oid::text = $1 or t.name = $2))
 order by id`

// Publishers are the relays that publish a table, and the open gaps in what they have published
// of it, as of one moment. The relay of the given slot comes first, if there is one.
func Publishers(ctx context.Context, conn *pgx.Conn, slot, oid, table string) (list []Publisher, gaps []Gap, err error) {
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, publishers, slot, oid, table)
		if err != nil {
			return err
		}
		if list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Publisher]); err != nil {
			return err
		}
		if rows, err = tx.Query(ctx, openGapsOf, oid, table); err != nil {
			return err
		}
		gaps, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (g Gap, err error) {
			var last string
			err = row.Scan(&g.ID, &g.Slot, &g.PublishedBefore, &last)
			if last != "" {
				g.Recent = []string{last}
			}
			return g, err
		})
		return err
	})
	return list, gaps, noStore(err)
}

// Where the server has begun to count anew, deletes says that rows may be missing.
const noteUnpublished = `
with relay as (
  update walpost.checkpoint set deleted = coalesce(deleted, 0) - $2, deletes = true,
         written_by = case when written_by::xid = checkpoint.xmin then pg_current_xact_id() else written_by end
   where slot = $1)
update walpost.gap set deleted = coalesce(deleted, 0) - $2, deletes = true where slot = $1 and closed_at is null`

// NoteUnpublished says that a cleanup deletes so many rows that the relay of a slot is not known to have
// published. For that relay they count as deleted by another program, so that its gap stays open. It comes
// in the transaction that deletes them.
func NoteUnpublished(ctx context.Context, db Executor, slot string, rows int64) error {
	_, err := run(ctx, db, noteUnpublished, slot, rows)
	return err
}

const readers = `
select slot_name, coalesce(confirmed_flush_lsn, '0/0') from pg_replication_slots s
 where slot_type = 'logical' and database = current_database() and not temporary and slot_name <> $1 and wal_status is distinct from 'lost'
   and not exists (select from walpost.checkpoint c where c.slot = s.slot_name and c.tables <> '{}')`

// confirm takes a new pair when all readers have confirmed the last one, and begins anew where the pair is another server's: the
// table came from a dump, or by logical replication. The transaction that writes a row is no older than its next_before, and the end of the WAL
// is not before next_lsn.
const confirm = `
with readers as (select coalesce(min(at), 'FFFFFFFF/FFFFFFFF') as at from (` + readers + `) r (name, at))
insert into walpost.readers as r (slot, next_before, next_lsn)
select $1, pg_snapshot_xmin(pg_current_snapshot()), pg_current_wal_insert_lsn() from readers
on conflict (slot) do update set
  confirmed_before = case when ` + copiedPair + ` then null when r.next_lsn <= (select at from readers) then r.next_before else r.confirmed_before end,
  next_before = case when ` + copiedPair + ` or r.next_lsn <= (select at from readers) then excluded.next_before else r.next_before end,
  next_lsn = case when ` + copiedPair + ` or r.next_lsn <= (select at from readers) then excluded.next_lsn else r.next_lsn end
returning coalesce(confirmed_before::text, '')`

const copiedPair = `(age(r.xmin) > age(r.next_before::xid) or r.next_lsn > excluded.next_lsn)`

// ReadersConfirmed gives a transaction id: what older transactions wrote is confirmed by all
// slots of this database that are not a relay's, and not lost. Any of them may have the outbox tables. slow is
// the one that lags the most. Where only relays have slots, both are empty.
func ReadersConfirmed(ctx context.Context, conn *pgx.Conn, slot string) (before, slow string, err error) {
	err = conn.QueryRow(ctx, `select name from (`+readers+`) r (name, at) order by at, name limit 1`, slot).Scan(&slow)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", "", nil
	}
	if err == nil {
		err = conn.QueryRow(ctx, confirm, slot).Scan(&before)
	}
	return before, slow, noStore(err)
}

// WrittenTopics are those that the relays of a slot have written.
func WrittenTopics(ctx context.Context, db Executor, slot string) ([]string, error) {
	rows, err := db.Query(ctx, "select distinct topic from walpost.checkpoint_offset where slot = $1", slot)
	if err != nil {
		return nil, noStore(err)
	}
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return names, noStore(err)
}
