package checkpoint

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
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

// Group is what keeps its order: the events of a key, or all of a topic.
type Group struct {
	Topic string
	Key   []byte
	All   bool
}

// Position of an event in the stream.
type Position struct {
	Commit  pglogrepl.LSN
	Ordinal uint32
}

// Compare gives the order of two positions.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Commit, q.Commit), cmp.Compare(p.Ordinal, q.Ordinal))
}

// InQuarantine is what an instance has to know before it reads the stream.
type InQuarantine struct {
	Groups []Group // a topic or a key of more than 64 bytes is its SHA-256, because there may be very many
	// Known are the positions from the slot's on: these events are dealt with.
	Known map[Position]struct{}
	// Committed has the commit times of the events at these positions; a zero time is not known. A restored
	// database can keep events of the WAL that it has lost, and write other events at the same positions.
	Committed map[Position][]time.Time
	// Decided are the digests of events that an operator has discarded or replaced: the
	// table has them as they were. Each has the ID for Changed, or 0: it is not to be published.
	Decided map[[16]byte]int64
	// FromTable are those of these digests that have no position: a refill has set the events aside, and the stream may still bring them.
	FromTable map[[16]byte]bool
	// Discarded are the IDs, for PayloadSum, of the discarded ones that were records. The configuration may
	// give them other topics, keys or headers since.
	Discarded map[EventName]int64
	// Named are the IDs, for Changed, of the other decided ones, by NameOf their table and event id. With another
	// configuration their rows have other digests.
	Named map[KeyName]int64
	// Open are the others that are to be published still, oldest first. A database that was
	// restored may not know that they were.
	Open []Unpublished
	// Releasing are those that an instance was publishing when it ended.
	Releasing []Quarantined
}

// HasKeysIn gives a function that says whether keys of a topic are held.
func (q *InQuarantine) HasKeysIn() func(topic string) bool {
	topics := make(map[string]bool)
	for _, g := range q.Groups {
		topics[g.Topic] = topics[g.Topic] || !g.All
	}
	return func(topic string) bool { return topics[shortTopic(topic)] }
}

// shortTopic is a topic's name as InQuarantine.Groups have it.
func shortTopic(topic string) string {
	if len(topic) <= 64 {
		return topic
	}
	sum := sha256.Sum256([]byte(topic))
	return string(sum[:])
}

// Unpublished is as much of an event as it takes to find it in Kafka.
type Unpublished struct {
	ID     int64
	Digest [16]byte
	Key    KeyName
	// Remade says that it may have been published as another record than that of the digest: a row made none at
	// first, or an operator has changed the event. Waiting gives it as it is now.
	Remade bool
	// NoTable says that it is a logical message, or another record beside the events of a table.
	NoTable bool
	// At is where it came from in the stream. Zero: it came from a table.
	At Position
}

// Unpublished gives that much of an event.
func (q *Quarantined) Unpublished() Unpublished {
	return Unpublished{ID: q.ID, Digest: q.Digest, Key: orderedBy(q.Topic, q.Partition, q.Key), NoTable: q.Table == "" && !q.Row, At: Position{q.Commit, q.Ordinal}}
}

// orderedBy names the key whose order an event has to keep. A partition below -1 marks a record without key and order,
// which gets the name of the events without a topic.
func orderedBy(topic string, partition int32, key []byte) KeyName {
	if partition < -1 {
		return NameOf("", nil)
	}
	return NameOf(topic, key)
}

// KeyName tells the keys of all topics apart, and takes little memory.
type KeyName [16]byte

// NameOf names a key of a topic.
func NameOf(topic string, key []byte) KeyName {
	sum := sha256.Sum256(append([]byte(topic+"\x00"), key...))
	return KeyName(sum[:16])
}

const shortGroupsSQL = `select distinct topic, case when state = 'topic' then null when length(key) > 64 then sha256(key) else key end, state = 'topic'
  from walpost.quarantine where slot = $1 and topic <> '' and ` + openStates + ` order by 1`

const groupsSQL = `select distinct topic, case when state <> 'topic' then key end, state = 'topic' from walpost.quarantine where slot = $1 and topic <> '' and ` + openStates

