package checkpoint

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// A copy of a database has our checkpoint, too. installation is empty in the database
// where the slot was made, and a random name in a copy that an operator has made an
// installation of its own. in_doubt is set when the relay cannot tell whether this database
// is the copy or the original, and says why. Then no relay starts.
//
// database_id is a random name, which all slots of a database have, and so do its copies. The
// system identifier does not tell copies: servers that were made from one disk image share it.
const addInstallation = `alter table walpost.checkpoint
  add column if not exists database_id text not null default '',
  add column if not exists installation text not null default '',
  add column if not exists in_doubt text not null default ''`

const databaseID = `coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12))`

const doubt = `update walpost.checkpoint set in_doubt = $2, ` + setWrittenBy + ` where slot = $1`

const original = `update walpost.checkpoint set in_doubt = '', ` + setWrittenBy + ` where in_doubt <> ''`

// sameDatabase gives a slot that no relay has used what is known of its database from the
// other slots: another name of the slot makes no original of a copy.
const sameDatabase = `
update walpost.checkpoint set installation = known.installation, in_doubt = known.in_doubt, ` + setWrittenBy + `
  from (select installation, in_doubt from walpost.checkpoint where slot <> $1 order by installation desc, in_doubt desc limit 1) known
 where slot = $1 and epoch = 0 and checkpoint.installation = '' and known.installation || known.in_doubt <> ''`

// ofOriginal is why a copy does not publish something. resolved_by stays NULL: no operator has decided on the event itself.
const ofOriginal = `it is of the database that this is a copy of`

// separate forgets what the other installation has published: that is not ours. It also
// publishes what it has in quarantine, to topics that are not ours. Without their
// positions these events do not keep the stream from bringing them to our topics. Nor are the rows from
// before the slot in these.
const separate = `
with forgotten as (delete from walpost.checkpoint_offset where slot = $1),
closed as (update walpost.gap set closed_at = now(), closed_by = session_user, closed_because = '` + ofOriginal + `'
            where slot = $1 and closed_at is null),
left_alone as (update walpost.quarantine set commit_lsn = '0/0', ordinal = id, retry_at = null,
                      state = case when ` + openStates + ` then 'discarded' else state end, resolved_at = coalesce(resolved_at, now()),
                      resolved_because = coalesce(resolved_because, '` + ofOriginal + `')
                where slot = $1)
insert into walpost.checkpoint as c (slot, system_identifier, timeline, lsn, kafka_cluster, installation)
values ($1, '', 0, '0/0', '', left(md5(gen_random_uuid()::text), 12))
on conflict (slot) do update set installation = excluded.installation, in_doubt = '', lsn = '0/0', producers = '{}',
  epoch = c.epoch + 1, saved_at = null, published_before = null, next_before = null, next_lsn = null, newer_before = null, compare_to = null, advanced = null, releasing = '{}', snapshot = 'none'`

// ofAnotherDatabase is an SQL condition on a checkpoint. $2 is this server's system identifier.
const ofAnotherDatabase = `($2 <> '' and system_identifier not in ('', $2) or not ` + notFromDump + `)`

// withoutPositions is for a checkpoint of another database, as after a dump: the positions in its WAL
// name other events here. Without one, an event in quarantine is known by its content, like a
// row that came from the table.
const withoutPositions = `
with another as (select slot from walpost.checkpoint where slot = $1 and ` + ofAnotherDatabase + `),
gaps as (
  update walpost.gap g set to_lsn = least(to_lsn, pg_current_wal_insert_lsn()) from another a where g.slot = a.slot and reason = 'publication_changed'),
` + forgetPositions

// forgetPositions ends a statement that has the slots in another.
const forgetPositions = `parts as (
  update walpost.quarantine_part p set commit_lsn = '0/0', ordinal = q.id from another a join walpost.quarantine q using (slot)
   where p.slot = q.slot and p.commit_lsn = q.commit_lsn and p.ordinal = q.ordinal and q.commit_lsn <> '0/0')
update walpost.quarantine q set commit_lsn = '0/0', ordinal = id from another a where q.slot = a.slot and commit_lsn <> '0/0'`

