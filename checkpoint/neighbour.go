package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg/stored"
)

// checkpointTables has a row for each table entry of the checkpoint c.
var checkpointTables = stored.TablesSQL("c.tables")

// otherSlots finds the slots that have published the tables last, oldest position first. A slot that
// exists is preferred to one that is gone. A slot that is in use is not taken: its relay goes on. But that of another
// database, of which this one is a copy, publishes nothing from here.
var otherSlots = `
with checkpoints as materialized (
  select slot, lsn, system_identifier, array(select t.oid::bigint from ` + checkpointTables + ` t) as oids, array(select t.name from ` + checkpointTables + ` t) as names
    from walpost.checkpoint c)
select array_agg(slot order by lsn, slot) from (select distinct slot, lsn from (
  select distinct on (ours.name) c.slot, c.lsn, not coalesce(s.active, false) as idle
    from unnest($2::bigint[], $3::text[]) as ours (oid, name)
    join checkpoints c on ours.oid = any (c.oids) or ours.name = any (c.names)
    left join (select slot_name, active and database = current_database() as active from pg_replication_slots) s on s.slot_name = c.slot
   where c.slot <> $1 and c.lsn > '0/0' and $4 in ('', c.system_identifier)
   order by ours.name, case when s.active then 1 when s.active is null then 2 else 0 end, c.lsn desc) latest
 where idle) others`

// copyCheckpoint copies the checkpoint and the gaps of a slot, as if the new slot had the name of
// the old one. The list of producers stays empty, so that the events of any producer count.
// If the old slot belongs to another database, this one is a copy, and its tables have other OIDs.
const copyCheckpoint = `
with header as (
  insert into walpost.checkpoint
  select n.* from walpost.checkpoint c, jsonb_populate_record(c, jsonb_build_object(
           'slot', $1::text, 'owner', '', 'epoch', 0, 'producers', array[]::text[], 'ahead', null, 'in_doubt', '',
           'written_by', case when c.written_by::xid = c.xmin then pg_current_xact_id() else c.written_by end) ||
           case when exists (select from pg_replication_slots where slot_name = $2 and database <> current_database())
                then '{"tables": [], "publication": "", "parts": null}'::jsonb else '{}' end) n
   where c.slot = $2
  on conflict (slot) do nothing returning slot),
missing as (
  insert into walpost.gap overriding system value
  select n.* from header, walpost.gap g, jsonb_populate_record(g, jsonb_build_object(
           'slot', header.slot, 'id', nextval(pg_get_serial_sequence('walpost.gap', 'id')))) n
   where g.slot = $2 and (g.closed_at is null or g.reason = 'table_unknown'))
insert into walpost.checkpoint_offset
select n.* from header, walpost.checkpoint_offset o, jsonb_populate_record(o, jsonb_build_object('slot', header.slot)) n
 where o.slot = $2`

// takeQuarantine moves what slots that are gone have in quarantine: no relay would publish it any more. What is
// dealt with comes along, because the tables may have its rows still. A slot that exists keeps its own: its relay
// may only be stopped.
const takeQuarantine = `
with others as (
  select name from unnest($2::text[]) o (name) where name <> all (coalesce($3::text[], '{}'))),
parts as (
  update walpost.quarantine_part p set slot = $1 from others where p.slot = others.name and p.ordinal > 0
     and not exists (select from walpost.quarantine_part o where o.slot = $1 and o.commit_lsn = p.commit_lsn and o.ordinal = p.ordinal))
update walpost.quarantine q set slot = $1 from others where q.slot = others.name
   and not exists (select from walpost.quarantine o where o.slot = $1 and o.commit_lsn = q.commit_lsn and o.ordinal = q.ordinal and o.digest = q.digest)`

// withoutCursor comes before takeQuarantine: the positions of a cursor are none of the WAL, nor of another cursor. With them, events could
// go behind newer ones, or new rows could have the positions of these events, and count as handled.
var withoutCursor = `
with another as (select name as slot from unnest($1::text[]) o (name)
                  where (` + stored.IsCursorSQL("name") + ` or ` + stored.IsCursorSQL("$3::text") + `) and name <> all (coalesce($2::text[], '{}'))),
` + forgetPositions

// hasGivenTables is a condition: the checkpoint c has one of the tables that are given by their OIDs, $2, and names, $3.
var hasGivenTables = `exists (select from ` + checkpointTables + ` t where t.oid::bigint = any ($2::bigint[]) or t.name = any ($3::text[]))`

// neighbours are the other slots that publish the tables to the same Kafka cluster. dropped says that an operator
// has dropped one with "walpost slot drop": that leaves no publication. A slot that is gone otherwise may be made
// again, as after a failover. A cursor is a row, which only an operator deletes.
var neighbours = `
select c.slot, coalesce(c.publication, '') = '' or ` + stored.IsCursorSQL("c.slot") + ` as dropped,
       (select count(*) from walpost.quarantine q where q.slot = c.slot and q.` + openStates + `) as events` + fromNeighbours + `
 order by c.lsn desc, c.slot`