const knownSQL = `select commit_lsn::text, ordinal, coalesce(committed_at, '0001-01-01 00:00Z') from walpost.quarantine where slot = $1 and commit_lsn >= $2::pg_lsn and commit_lsn <> '0/0'`

// openSQL knows a row that makes a record by now, and was refused as that, by its attempts alone.
const openSQL = `select id, digest, topic, partition, key, is_row or resolved_by is not null or attempts > 1,
       ` + ofNoTable + `, pg_lsn_send(commit_lsn), ordinal from walpost.quarantine
 where slot = $1 and (event_id <> '' or is_row) and not ` + releasing + ` and ` + openStates + ` order by id`

// InQuarantine reads it, as of the slot's position from.
func (s *Store) InQuarantine(ctx context.Context, from pglogrepl.LSN) (q *InQuarantine, err error) {
	err = s.do(ctx, "read the quarantine", func(conn *pgx.Conn) error {
		q = &InQuarantine{Known: make(map[Position]struct{}), Committed: make(map[Position][]time.Time)}
		var b pg.Batch
		var topic string
		var key []byte
		var all bool
		b.Add(shortGroupsSQL, []any{s.slot}, []any{&topic, &key, &all}, func() error {
			topic = shortTopic(topic)
			if n := len(q.Groups); n > 0 && q.Groups[n-1].Topic == topic {
				topic = q.Groups[n-1].Topic // one text for all of them
			}
			q.Groups = append(q.Groups, Group{topic, key, all})
			return nil
		})
		var lsn string
		var ordinal int64
		var committed time.Time
		b.Add(knownSQL, []any{s.slot, from.String()}, []any{&lsn, &ordinal, &committed}, func() error {
			commit, err := pglogrepl.ParseLSN(lsn)
			at := Position{commit, uint32(ordinal)}
			q.Known[at], q.Committed[at] = struct{}{}, append(q.Committed[at], committed)
			return err
		})
		q.addDecisionQueries(&b, s.slot)
		var open Unpublished
		var partition int32
		var commit []byte // to parse the text of very many would delay a start
		b.Add(openSQL, []any{s.slot}, []any{&open.ID, &open.Digest, &topic, &partition, &key, &open.Remade, &open.NoTable, &commit, &ordinal}, func() error {
			open.Key, open.At = orderedBy(topic, partition, key), Position{pglogrepl.LSN(binary.BigEndian.Uint64(commit)), uint32(ordinal)}
			q.Open = append(q.Open, open)
			return nil
		})
		var ids []int64
		b.Add(`select (select releasing from walpost.checkpoint where slot = $1)`, []any{s.slot}, []any{&ids}, nil)
		b.Add(`select `+quarantinedColumns+` from walpost.quarantine limit 0`, nil, nil, nil) // fails if a column is missing
		err := b.Run(ctx, conn)
		if err != nil {
			return err
		}
		if len(ids) > 0 {
			if q.Releasing, err = s.readReleasing(ctx, conn, ids); err != nil {
				return err
			}
		}
		return s.forgetParts(ctx, conn)
	})
	return q, err
}

// Waiting gives an event that is to be published still, by its ID; nil: it is not there any more.
func (s *Store) Waiting(ctx context.Context, id int64) (was *Quarantined, err error) {
	err = s.do(ctx, "read an event in quarantine", func(conn *pgx.Conn) error {
		list, err := s.quarantined(ctx, conn, `id = $2 and `+openStates, id)
		if err == nil {
			err = s.references.fill(ctx, conn, list)
		}
		if err == nil {
			was, err = first(list, s.copyRefused(ctx, conn, list)) // the caller may find it in Kafka
		}
		return err
	})
	return was, err
}

// PayloadSum gives the SHA-256 of an event's payload, by its ID; nil: that is not kept any more.
func (s *Store) PayloadSum(ctx context.Context, id int64) (sum []byte, err error) {
	err = s.do(ctx, "read the events discarded from quarantine", func(conn *pgx.Conn) error {
		sum, err = DecisionReader{conn, s.slot}.PayloadSum(ctx, id)
		return err
	})
	return sum, err
}

const quarantinedColumns = `id, coalesce(number, id), state, commit_lsn::text, ordinal, reason, detail, event_id, source_table, topic, partition, key, value, is_row, headers,
       record_time, coalesce(committed_at, '0001-01-01'), noted_at, attempts, case when retry_at is null then '0001-01-01' else greatest(retry_at, noted_at) end,
       ` + valueBytes + `, value_sha256, digest`

