package checkpoint

import (
	"context"
	"encoding/json"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg/stored"
)

const createGap = `create table if not exists walpost.gap (
  id                bigint generated always as identity primary key,
  slot              text not null,
  from_lsn          pg_lsn not null,
  to_lsn            pg_lsn,
  reason            text not null,
  detail            text not null,
  tables            text[] not null default '{}',
  published_before  xid8,
  offsets           jsonb,
  recent            text[] not null default '{}',
  requested_at      timestamptz,
  problem           text not null default '',
  rows_read         bigint not null default 0,
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  noted_at          timestamptz not null default now(),
  closed_at         timestamptz,
  closed_by         text,
  closed_because    text
)`

// notFromDump says that the checkpoint did not come from a dump, as far as that is known.
const notFromDump = `(written_by is null or written_by::xid = checkpoint.xmin)`

// Fragments on the table entry t of a checkpoint.
const (
	// concernsGap is the condition that a new gap gets the table: it exists, or it was published when the relay last
	// checked. After a dump neither can be told from the OID.
	concernsGap = `(not ` + notFromDump + ` or exists (select from pg_class where pg_class.oid::bigint = ` + stored.EntryOIDSQL + `)
       or ` + stored.EntryInMarkSQL + `)`
	// entryOfGap is the entry that the gap gets.
	entryOfGap = `case when ` + notFromDump + ` then t else ` + stored.EntryAsDumpedSQL + ` end`
)

// givenTables has a row for each table entry that NoteGap is given.
var givenTables = stored.TablesSQL("@tables::text[]")

// noteGap updates a gap that is found again while it is open, and otherwise inserts it. A table that is not configured
// gets one gap only, even if that is closed: an operator may have said that the table is no outbox.
var noteGap = `
with known as (` + updateSameGap + ` returning id),
evidence as (` + deletionEvidence + `)
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, requested_at, published_before, recent, deleted, counted_in, deletes, parts, dropped, tables, offsets)
select @slot, @from::pg_lsn, nullif(@to::pg_lsn, '0/0'), @reason, @detail, case when @requested then now() end,
       ` + newGapPublishedBefore + `,
       coalesce(e.recent, '{}') || @flags::text[], e.deleted, coalesce(e.counted_in, ''), coalesce(e.deletes, false),
       case when @only then ` + partitionsOf("select t.oid from "+givenTables+" t") + ` else e.parts end, coalesce(e.dropped, false),
       ` + newGapTables + `,
       ` + newGapOffsets + `
  from (select) one left join evidence e on true
 where not @lengthened and not exists (select from known)
   and not exists (select from walpost.gap g, ` + gapTables + ` t, ` + givenTables + ` given
                    where g.slot = @slot and g.reason = @reason and g.reason = 'table_unknown' and t.name = given.name)`

// updateSameGap updates the open gap for which Gap.Same holds, and adds the given Replaced tables to it.
//
// The gap of a moved slot never shrinks, because a relay can finish its comparison after another has noted a later
// move. The gap of a slot that is gone loses any end that it had, and the next slot gives it a new one.
var updateSameGap = `
  update walpost.gap set
         to_lsn = case when reason = 'slot_moved' and to_lsn > @to::pg_lsn then to_lsn
                       when @to::pg_lsn <> '0/0' then @to::pg_lsn
                       when reason not in ('slot_missing', 'slot_lost') then to_lsn end,
         detail = @detail,
         problem = case when reason = 'another_kafka' and detail <> @detail then '' else problem end,
         tables = tables || array(select t.entry from ` + givenTables + ` t where t.replaced and t.entry <> all (tables))
   where slot = @slot and closed_at is null and from_lsn = @from::pg_lsn and reason = @reason
     and (reason <> 'publication_changed' or (published_before is null) = (@published_before = '') and
          (@lengthened or @only = ` + stored.OnlyFlagSQL("recent") + ` and (@published_before <> '' and not @only or tables @> @tables::text[])))`

// deletionEvidence selects what a new gap copies from the checkpoint to detect deleted rows. For a moved slot the values
// come from the column advanced, which has kept them as they were when the move was noticed. After a dump, only the
// names of partitions are valid.
const deletionEvidence = `
  select k.recent, k.deleted, k.counted_in, checkpoint.deletes, checkpoint.dropped,
         case when ` + notFromDump + ` or k.parts is null then k.parts
              else (select coalesce(jsonb_agg(p - 'OID' - 'File'), '[]') from jsonb_array_elements(k.parts) p) end as parts
    from walpost.checkpoint,
         lateral (select recent, deleted, counted_in, parts from jsonb_populate_record(checkpoint,
           case when @reason = '` + SlotMoved + `' and ` + notFromDump + ` then nullif(to_jsonb(checkpoint) -> 'advanced', 'null') end)) k
   where slot = @slot`

// newGapPublishedBefore is the older of the given transaction id and the checkpoint's. A backfill thus includes rows that
// the stream would bring too, so that an aggregate's older events are published before those of the gap.
const newGapPublishedBefore = `case when @published_before <> '' then least(nullif(@published_before, '')::xid8,
  (select published_before from walpost.checkpoint where slot = @slot and ` + notFromDump + ` and age(xmin) <= age(published_before::xid))) end`