// Doubt keeps relays from starting, until Original or Separate is called.
func (s *Store) Doubt(ctx context.Context, why string) error {
	return s.do(ctx, "record that another relay was detected", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, doubt, s.slot, why)
		return err
	})
}

// MarkOriginal notes that this database is the original, and not a copy.
func MarkOriginal(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, original)
	return err
}

// MarkCopy notes that this database is a copy. Its relay becomes an installation of its own.
func MarkCopy(ctx context.Context, conn *pgx.Conn, slot string) error {
	_, err := conn.Exec(ctx, separate, slot)
	return err
}

// KafkaOnly is an event that was published and is not in the database any more: it was
// committed on a server that is gone, or after the moment to which the database was
// restored. It is kept until an operator closes it. Nothing is missing in Kafka.
type KafkaOnly struct {
	Topic     string
	Partition int32
	Offset    int64
	// Events is one; or how many more there are in the partition from Offset on, which are
	// not named.
	Events  int64
	EventID string
	Key     string // the aggregate's id
	Time    time.Time
	Version int64 // of the aggregate; 0: it has none
	// Uncertain says that the event was not compared with the table.
	Uncertain bool
	NotedAt   time.Time
}

const createKafkaOnly = `create table if not exists walpost.kafka_only (
  slot        text not null,
  topic       text not null,
  partition   integer not null,
  log_offset  bigint not null,
  events      bigint not null,
  event_id    text not null,
  key         text not null,
  record_time timestamptz not null,
  uncertain   boolean not null,
  noted_at    timestamptz not null default now(),
  closed_at   timestamptz,
  closed_by   text,
  closed_because text,
  version     bigint,
  primary key (slot, topic, partition, log_offset)
)`

const addLostVersion = `alter table walpost.kafka_only
  add column if not exists version bigint`

// compare_to is set as long as it is not known what only Kafka has: it is where the WAL
// ended when the server was first seen as it is.
const addCompareTo = `alter table walpost.checkpoint
  add column if not exists compare_to pg_lsn`

const compareTo = `
with mine as (update walpost.checkpoint set compare_to = $3::pg_lsn, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot)
select count(*) from mine`

const noteKafkaOnly = withMine + `
noted as (
  insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain, version)
  select mine.slot, g.* from mine, unnest($3::text[], $4::integer[], $5::bigint[], $6::bigint[], $7::text[], $8::text[], $9::timestamptz[], $10::boolean[], $11::bigint[]) as g
  on conflict (slot, topic, partition, log_offset) do nothing)
select count(*) from mine`

// CompareTo notes that Kafka may have events that the database lacks, which was first
// seen when its WAL ended at lsn; zero: what it has is noted.
func (s *Store) CompareTo(ctx context.Context, lsn pglogrepl.LSN) error {
	return s.do(ctx, "record that events may be in Kafka only", func(conn *pgx.Conn) error {
		var at *string
		if lsn > 0 {
			at = new(lsn.String())
		}
		return s.guarded(ctx, conn, compareTo, at)
	})
}

// NoteKafkaOnly makes it durable that events are in Kafka only. One that is known is not
// noted again.
func (s *Store) NoteKafkaOnly(ctx context.Context, list []KafkaOnly) error {
	return s.do(ctx, "record the events that exist only in Kafka", func(conn *pgx.Conn) error {
		return s.guarded(ctx, conn, noteKafkaOnly,
			column(list, func(e *KafkaOnly) string { return e.Topic }), column(list, func(e *KafkaOnly) int32 { return e.Partition }),
			column(list, func(e *KafkaOnly) int64 { return e.Offset }), column(list, func(e *KafkaOnly) int64 { return e.Events }),
			column(list, func(e *KafkaOnly) string { return e.EventID }), column(list, func(e *KafkaOnly) string { return e.Key }),
			column(list, func(e *KafkaOnly) time.Time { return e.Time }), column(list, func(e *KafkaOnly) bool { return e.Uncertain }),
			column(list, func(e *KafkaOnly) int64 { return e.Version }))
	})
}