// listedColumns leave out the values, each of which can have many megabytes. To tell their length, the server does not read them.
var listedColumns = strings.Replace(quarantinedColumns, " value,", " null::bytea,", 1)

func (s *Store) quarantined(ctx context.Context, conn *pgx.Conn, where string, args ...any) ([]Quarantined, error) {
	return readQuarantined(ctx, conn, `select `+quarantinedColumns+` from walpost.quarantine where slot = $1 and `+where+` order by id`, append([]any{s.slot}, args...)...)
}

func readQuarantined(ctx context.Context, db Executor, sql string, args ...any) ([]Quarantined, error) {
	rows, err := db.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (q Quarantined, err error) {
		var lsn string
		var ordinal int64
		var headers []byte
		if err = row.Scan(&q.ID, &q.Number, &q.State, &lsn, &ordinal, &q.Reason, &q.Detail, &q.EventID, &q.Table, &q.Topic, &q.Partition, &q.Key, &q.Value, &q.Row, &headers,
			&q.Time, &q.Committed, &q.Since, &q.Attempts, &q.RetryAt, &q.Bytes, &q.Reference, &q.Digest); err != nil {
			return q, err
		}
		q.Ordinal = uint32(ordinal)
		if q.Headers, err = decodeHeaders(headers); err != nil {
			return q, err
		}
		q.Commit, err = pglogrepl.ParseLSN(lsn)
		return q, err
	})
}

// releasing says of an event that the relay is publishing it. The ids are in one place, and not
// in the rows of the events: to mark these would write each payload once more.
const releasing = `id in (select unnest(c.releasing) from walpost.checkpoint c where c.slot = $1)`

// without3 are those that are still being published when the given ones are not any more.
const without3 = `array(select unnest(releasing) except select unnest($3::bigint[]))`

const addReleasing = `alter table walpost.checkpoint
  add column if not exists releasing bigint[] not null default '{}'`

// lockName is of the lock that an operator has who changes events. The relay does not wait for it.
const (
	lockName = `walpost quarantine `
	lockOf   = `hashtextextended('` + lockName + `' || $1, 0)`
)

// noOperator is true unless an operator has the lock. Any role that may connect to the database can take a lock of
// that name. One that may not change the events does not count: else he could keep all of them in quarantine.
const noOperator = `(pg_try_advisory_xact_lock(` + lockOf + `) or not exists (
      select from pg_locks l left join pg_stat_activity a on a.pid = l.pid
       where ` + pg.AdvisoryLock + ` = ` + lockOf + ` and l.pid is not null and has_table_privilege(a.usesysid, 'walpost.quarantine', 'update') is not false))`

// sameKey needs a key as its parameter.
const sameKey = `coalesce(sha256(key), '') = coalesce(sha256($3::bytea), '')`

// atOnce is the time for what an operator wants released: it is before all others.
const atOnce = `'epoch'`

const dueSQL = `
select topic, case when state <> 'topic' then key end, state = 'topic' from walpost.quarantine
 where slot = $1 and retry_at <= now() and ` + openStates + ` group by 1, 2, 3 order by min(retry_at) limit 1000`

// grown is one second at the first try of an event that cannot be sent, and twelve at last: very many
// of them would take all the time of the others.
const grown = `least(2 ^ (least(attempts, 9) - 1), 12) * interval '1 second'`

// Due are the groups that an operator wants released, and those whose time has come, oldest first.
func (s *Store) Due(ctx context.Context) (groups []Group, err error) {
	err = s.do(ctx, "find quarantined events that are due for a retry", func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, dueSQL, s.slot)
		if err == nil {
			groups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Group])
		}
		return err
	})
	return groups, err
}

// behindSQL keeps the order of a key where its topic takes records again, and the key
// has one that is refused. It looks at the oldest events of the topic.
//
// It has no join. The server's statistics of this table are often far off, and it then read the table once for each event.
const behindSQL = `
with oldest as materialized (select id, key from walpost.quarantine where slot = $1 and topic = $3 and state = 'topic' order by id limit $4),
judged as (
  select id, waits, bool_or(not waits) over (partition by coalesce(sha256(key), '') order by id) as behind from (
    select id, key, true as waits from oldest
    union all
    select id, key, false from walpost.quarantine where slot = $1 and topic = $3 and ` + keyedStates + ` and id < (select max(id) from oldest)) together)
update walpost.quarantine set state = 'behind', retry_at = null
 where id = any (array(select id from judged where waits and behind)) and state = 'topic'
   and exists (select from walpost.checkpoint c where c.slot = $1 and c.epoch = $2)`