// newGapTables are the given tables and, unless the gap is limited to those, the checkpoint's. If Kafka has lost records,
// every table counts that was ever an outbox.
const newGapTables = `@tables::text[] || array(
  select ` + entryOfGap + ` from walpost.checkpoint, unnest(checkpoint.tables) t
   where slot = @slot and not @only and t <> all (@tables::text[]) and (@reason in ('kafka_lost', 'another_kafka') or ` + concernsGap + `))`

// newGapOffsets are the given offsets, or else the checkpoint's. noteLost sets those of a kafka_lost gap.
const newGapOffsets = `coalesce(nullif(@offsets, '')::jsonb, (
  select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(older_offset, log_offset)))
    from walpost.checkpoint_offset where slot = @slot and @reason <> 'kafka_lost'))`

// noteLost says of a gap which partitions it is about, and has a successor read what they have since.
// A refill that is under way does not know of them, and so does not close the gap.
const noteLost = `
with lost as (select * from unnest($2::text[], $3::integer[], $4::bigint[]) as l (topic, partition, log_offset)),
named as (
  update walpost.gap set requested_at = null, problem = '', offsets = coalesce(offsets, '[]') || (select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', log_offset)) from lost)
   where slot = $1 and closed_at is null and reason = 'kafka_lost')
update walpost.checkpoint_offset o set log_offset = least(o.log_offset, l.log_offset), older_offset = least(o.older_offset, l.log_offset),
       newer_offset = least(o.newer_offset, l.log_offset), first_offset = least(o.first_offset, l.log_offset)
  from lost l where o.slot = $1 and o.topic = l.topic and o.partition = l.partition`

// NoteGap is the method of that name, on a connection of the caller.
func NoteGap(ctx context.Context, db Executor, slot string, g Gap) error {
	var known []byte // offsets that are older than those of now
	if g.ID == 0 && len(g.Offsets) > 0 {
		var err error
		if known, err = json.Marshal(offsetsOf(g.Offsets)); err != nil {
			return err
		}
	}
	flags := stored.GapFlags{Only: g.Only && g.Reason == PublicationChanged, NewTables: g.NewTables}
	_, err := run(ctx, db, noteGap, pgx.StrictNamedArgs{
		"slot": slot, "from": g.From.String(), "to": g.To.String(), "reason": g.Reason, "detail": logging.Mask(g.Detail),
		"published_before": g.PublishedBefore, "lengthened": g.Lengthened, "requested": g.NewTables, "flags": flags.Entries(),
		"tables": append([]string{}, g.Tables...), "only": g.Only || g.Reason == TableUnknown, "offsets": string(known),
	})
	if err != nil || len(g.Lost) == 0 {
		return err
	}
	var topics []string
	var partitions []int32
	var offsets []int64
	for p, offset := range g.Lost {
		topics, partitions, offsets = append(topics, p.Topic), append(partitions, p.Number), append(offsets, offset)
	}
	_, err = run(ctx, db, noteLost, slot, topics, partitions, offsets)
	return err
}

const closeGap = `
update walpost.gap set closed_at = now(), closed_by = session_user, closed_because = $3
 where slot = $1 and id = $2 and closed_at is null`

// CloseGap gives a gap up, or says that it is refilled. It is false when there is no
// open gap of that number.
func CloseGap(ctx context.Context, db Executor, slot string, id int64, because string) (closed bool, err error) {
	n, err := run(ctx, db, closeGap, slot, id, because)
	return n > 0, err
}

// newSlot gives gaps that were open-ended the position at which a new slot begins, and
// lets the relay begin there. The offsets in Kafka stay what they are. The publication of another
// database cluster says nothing of the one here, and after a dump its tables do not either: they
// have other OIDs.
const newSlot = `
with ended as (
  update walpost.gap set to_lsn = $2::pg_lsn where slot = $1 and closed_at is null and to_lsn is null and reason <> 'table_unknown')
update walpost.checkpoint set lsn = $2::pg_lsn, system_identifier = coalesce(nullif($3, ''), system_identifier),
       publication = case when $3 in ('', system_identifier) and ` + notFromDump + ` then publication else '' end,
       tables = case when ` + notFromDump + ` then tables else '{}' end, parts = case when ` + notFromDump + ` then parts end, ` + setWrittenBy + ` where slot = $1`

// NewSlot says that a new slot begins at lsn: what committed after that is not
// missing.
func NewSlot(ctx context.Context, db Executor, slot, systemID string, lsn pglogrepl.LSN) error {
	_, err := run(ctx, db, withoutPositions, slot, systemID)
	if err == nil {
		_, err = run(ctx, db, newSlot, slot, lsn.String(), systemID)
	}
	return err
}

// PublishedByOther notes that another tool has streamed from the slot up to lsn, and has
// published what it confirmed. The relay finds the events that the tool has published beyond
// lsn in Kafka, by their content.
func PublishedByOther(ctx context.Context, db Executor, slot string, lsn pglogrepl.LSN) error {
	_, err := run(ctx, db, `update walpost.checkpoint set lsn = $2::pg_lsn, producers = '{}', `+setWrittenBy+` where slot = $1 and lsn <= $2::pg_lsn`, slot, lsn.String())
	return err
}