var fromNeighbours = `
  from walpost.checkpoint c` + areNeighbours

var areNeighbours = `
 where ` + ofOtherRelay + ` and ` + hasGivenTables + `
   and coalesce((select kafka_cluster from walpost.checkpoint where slot = $1), '') in ('', c.kafka_cluster)`

// Neighbour is another slot that publishes the same tables.
type Neighbour struct {
	Slot    string
	Dropped bool  // by an operator, if it does not exist
	Events  int64 // in quarantine: only a relay of that slot publishes them
}

// Polls says that it is no slot, but the cursor of a relay that polls.
func (n *Neighbour) Polls() bool { return IsCursor(n.Slot) }

// IsCursor says that a name is that of a cursor. It has a dot, which PostgreSQL allows in the name of no slot.
func IsCursor(name string) bool { return stored.Source(name).IsCursor() }

// RelayFlags name the relay of a slot, or of a cursor, on the command line.
func RelayFlags(slot string) string {
	name := stored.Source(slot).Slot()
	if _, _, of := ShareOf(slot); of > 1 {
		return "--source poll --slot " + shell.Quote(name) + " --shares " + strconv.Itoa(of)
	}
	if IsCursor(slot) {
		return "--source poll --slot " + shell.Quote(name)
	}
	return "--slot " + shell.Quote(name)
}

// Neighbours gives them, the furthest first. The tables are given by their OIDs and names.
func Neighbours(ctx context.Context, db Executor, slot string, oids []uint32, names []string) ([]Neighbour, error) {
	rows, err := db.Query(ctx, neighbours, slot, oids, names)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Neighbour])
	return list, noStore(err)
}

// slotsOfTable are neighbours. Where a relay finds a table new in its configuration, it notes a gap up to there. The slot of a relay that reads a
// standby is not on this server: such a relay is known by a checkpoint of the last hour. One that polls has a cursor, $4, whose positions are
// none of the WAL. Of neither is it known since when it reads the table.
var slotsOfTable = `
select c.slot,
       c.slot = any (coalesce($4::text[], '{}')) or (here or c.saved_at > now() - interval '1 hour')
       and ` + stored.MarkHasTableSQL("c.publication", "($2::bigint[])[1]") + ` as reads,
       coalesce((select max(coalesce(to_lsn, 'FFFFFFFF/FFFFFFFF')) from walpost.gap g, ` + gapTables + ` t
                  where here and g.slot = c.slot and g.reason = 'publication_changed' and not t.dumped and t.oid::bigint = ($2::bigint[])[1]), 'FFFFFFFF/FFFFFFFF')::text,
       array(select distinct topic from walpost.checkpoint_offset o where o.slot = c.slot) as topics
  from (select *, exists (select from pg_replication_slots s where s.slot_name = slot and s.database = current_database() and s.wal_status is distinct from 'lost') as here
          from walpost.checkpoint) c` + areNeighbours + `
 order by reads desc, c.lsn desc, c.slot`

// OtherSlot is another slot, or a cursor, whose relay publishes a table, or did.
type OtherSlot struct {
	Slot   string
	Reads  bool          // its relay has the table in its configuration, and is not known to be gone
	Since  pglogrepl.LSN // it reads all that was committed from there on; the highest position: not known
	Topics []string      // all that its relays have written to
}

// OtherSlots gives them for a table, which is written as in Checkpoint.Tables. Those that read it come first.
func (s *Store) OtherSlots(ctx context.Context, table string) (list []OtherSlot, err error) {
	t, err := stored.ParseTable(table)
	if err != nil {
		return nil, err
	}
	err = s.do(ctx, "check for other slots of "+t.Name, func(conn *pgx.Conn) error {
		cursors, err := Cursors(ctx, conn)
		if err != nil {
			return err
		}
		rows, err := conn.Query(ctx, slotsOfTable, s.slot, []uint32{t.OID}, []string{t.Name}, cursors)
		if err != nil {
			return err
		}
		list, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (o OtherSlot, err error) {
			var since string
			if err = row.Scan(&o.Slot, &o.Reads, &since, &o.Topics); err == nil {
				o.Since, err = pglogrepl.ParseLSN(since)
			}
			return o, err
		})
		return err
	})
	return list, err
}

// sharesTables is a condition: the checkpoints c and ours have a table in common.
var sharesTables = `exists (select from ` + checkpointTables + ` t join ` + stored.TablesSQL("ours.tables") + ` o on t.oid = o.oid)`

// elsewhere finds relays that publish the tables of a slot to another Kafka cluster.
var elsewhere = `
select coalesce(min(c.slot), '') from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = $1
 where c.slot <> $1 and c.kafka_cluster not in ('', ours.kafka_cluster) and ` + sharesTables