const heldKeysSQL = `select distinct topic, case when length(key) > 64 then sha256(key) else key end, false from walpost.quarantine where slot = $1 and topic = $2 and ` + keyedStates

// HeldKeys are the keys of a topic that have events in quarantine which do not wait for the topic, as in InQuarantine. An
// operator makes such a key where he replaces an event that waited for it.
func (s *Store) HeldKeys(ctx context.Context, topic string) (keys []Group, err error) {
	err = s.do(ctx, "read the blocked keys from the quarantine", func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, heldKeysSQL, s.slot, topic)
		if err == nil {
			keys, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Group])
		}
		return err
	})
	return keys, err
}

// bytesOf is what an event q takes in memory. A header takes some 128 bytes beside its text, here and in its record.
const bytesOf = valueBytes + `::bigint + coalesce(length(key), 0) + length(headers::text) + 128 * jsonb_array_length(headers)
  + case when is_row then ` + partsLength + ` else 0 end`

// Both give the oldest events of a topic or of some keys, and one more than are wanted. Events without a topic
// have no order among each other: those are released whose time has come. Those of a key come
// after what waits for their topic, and is older.
const (
	oldestOfTopic = `select id from walpost.quarantine q where slot = $1 and topic = $3 and state = 'topic' order by id limit $4::bigint + 1`
	oldestOfKeys  = `
      select o.id from unnest($6::bytea[]) k(key), lateral (
        select id from walpost.quarantine q
         where slot = $1 and topic = $3 and ` + keyedStates + ` and coalesce(sha256(key), '') = coalesce(sha256(k.key), '') and ($3 <> '' or retry_at <= now())
           and id < coalesce((select min(t.id) from walpost.quarantine t where t.slot = $1 and t.topic = $3 and t.state = 'topic' and t.key is not distinct from k.key),
                             9223372036854775807)
         order by id limit $4::bigint + 1) o
       order by id limit $4::bigint + 1`
)

// releaseSQL marks events, as many as there is memory for. It measures one after the other, and stops when
// there are enough: to measure an event, the server has to print its headers.
func releaseSQL(oldest string) string {
	return `
with recursive oldest as materialized (select array(` + oldest + `) as ids),
sums (n, bytes) as (
  select 0, 0::bigint
  union all
  select n + 1, bytes + (select ` + bytesOf + ` from walpost.quarantine q where id = ids[n + 1])
    from sums, oldest where n < least(cardinality(ids), $4) and bytes < $5),
marked as (
  update walpost.checkpoint set releasing = (select ids[1:(select max(n) from sums where n <= 1 or bytes <= $5)] from oldest), ` + setWrittenBy + `
   where slot = $1 and epoch = $2 and ` + noOperator + `
  returning releasing)
select releasing, cardinality(releasing) = (select cardinality(ids) from oldest) from marked`
}

// ReleaseBytes bounds the memory of the events that are released at once. A larger one is released alone.
const ReleaseBytes = 4 << 20

// ErrHeld says that the oldest events of some groups cannot be had now: those of a key wait for
// their topic, or an operator is changing some.
var ErrHeld = errors.New("the events are blocked by older events, or an operator is modifying the quarantine")

// Release gives the oldest events of a topic, or of some keys of one topic. The caller publishes as
// many of them as it can, and notes that it does. all says that there are no others. An event that LacksValue must not be sent.
func (s *Store) Release(ctx context.Context, groups []Group, limit int) (list []Quarantined, all bool, err error) {
	held := false
	err = s.do(ctx, "release events from quarantine", func(conn *pgx.Conn) (err error) {
		s.keptAgain = nil
		list, all, held, err = s.release(ctx, conn, groups, limit)
		return err
	})
	if held && err == nil {
		err = ErrHeld
	}
	return list, all, err
}