// KafkaOnlySummary is what status shows.
type KafkaOnlySummary struct {
	Events    int64
	Uncertain int64 // events that were not compared with the table
}

// String says it in one sentence; empty: there is nothing to say.
func (k KafkaOnlySummary) String() string {
	switch {
	case k.Events == 0:
		return ""
	case k.Uncertain == k.Events:
		return fmt.Sprintf("%d events in Kafka may not be in this database any more, after a failover or a restore", k.Events)
	}
	return fmt.Sprintf("%d events are in Kafka and not in this database any more, after a failover or a restore", k.Events)
}

// KafkaOnly counts the events that are not closed.
func (s *Store) KafkaOnly(ctx context.Context) (sum KafkaOnlySummary, err error) {
	err = s.do(ctx, "count the events that exist only in Kafka", func(conn *pgx.Conn) error {
		sum, err = SumKafkaOnly(ctx, conn, s.slot)
		return err
	})
	return sum, err
}

// KafkaOnlyHint is what to do about them.
//
// Deprecated: walpost does not print this text.
const KafkaOnlyHint = `"walpost kafka-only" names them; when they are dealt with: "walpost kafka-only --close REASON"`

// SumKafkaOnly counts the events that are not closed.
func SumKafkaOnly(ctx context.Context, db Executor, slot string) (sum KafkaOnlySummary, err error) {
	rows, err := db.Query(ctx, `select coalesce(sum(events), 0)::bigint, coalesce(sum(events) filter (where uncertain), 0)::bigint
		from walpost.kafka_only where slot = $1 and closed_at is null`, slot)
	if err != nil {
		return sum, noStore(err)
	}
	sum, err = pgx.CollectExactlyOneRow(rows, pgx.RowToStructByPos[KafkaOnlySummary])
	return sum, noStore(err)
}

// ListKafkaOnly gives the events that are not closed.
func ListKafkaOnly(ctx context.Context, db Executor, slot string) ([]KafkaOnly, error) {
	rows, err := db.Query(ctx, `select topic, partition, log_offset, events, event_id, key, record_time, coalesce((to_jsonb(k) ->> 'version')::bigint, 0), uncertain, noted_at
		from walpost.kafka_only k where slot = $1 and closed_at is null order by topic, partition, log_offset`, slot)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[KafkaOnly])
	return list, noStore(err)
}

// CloseKafkaOnly notes that an operator has dealt with the events.
func CloseKafkaOnly(ctx context.Context, db Executor, slot, because string) error {
	_, err := run(ctx, db, `update walpost.kafka_only set closed_at = now(), closed_by = session_user, closed_because = $2
		where slot = $1 and closed_at is null`, slot, because)
	return err
}

// ComparedKafkaOnly takes out what is in the table after all, and makes the rest certain.
func ComparedKafkaOnly(ctx context.Context, db Executor, slot string, there []string) error {
	_, err := run(ctx, db, `with there as (
		  delete from walpost.kafka_only where slot = $1 and closed_at is null and uncertain and events = 1 and event_id = any ($2))
		update walpost.kafka_only set uncertain = false
		 where slot = $1 and closed_at is null and uncertain and events = 1 and event_id <> all ($2)`, slot, there)
	return err
}

// LastLostID is the highest id of a number's form among the events that only Kafka has, whether
// an operator has dealt with them or not; zero: there is none. Those that are not named count as if
// theirs came after it.
func LastLostID(ctx context.Context, db Executor, slot string) (id int64, err error) {
	rows, err := db.Query(ctx, `select coalesce(max(event_id::bigint) filter (where event_id ~ '^[0-9]{1,18}$') + coalesce(sum(events) filter (where event_id = ''), 0)::bigint, 0)
		from walpost.kafka_only where slot = $1`, slot)
	if err == nil {
		id, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	}
	return id, noStore(err)
}