// Elsewhere names one of them; empty: there is none. Where a slot is noted as dropped, their cleanup keeps no rows for
// it, and no other relay has published these to its Kafka cluster.
func Elsewhere(ctx context.Context, db Executor, slot string) (other string, err error) {
	rows, err := db.Query(ctx, elsewhere, slot)
	if err == nil {
		other, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[string])
	}
	return other, noStore(err)
}

// TakeQuarantine gives a slot, or a cursor, what others have in quarantine that are not among those that exist.
func TakeQuarantine(ctx context.Context, db Executor, slot string, others, existing []string) error {
	_, err := run(ctx, db, withoutCursor, others, existing, slot)
	if err == nil {
		_, err = run(ctx, db, takeQuarantine, slot, others, existing)
	}
	return err
}

// CopyCheckpoint gives a new slot the checkpoint of the one that has published the tables before
// it, and what that has in quarantine if it is not among the slots and cursors that exist. The tables are given by their
// OIDs and names. other is empty when there is none.
func CopyCheckpoint(ctx context.Context, conn *pgx.Conn, slot, systemID string, oids []uint32, names, existing []string) (other string, err error) {
	var others []string
	err = conn.QueryRow(ctx, otherSlots, slot, oids, names, systemID).Scan(&others)
	if err == nil && len(others) == 0 {
		return "", nil
	}
	if err == nil {
		err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, copyCheckpoint, slot, others[0])
			if err == nil {
				err = TakeQuarantine(ctx, tx, slot, others, existing)
			}
			return err
		})
	}
	if err != nil {
		return "", fmt.Errorf("take over another slot's checkpoint: %w", noStore(err))
	}
	return others[0], nil
}

// TakeBack gives a slot that is made again what its successor has in quarantine, if that is gone. from is where
// its own relay had ended.
func TakeBack(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN, existing []string) error {
	next, err := SuccessorOf(ctx, conn, slot, from)
	if err == nil && next.Slot != "" {
		err = TakeQuarantine(ctx, conn, slot, []string{next.Slot}, existing)
	}
	if err != nil {
		return fmt.Errorf("take back the quarantined events of slot %q: %w", next.Slot, err)
	}
	return nil
}

// othersSince looks for relays that have published the tables to the same Kafka cluster after the last one of this slot. What
// they wrote is found by its content, also in partitions that this slot has never written to.
var othersSince = `
with since as (
  select c.slot from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = $1
   where c.slot <> $1 and c.saved_at > ours.saved_at and c.lsn > '0/0' and c.kafka_cluster = ours.kafka_cluster and ` + hasGivenTables + `),
anybody as (
  update walpost.checkpoint set producers = '{}', ` + setWrittenBy + ` where slot = $1 and exists (select from since))
insert into walpost.checkpoint_offset (slot, topic, partition, log_offset, older_offset, newer_offset, first_offset)
select $1, topic, partition, first, first, first, first
  from (select topic, partition, min(coalesce(first_offset, older_offset, log_offset)) as first
          from walpost.checkpoint_offset join since using (slot) group by topic, partition) theirs
on conflict do nothing`

// OthersSince prepares the checkpoint of a slot that is made again: other relays may have published its tables meanwhile, from
// another slot or by polling. The tables are given by their OIDs and names.
func OthersSince(ctx context.Context, db Executor, slot string, oids []uint32, names []string) error {
	_, err := run(ctx, db, othersSince, slot, oids, names)
	return err
}

// successor finds the slot that went on where another one had ended. Init has noted a gap then,
// and the relay has filled it. Nothing else may be missing from there on, not even what was given up.
var successor = `
select c.slot, c.lsn::text, c.tables from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = $1
 where c.slot <> $1 and c.in_doubt = '' and c.system_identifier = ours.system_identifier and c.installation = ours.installation
   and c.kafka_cluster = ours.kafka_cluster and c.kafka_cluster <> '' and ` + sharesTables + `
   and exists (select from walpost.gap g where g.slot = c.slot and g.reason = 'slot_missing' and g.from_lsn <= $2::pg_lsn and ` + filled + `)
   and not exists (select from walpost.gap g where g.slot = c.slot and (g.to_lsn is null or g.to_lsn > $2::pg_lsn) and not ` + filled + `)
 order by c.lsn desc limit 1`

// Successor is a slot from which everything is published that another one has not sent.
type Successor struct {
	Slot   string // empty: there is none
	LSN    pglogrepl.LSN
	Tables []string // as in a Checkpoint
}

// SuccessorOf looks for the slot that has published the tables of a slot from a position on.
func SuccessorOf(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN) (s Successor, err error) {
	var lsn string
	err = conn.QueryRow(ctx, successor, slot, from.String()).Scan(&s.Slot, &lsn, &s.Tables)
	if errors.Is(err, pgx.ErrNoRows) || errors.Is(noStore(err), ErrNoStore) {
		return Successor{}, nil
	}
	if err == nil {
		s.LSN, err = pglogrepl.ParseLSN(lsn)
	}
	return s, err
}