func (s *Store) release(ctx context.Context, conn *pgx.Conn, groups []Group, limit int) (list []Quarantined, all, held bool, err error) {
	topic, whole, keys := groups[0].Topic, groups[0].All, make([][]byte, len(groups))
	for i := range groups {
		keys[i] = groups[i].Key
	}
	sql, args := releaseSQL(oldestOfKeys), []any{s.slot, s.epoch, topic, limit, ReleaseBytes, keys}
	if whole {
		sql, args = releaseSQL(oldestOfTopic), args[:5]
	}
	for rounds := 0; ; {
		var ids []int64
		err = pg.InquireRow(ctx, conn, sql, args...).Scan(&ids, &all)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return nil, false, true, s.ours(ctx, conn)
		case err != nil:
			return nil, false, false, err
		case len(ids) == 0 && (whole || topic == ""):
			return nil, true, false, nil
		case len(ids) == 0:
			err = conn.QueryRow(ctx, laterSQL, s.slot, topic, keys).Scan(&held)
			return nil, !held, held, err
		}
		// These have snapshots of their own, with what an operator changed before the mark.
		if whole {
			moved, err := conn.Exec(ctx, behindSQL, args[:4]...)
			if err != nil {
				return nil, false, false, err
			}
			if moved.RowsAffected() > 0 {
				continue // others take their places
			}
		}
		list, err = s.readReleasing(ctx, conn, ids)
		if err != nil {
			return nil, false, false, err
		}
		if missing, err := s.refuseMissing(ctx, conn, list); err != nil {
			return nil, false, false, err
		} else if missing && whole {
			if rounds++; rounds == missingRounds {
				_, err = conn.Exec(ctx, strayedSQL, s.slot, s.epoch)
				return nil, false, true, err
			}
			args[3] = max(limit, missingAtOnce)
			continue // others take their places
		}
		list = slices.DeleteFunc(list, func(q Quarantined) bool {
			return q.Topic != topic || (q.State == StateTopic) != whole ||
				!whole && !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(q.Key, key) })
		})
		if len(list) > 0 {
			return list, all, false, s.copyRefused(ctx, conn, list)
		}
	}
}

// ours fails when another instance has claimed the checkpoint since.
func (s *Store) ours(ctx context.Context, conn *pgx.Conn) error {
	var owner string
	var epoch int64
	if err := conn.QueryRow(ctx, ownerSQL, s.slot).Scan(&owner, &epoch); err != nil || s.epoch == 0 || epoch == s.epoch {
		return err
	}
	return fmt.Errorf("%w: %s has claimed it", ErrTakenOver, owner)
}

// laterSQL says whether events of some keys are there, and puts off those that are due.
const laterSQL = `
with held as (select id, retry_at from walpost.quarantine where slot = $1 and topic = $2 and ` + keyedStates + `
               and coalesce(sha256(key), '') in (select coalesce(sha256(k), '') from unnest($3::bytea[]) k)),
later as (update walpost.quarantine q set retry_at = now() + interval '5 seconds' from held where q.id = held.id and held.retry_at <= now())
select exists (select from held)`

// publishedSQL: a published event needs no value any more, unless it was changed. One that had only
// waited for its topic is not needed at all, once no stream begins before it. The newest one stays, for
// wentBackSQL.
const publishedSQL = `
with marked as (select unnest(releasing) as id from walpost.checkpoint where slot = $1 and epoch = $2),
mine as (update walpost.checkpoint set releasing = ` + without3 + `, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot, lsn),
published as (
  select q.id, q.state = 'topic' and q.resolved_by is null and q.commit_lsn > '0/0' and q.commit_lsn < mine.lsn and q.id < (select max(i) from unnest($3::bigint[]) i) as over
    from walpost.quarantine q, mine where q.slot = mine.slot and q.id = any ($3) and q.id in (select id from marked) and q.` + openStates + `),
gone as (delete from walpost.quarantine q using published p where q.id = any ($3) and q.id = p.id and p.over)
update walpost.quarantine q set state = 'published', retry_at = null, ` + withoutForm + `, resolved_at = now(), resolved_because = coalesce(resolved_because, $4)
  from published p where q.id = any ($3) and q.id = p.id and not p.over`

