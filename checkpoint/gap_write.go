package checkpoint

import (
	"context"
	"encoding/json"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/logging"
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

// entryOfGap is how a gap keeps the table t of a checkpoint, and concernsGap says whether it does. See noteGap.
const (
	entryOfGap  = `case when ` + notFromDump + ` then t else '00 ' || regexp_replace(t, '^[0-9]+ ', '') end`
	concernsGap = `(not ` + notFromDump + ` or exists (select from pg_class where pg_class.oid::bigint = split_part(t, ' ', 1)::bigint)
       or nullif(publication, '')::jsonb -> 'Tables' @> jsonb_build_array(jsonb_build_object('OID', split_part(t, ' ', 1)::bigint)))`
)

// noteGap keeps one row for a gap that is found again and again: from the same
// position, for the same reason, as long as it is open. It has the outbox tables that
// exist, and those that were published when the relay last looked; for what Kafka has lost, all that there ever were. After a dump all tables have
// other OIDs: they are kept with the OID 00. A table that is not configured is noted once: an
// operator may have said that it is no outbox. A gap that is of its tables alone is not the same as
// one of other tables, or of all. See Gap.Same.
//
// A gap of a slot that is gone has no end, whatever end it had before: the next slot gives it one.
// That of a moved slot never shrinks: a relay can finish its comparison after another has noted a later move.
//
// What the checkpoint does not know as published belongs to the rows of a gap, also where the
// stream will bring it: older events of an aggregate are published before those of the gap.
var noteGap = `
with known as (
  update walpost.gap set to_lsn = case when reason = 'slot_moved' and to_lsn > $3::pg_lsn then to_lsn
                                       else coalesce(nullif($3::pg_lsn, '0/0'), case when reason not in ('slot_missing', 'slot_lost') then to_lsn end) end, detail = $5,
         problem = case when reason = 'another_kafka' and detail <> $5 then '' else problem end,
         tables = tables || array(select t from unnest($8::text[]) t where t like '0 %' and t <> all (tables))
   where slot = $1 and closed_at is null and from_lsn = $2::pg_lsn and reason = $4
     and (reason <> 'publication_changed' or (published_before is null) = ($6 = '') and
          ($7 or $10 = ('` + onlyEntry + `' = any (recent)) and ($6 <> '' and not $10 or tables @> $8::text[])))
  returning id),
evidence as (
  select e.recent, e.deleted, e.counted_in, deletes, dropped,
         case when ` + notFromDump + ` or e.parts is null then e.parts else (select coalesce(jsonb_agg(p - 'OID' - 'File'), '[]') from jsonb_array_elements(e.parts) p) end as parts
    from walpost.checkpoint, lateral (` + evidenceOf + `) e where slot = $1)
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, requested_at, published_before, recent, deleted, counted_in, deletes, parts, dropped, tables, offsets)
select $1, $2::pg_lsn, nullif($3::pg_lsn, '0/0'), $4, $5, case when $11 then now() end,
       case when $6 <> '' then least(nullif($6, '')::xid8, (select published_before from walpost.checkpoint where slot = $1 and ` + notFromDump + ` and age(xmin) <= age(published_before::xid))) end,
       coalesce(e.recent, '{}') || case when $10 and $4 = 'publication_changed' then '{` + onlyEntry + `}' else '{}' end::text[]
                                || case when $11 then '{` + newTablesEntry + `}' else '{}' end::text[], e.deleted,
       coalesce(e.counted_in, ''), coalesce(e.deletes, false),
       case when $10 then ` + partitionsOf("select split_part(t, ' ', 1)::oid from unnest($8::text[]) t") + ` else e.parts end,
       coalesce(e.dropped, false),
       $8::text[] || array(select ` + entryOfGap + ` from walpost.checkpoint, unnest(checkpoint.tables) t
              where slot = $1 and not $10 and t <> all ($8::text[]) and ($4 in ('kafka_lost', 'another_kafka') or ` + concernsGap + `)),
       coalesce(nullif($9, '')::jsonb, (select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(older_offset, log_offset))) from walpost.checkpoint_offset where slot = $1 and $4 <> 'kafka_lost'))
  from (select) one left join evidence e on true
 where not $7 and not exists (select from known)
   and not exists (select from walpost.gap, unnest(tables) t, unnest($8::text[]) given
                    where slot = $1 and reason = $4 and reason = 'table_unknown' and regexp_replace(t, '^[0-9]+ ', '') = regexp_replace(given, '^[0-9]+ ', ''))`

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
	_, err := run(ctx, db, noteGap, slot, g.From.String(), g.To.String(), g.Reason, logging.Mask(g.Detail), g.PublishedBefore, g.Lengthened, append([]string{}, g.Tables...), string(known), g.Only || g.Reason == TableUnknown, g.NewTables)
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