// strayedSQL forgets a release that was broken off: its events are due as before.
const strayedSQL = `update walpost.checkpoint set releasing = '{}', ` + setWrittenBy + ` where slot = $1 and epoch = $2 and releasing <> '{}'`

// orphansSQL finds events that are held behind nothing: those before them were published, and
// then it ended, or were given up.
const orphansSQL = `
with heads as materialized (select min(id) as id from walpost.quarantine where slot = $1 and ` + keyedStates + ` group by topic, coalesce(sha256(key), ''))
update walpost.quarantine q set retry_at = now() from heads where q.id = heads.id and q.state = 'behind' and q.retry_at is null`

// Orphans lets the relay go on with what a release that was broken off has left. None may be
// under way, and nothing of it in Kafka.
func (s *Store) Orphans(ctx context.Context) error {
	return s.do(ctx, "check for interrupted quarantine releases", func(conn *pgx.Conn) error {
		// Another session may have locked the checkpoint. As long as there is nothing to forget,
		// the relay goes on without writing it.
		var strayed, blocked bool
		err := conn.QueryRow(ctx, `select exists (select from walpost.checkpoint where slot = $1 and epoch = $2 and releasing <> '{}'),
			exists (select from walpost.quarantine where slot = $1 and `+keyedStates+`)`, s.slot, s.epoch).Scan(&strayed, &blocked)
		if err == nil && strayed {
			_, err = conn.Exec(ctx, strayedSQL, s.slot, s.epoch)
		}
		if err != nil || !blocked {
			return err
		}
		return withoutNestedLoops(ctx, conn, func() error {
			_, err := conn.Exec(ctx, orphansSQL, s.slot)
			return err
		})
	})
}

// unmarkedSQL says whether events are open of which the database does not know that they are being published.
const unmarkedSQL = `
select exists (select from walpost.quarantine q, walpost.checkpoint c
  where c.slot = $1 and c.epoch = $2 and q.slot = c.slot and q.id = any ($3) and q.id <> all (c.releasing) and q.` + openStates + `)`

// ErrWentBack says that the database lacks what this process has written to it, as after a failover.
var ErrWentBack = errors.New("the database has lost this relay's latest writes to walpost.checkpoint")

// Published notes that events are in Kafka, but for those that were kept again. With ErrWentBack it notes
// nothing: the events may have other ids there.
func (s *Store) Published(ctx context.Context, ids []int64, because string) error {
	wentBack := false
	err := s.doJoins(ctx, "record the events released from quarantine", func(conn *pgx.Conn) error {
		released := slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return slices.Contains(s.keptAgain, id) })
		if err := conn.QueryRow(ctx, unmarkedSQL, s.slot, s.epoch, released).Scan(&wentBack); err != nil || wentBack {
			return err
		}
		if _, err := conn.Exec(ctx, publishedSQL, s.slot, s.epoch, ids, because); err != nil {
			return err
		}
		if err := s.forgetParts(ctx, conn); err != nil {
			return err
		}
		return conn.QueryRow(ctx, `select coalesce(max(id), $2) from walpost.quarantine where id = any ($1) and state = 'published'`, ids, s.published).Scan(&s.published)
	})
	if err == nil && wentBack {
		err = ErrWentBack
	}
	return err
}

const foundSQL = `
update walpost.quarantine set state = 'published', retry_at = null, ` + withoutForm + `, resolved_at = now(), resolved_because = '` + FoundInKafka + `'
 where slot = $1 and id = any ($2) and ` + openStates

// Found notes that events are in Kafka although no release of them was noted.
func (s *Store) Found(ctx context.Context, ids []int64) error {
	return s.do(ctx, "record the events published from quarantine", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, foundSQL, s.slot, ids)
		return err
	})
}

// wentBackSQL looks for what this process has written last.
const wentBackSQL = `
select $2::text <> '' and not exists (select from walpost.quarantine where slot = $1 and digest = nullif($2, '')::uuid)
    or $3::bigint > 0 and not exists (select from walpost.quarantine where slot = $1 and id = $3 and state = 'published')`

// checkWritten sets wentBack if the database lacks what this process has written last. It stays set until the next claim.
func (s *Store) checkWritten(ctx context.Context, conn *pgx.Conn) error {
	if s.wentBack || s.kept == "" && s.published == 0 {
		return nil
	}
	return conn.QueryRow(ctx, wentBackSQL, s.slot, s.kept, s.published).Scan(&s.wentBack)
}

// unreleasedSQL gives a new time to those that had one, and to the oldest, which the others
// follow.
const unreleasedSQL = `
with mine as (update walpost.checkpoint set releasing = ` + without3 + `, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot)
update walpost.quarantine q set retry_at = case when $4::float8 >= 0 then now() + $4::float8 * ` + grown + ` end,
       attempts = attempts + case when $4::float8 > 0 then 1 else 0 end
  from mine where q.slot = mine.slot and q.id = any ($3) and q.` + releasing + ` and q.` + openStates + `
   and (q.retry_at is not null or $4::float8 >= 0 and q.id = (select min(i) from unnest($3::bigint[]) i))`

// Unreleased notes that events were not published after all, and when to try again: each time
// later, and not by itself when that is negative.
func (s *Store) Unreleased(ctx context.Context, ids []int64, in time.Duration) error {
	return s.doJoins(ctx, "record a failed release from quarantine", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, unreleasedSQL, s.slot, s.epoch, ids, in.Seconds())
		return err
	})
}

// forgetSQL: no stream begins before the checkpoint, so these do not come again.
const forgetSQL = `
delete from walpost.quarantine where slot = $1 and state = 'published' and resolved_by is null and resolved_at < now() - interval '7 days'
   and commit_lsn < (select c.lsn from walpost.checkpoint c where c.slot = $1 and c.epoch = $2)`

// Forget removes events that were published long ago.
func (s *Store) Forget(ctx context.Context) error {
	return s.do(ctx, "remove published events from the quarantine", func(conn *pgx.Conn) error {
		tag, err := conn.Exec(ctx, forgetSQL, s.slot, s.epoch)
		if tag.RowsAffected() > 0 {
			s.kept, s.published = "", 0 // the events that these name may be removed
		}
		return err
	})
}

// FoundInKafka is why an event has left the quarantine that the relay did not have to send. With Found, it takes the place of an operator's reason.
const FoundInKafka = "found in Kafka"

// A partition that takes nothing holds the events of its keys. Their order is kept by key,
// because a topic that is given partitions moves keys.

const unavailable = "partition_unavailable" // the reason

const ofPartition = `state = 'refused' and reason = '` + unavailable + `' and not ` + releasing

// partlySQL finds the topics with events of such partitions that are not to be tried yet.
const partlySQL = `select distinct topic from walpost.quarantine where slot = $1 and ` + ofPartition + ` and (retry_at is null or retry_at > now())`

const tryAgainSQL = `
update walpost.quarantine set retry_at = now()
 where exists (select from walpost.checkpoint c where c.slot = $1 and c.epoch = $2) and id in (
   select id from walpost.quarantine where slot = $1 and topic = $3 and ` + ofPartition + `
    order by case when $4 > 0 then random() else id end limit nullif($4, 0))`

// TryAgain lets the relay try the events of a topic that were set aside because their
// partition took nothing: all of them, or at most so many.
func (s *Store) TryAgain(ctx context.Context, topic string, most int) error {
	return s.doJoins(ctx, "schedule a retry of quarantined events", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, tryAgainSQL, s.slot, s.epoch, topic, most)
		return err
	})
}

// What is asked for by an operator is tried again by itself. What waits for a partition is
// when that is back.
var notTriedSQL = `
with mine as (update walpost.checkpoint set releasing = ` + without3 + `, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot)
update walpost.quarantine q set
       state = case when id = $5 then 'refused' else state end, reason = case when id = $5 then '` + unavailable + `' else reason end,
       detail = case when id = $5 then $4 when state = 'behind' then detail else ` + stored.WithNotTriedSQL("detail", "$4") + ` end,
       retry_at = case when state <> 'behind' and reason <> '` + unavailable + `' then now() + 5 * ` + grown + ` end, attempts = attempts + 1
  from mine where q.slot = mine.slot and id = any ($3) and q.` + releasing + ` and q.` + openStates

// NotTried notes why events that were to be published were not even sent. Where they waited
// for another one that is dealt with, they wait for the head from now on; else it is zero.
func (s *Store) NotTried(ctx context.Context, ids []int64, head int64, why string) error {
	return s.doJoins(ctx, "record a failed release from quarantine", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, notTriedSQL, s.slot, s.epoch, ids, storable(conn, why), head)
		return err
	})
}

// NotTriedReason is why an event was not even sent when it was to be published last; empty: it was sent.
func NotTriedReason(detail string) string { return string(stored.QuarantineDetail(detail).NotTried()) }

// Words are why one of the events was refused, and what to do about it, as it was said then.
func (r *QuarantineReason) Words() (why, hint string) {
	refusal := stored.QuarantineDetail(r.Detail).Refusal()
	return refusal.Cause(), refusal.Hint()
}

// String is one line for all reasons.
func (q *QuarantineSummary) String() string {
	if len(q.Reasons) == 0 {
		return "the quarantine is empty"
	}
	text := fmt.Sprintf("%d events wait in quarantine", q.Events)
	for _, r := range q.Reasons[:min(len(q.Reasons), 3)] {
		text += "; " + cmp.Or(stored.QuarantineDetail(r.Detail).Latest().Cause(), r.Reason)
	}
	return text
}

// NewerInKafka is the reason of an event that Kafka lacks, though it has newer events of the same key. An operator may have
// discarded the event, and the database has lost that. Nobody publishes it until an operator names it.
const NewerInKafka = "newer_in_kafka"

// ErrNewerInKafka is the same as an error.
var ErrNewerInKafka newerInKafkaError

type newerInKafkaError struct{}

func (newerInKafkaError) Error() string {
	return "Kafka has newer events of the same key: the database may have lost a discard, as in a restore or a failover"
}

// Hint says what to do.
func (newerInKafkaError) Hint() string {
	return `review them with "walpost quarantine list --code newer_in_kafka". If an event was never discarded, "walpost quarantine retry ID" publishes it after the newer ones; ` +
		`for the others, see "A restore lost a quarantine decision" in docs/troubleshooting.md`
}

// isOvertaken says that an event has this reason. When an operator asks to publish it, it loses the reason, and is held like any other
// event of its key: an older one may still wait for a decision. orphansSQL lets it go on.
const isOvertaken = `reason = '` + NewerInKafka + `'`

// Overtaken is an event in quarantine that Kafka lacks, while it has a record of the same key.
type Overtaken struct {
	ID int64
	// By is the time of that record, where only the time tells that it is newer. Then the event has to be refused itself. Zero: it is newer for certain.
	By time.Time
}

// overtakenSQL leaves keys alone that only wait for their partition. The relay publishes their events by itself, and
// compaction may have removed very many of them. Two reasons stay, because they say where the payload is. An event
// that an operator has replaced or taken back may well stand behind newer ones.
//
// It asks once about a key. What has come behind its events since was not in quarantine when the database went back.
const overtakenSQL = withMine + `
refused as materialized (
  select topic, coalesce(sha256(key), '') as hash, min(id) as first from walpost.quarantine
   where slot = $1 and state = 'refused' and reason not in ('', '` + unavailable + `') group by 1, 2 having not bool_or(` + isOvertaken + `)),
marked as (
  update walpost.quarantine q set state = 'refused', reason = '` + NewerInKafka + `', detail = $5, retry_at = null
    from mine, refused r, unnest($3::bigint[], $4::timestamptz[]) as g (id, newer)
   where q.slot = mine.slot and q.id = any ($3) and q.id = g.id and q.` + keyedStates + `
     and q.topic = r.topic and coalesce(sha256(q.key), '') = r.hash and q.id >= r.first
     and q.resolved_by is null and q.reason not in ('row_too_large', '` + RowMissing + `')
     and (g.newer is null or q.state = 'refused' and g.newer > q.committed_at)
  returning q.id)
select count(*) from marked`

// NoteOvertaken gives the reason NewerInKafka to those of the events that were refused, or held behind a refused one. It counts them.
func (s *Store) NoteOvertaken(ctx context.Context, list []Overtaken) (events int64, err error) {
	err = s.doJoins(ctx, "record that Kafka has newer events than the quarantine", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, overtakenSQL, s.slot, s.epoch,
			column(list, func(o *Overtaken) int64 { return o.ID }), column(list, func(o *Overtaken) *time.Time { return known(o.By) }),
			stored.NewerInKafkaDetail).Scan(&events)
	})
	return events, err
}
