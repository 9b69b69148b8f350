package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// Quarantined is an event that Kafka does not get for now, as it would have been sent.
type Quarantined struct {
	ID     int64 // its place in the order
	Number int64 // by which people know it: it stays when the event gets another place
	There  int64 // of one that is kept: the ID of the same event, if it is there already
	Again  bool  // of one that is kept: newer ones of its key may be there
	// Unplaced tells Keep to store the event without its position. The store may be on another server than the
	// session was, and there this position can become that of another event.
	Unplaced bool
	State    State
	// Commit and Ordinal are its position in the stream; zero for a row that came from
	// the table. Digest tells events apart that have none.
	Commit  pglogrepl.LSN
	Ordinal uint32
	Digest  [16]byte

	Reason, Detail string // of the refusal; empty where it is held behind another
	EventID, Table string

	Topic     string
	Partition int32
	Key       []byte
	Value     []byte // the record's value; where the row makes no record, the row as JSON. A list does not have it
	Bytes     int    // the length of Value, also in a list
	Reference []byte // the SHA-256 of a value that was left in the outbox table; nil: it was not
	Row       bool
	Headers   []Header
	Time      time.Time // the record's timestamp

	Committed time.Time // of an event from the table: when that was read; zero: not known
	Since     time.Time
	Attempts  int
	RetryAt   time.Time // zero: only an operator asks for it
}

// Header of a record.
type Header struct {
	Name  string
	Value []byte
}

// State of an event in quarantine. The first three are open.
type State string

// The states.
const (
	StateRefused   State = "refused" // Kafka refuses it, or it is no record
	StateBehind    State = "behind"  // an older one of its key is refused
	StateTopic     State = "topic"   // its topic takes nothing
	StatePublished State = "published"
	StateDiscarded State = "discarded"
)

// openStates are those of events that are to be published still. Those of a key keep their order
// among each other, and so do those that wait for their topic.
const (
	openStates  = `state in ('refused', 'behind', 'topic')`
	keyedStates = `state in ('refused', 'behind')`
)

// A published event stays for a while without its value: it may come again from an older
// position of the slot. One that an operator has changed keeps it: the outbox has another one.
const createQuarantine = `create table if not exists walpost.quarantine (
  id             bigint generated always as identity primary key,
  number         bigint,
  slot           text not null,
  state          text not null,
  commit_lsn     pg_lsn not null,
  ordinal        bigint not null,
  digest         uuid not null,
  reason         text not null,
  detail         text not null,
  event_id       text not null,
  source_table   text not null,
  topic          text not null,
  partition      integer not null,
  key            bytea,
  value          bytea,
  is_row         boolean not null,
  headers        jsonb not null,
  record_time    timestamptz not null,
  committed_at   timestamptz,
  noted_at       timestamptz not null default now(),
  attempts       integer not null default 1,
  retry_at       timestamptz,
  resolved_at    timestamptz,
  resolved_by    text,
  resolved_because text,
  value_bytes    integer,
  value_sha256   bytea,
  unique (slot, commit_lsn, ordinal, digest)
)`

const addNumber = `alter table walpost.quarantine
  add column if not exists number bigint,
  add column if not exists committed_at timestamptz`

// Each open event is in one of the first two. The third is for the relay, which looks twice a
// second for what is due, however much there is.
const (
	indexKeys       = `create index if not exists quarantine_keys on walpost.quarantine (slot, topic, coalesce(sha256(key), ''), id) where ` + keyedStates
	indexTopics     = `create index if not exists quarantine_topics on walpost.quarantine (slot, topic, id) where state = 'topic'`
	indexDue        = `create index if not exists quarantine_due on walpost.quarantine (slot, retry_at) where retry_at is not null`
	dropIndexOfKeys = `drop index if exists walpost.quarantine_open`
)

// The slot has passed the events in quarantine, so the relay could not get a deleted one back, and no
// gap would tell. So triggers refuse to delete events that are not published yet. They let walpost's
// own statements pass, which move events, and delete them when they are published.
const (
	createKeeper = `create or replace function walpost.keep_unpublished() returns trigger language plpgsql as $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where ` + openStates + `) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$`
	keepTruncated = `create or replace trigger keep_truncated before truncate on walpost.quarantine
  for each statement execute function walpost.keep_unpublished()`
	keepDeletedRows = `create or replace trigger keep_deleted before delete on walpost.quarantine
  for each row when (old.` + openStates + ` and current_setting('application_name') not like 'walpost/%') execute function walpost.keep_unpublished()`
)

// given are events as parameters.
const (
	givenColumns = `state, commit_lsn, ordinal, digest, reason, detail, event_id, source_table, topic, partition, key, value, is_row, headers, record_time, retry_at, committed_at, value_bytes, value_sha256`
	givenSQL     = `
  select state, commit_lsn::pg_lsn, ordinal, digest::uuid, reason, detail, event_id, source_table, topic, partition,
         key, ` + givenValue + `, record_time, retry_at, committed_at, nullif(value_bytes, 0) as value_bytes, value_sha256, there, n
    from unnest($3::text[], $4::text[], $5::bigint[], $6::text[], $7::text[], $8::text[], $9::text[], $10::text[], $11::text[], $12::integer[],
                $13::bytea[], $14::bytea[], $15::boolean[], $16::text[], $17::timestamptz[], $18::timestamptz[], $19::timestamptz[], $21::integer[], $22::bytea[], $20::bigint[])
         with ordinality as g (` + givenColumns + `, there, n)`
)

// keepSQL is one statement, so that an instance that is frozen in the middle of it holds
// no lock. One that has a successor keeps nothing that the successor has not seen.
const keepSQL = withMine + `
kept as (
  insert into walpost.quarantine (slot, ` + givenColumns + `)
  select slot, ` + givenColumns + ` from mine, (` + givenSQL + `) g
   order by n
  on conflict (slot, commit_lsn, ordinal, digest) do nothing)
select count(*) from mine`

// keepAmongSQL is keepSQL for events of which some are there already, or newer ones of their
// keys. An event can come from the stream and from the table, which has no positions. When the
// stream brings one that came from the table, it gives the position, and the time of the commit, which is that
// of the record unless the application has chosen one. When the table is read,
// what is there goes after what is older and was missing. So does what is newer than an event
// that the stream brings again. What is moved gets another id, and keeps its number. An event of the table
// that an operator has discarded meanwhile stays discarded.
const keepAmongSQL = withMine + `
given as (` + givenSQL + `),
placed as (
  update walpost.quarantine q set commit_lsn = g.commit_lsn, ordinal = g.ordinal, committed_at = g.committed_at,
         record_time = case when q.record_time = q.committed_at then g.committed_at else q.record_time end
    from mine, given g
   where q.slot = mine.slot and q.id = any ($20) and q.id = g.there and q.commit_lsn = '0/0' and g.commit_lsn <> '0/0'
     and not exists (select from walpost.quarantine o where o.slot = q.slot and o.commit_lsn = g.commit_lsn and o.ordinal = g.ordinal and o.digest = g.digest)
  returning q.id),
newer as materialized (
  select id, max(n) over (partition by topic, key order by commit_lsn, ordinal, id is null) as n from (
    select null::bigint as id, topic, key, commit_lsn, ordinal, n from given where commit_lsn <> '0/0' and there = 0
    union all
    select q.id, q.topic, q.key, q.commit_lsn, q.ordinal, null from walpost.quarantine q
     where q.slot = $1 and q.commit_lsn >= (select min(commit_lsn) from given where commit_lsn <> '0/0' and there = 0)
       and q.topic <> '' and q.` + openStates + ` and not q.` + releasing + `) both_of_them),
moves as (
  select q.id, g.n from given g join walpost.quarantine q on q.id = g.there
   where q.slot = $1 and q.id = any ($20) and g.commit_lsn = '0/0' and q.` + openStates + ` and not q.` + releasing + `
  union all
  select id, n from newer where id is not null and n is not null),
was as (delete from walpost.quarantine q using mine, moves where q.id = moves.id returning q.*, moves.n),
kept as (
  insert into walpost.quarantine (slot, ` + givenColumns + `, number, noted_at, attempts, resolved_by, resolved_because)
  select slot, ` + givenColumns + `, number, noted_at, attempts, resolved_by, resolved_because
    from (select mine.slot, g.*, 0 as id, null::bigint as number, now() as noted_at, 1 as attempts, null as resolved_by, null as resolved_because
            from mine, given g where g.there not in (select id from placed union all select id from was)
             and not (g.commit_lsn = '0/0' and g.there in (select id from walpost.quarantine where slot = $1 and state = 'discarded'))
          union all
          select slot, ` + givenColumns + `, id, n, id, coalesce(number, id), noted_at, attempts, resolved_by, resolved_because from was) all_of_them
   order by n, id
  on conflict (slot, commit_lsn, ordinal, digest) do nothing)
select count(*) from mine`

// onceMoreSQL makes room for events that came from the table before, were refused, and published then:
// where Kafka has lost them, they come from there again.
const onceMoreSQL = `
delete from walpost.quarantine q using walpost.checkpoint c
 where c.slot = $1 and c.epoch = $2 and q.slot = c.slot and q.commit_lsn = '0/0' and q.state = 'published' and not (` + changed + `) and q.digest = any ($3::text[]::uuid[])`

// keepAgainSQL is for events that were to be released, and are refused once more. A row that
// makes a record by now is kept as that. Only marked events change: a restored database can give their IDs to others.
const keepAgainSQL = `
with mine as (
  update walpost.checkpoint set releasing = ` + without3 + `, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot),
kept as (
  update walpost.quarantine q set state = g.state, retry_at = g.retry_at, attempts = q.attempts + 1,
         reason = g.reason, detail = g.detail, topic = g.topic, partition = g.partition, key = g.key, is_row = g.is_row,
         value = case when q.is_row and not g.is_row then g.value else q.value end,
         headers = case when q.is_row and not g.is_row then g.headers::jsonb else q.headers end,
         record_time = case when q.is_row and not g.is_row then g.record_time else q.record_time end
    from mine, unnest($3::bigint[], $4::text[], $5::text[], $6::text[], $7::timestamptz[], $8::text[], $9::integer[], $10::bytea[], $11::bytea[], $12::boolean[],
                      $13::text[], $14::timestamptz[])
               with ordinality as g (id, state, reason, detail, retry_at, topic, partition, key, value, is_row, headers, record_time, n)
   where q.slot = mine.slot and q.id = any ($3) and q.id = g.id and q.` + openStates + `
     and q.id in (select unnest(releasing) from walpost.checkpoint where slot = $1))
select count(*) from mine`

// Keep makes events durable in quarantine, also on a synchronous standby: the slot passes
// them then. Those with an ID are there already.
func (s *Store) Keep(ctx context.Context, list []Quarantined) error {
	var fresh, again []Quarantined
	for _, q := range list {
		if q.ID == 0 {
			fresh = append(fresh, q)
		} else {
			if q.Row { // the table has them
				q.Value, q.Headers = nil, nil
			}
			again = append(again, q)
		}
	}
	return s.do(ctx, "write events to the quarantine", func(conn *pgx.Conn) error {
		if len(list) > 0 && list[0].Unplaced { // the relay gives all of them as such, or none
			defer func(server string) { s.server = server }(s.server)
			s.server = ""
		}
		for i := range again {
			if id := again[i].ID; !slices.Contains(s.keptAgain, id) { // the caller tries until it succeeds
				s.keptAgain = append(s.keptAgain, id)
			}
		}
		if conn != s.keptOn { // the database may have been restored, and this write replaces the evidence
			if err := s.checkWritten(ctx, conn); err != nil {
				return err
			}
		}
		s.references.refer(ctx, conn, fresh)
		err := s.withSyncCommit(ctx, conn, func(ctx context.Context) error {
			return withoutNestedLoops(ctx, conn, func() error { return s.keep(ctx, conn, fresh, again) })
		})
		if err == nil && len(fresh) > 0 {
			s.kept, s.keptOn = digestOf(&fresh[len(fresh)-1]), conn
		}
		return err
	})
}

func (s *Store) keep(ctx context.Context, conn *pgx.Conn, fresh, again []Quarantined) error {
	if len(again) > 0 {
		headers, err := headersOf(again)
		if err != nil {
			return err
		}
		pieces, err := s.keepValues(ctx, conn, again)
		if err != nil {
			return err
		}
		sql := keepAgainSQL
		if pieces {
			sql = strings.Replace(sql, "g.value", joinedValue, 1)
		}
		err = s.guarded(ctx, conn, sql,
			column(again, func(q *Quarantined) int64 { return q.ID }), column(again, func(q *Quarantined) string { return string(q.State) }),
			column(again, func(q *Quarantined) string { return q.Reason }), column(again, func(q *Quarantined) string { return storable(conn, q.Detail) }),
			column(again, func(q *Quarantined) *time.Time { return known(q.RetryAt) }),
			column(again, func(q *Quarantined) string { return q.Topic }), column(again, func(q *Quarantined) int32 { return q.Partition }),
			column(again, func(q *Quarantined) []byte { return q.Key }), column(again, func(q *Quarantined) []byte { return q.Value }),
			column(again, func(q *Quarantined) bool { return q.Row }), headers, column(again, func(q *Quarantined) time.Time { return storableTime(q.Time) }))
		if err == nil && pieces {
			err = s.guarded(ctx, conn, forgetValuesSQL)
		}
		if err != nil {
			return err
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	for i := range fresh {
		if err := s.unplace(ctx, conn, &fresh[i]); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(fresh, func(q Quarantined) bool { return q.Commit == 0 }) {
		tag, err := conn.Exec(ctx, onceMoreSQL, s.slot, s.epoch, column(fresh, digestOf))
		if err != nil {
			return err
		}
		if tag.RowsAffected() > 0 {
			s.published = 0 // it may be among them
		}
	}
	pieces, err := s.keepValues(ctx, conn, fresh)
	if err != nil {
		return err
	}
	headers, err := headersOf(fresh)
	if err != nil {
		return err
	}
	sql := keepSQL
	if slices.ContainsFunc(fresh, func(q Quarantined) bool { return q.There != 0 || q.Again }) {
		sql = keepAmongSQL
	}
	if pieces {
		sql = strings.Replace(sql, givenValue, givenPieces, 1)
	}
	err = s.guarded(ctx, conn, sql,
		column(fresh, func(q *Quarantined) string { return string(q.State) }),
		column(fresh, func(q *Quarantined) string { return q.Commit.String() }),
		column(fresh, func(q *Quarantined) int64 { return int64(q.Ordinal) }),
		column(fresh, digestOf),
		column(fresh, func(q *Quarantined) string { return q.Reason }),
		column(fresh, func(q *Quarantined) string { return storable(conn, q.Detail) }),
		column(fresh, func(q *Quarantined) string { return storableID(conn, q.EventID) }),
		column(fresh, func(q *Quarantined) string { return q.Table }),
		column(fresh, func(q *Quarantined) string { return q.Topic }),
		column(fresh, func(q *Quarantined) int32 { return q.Partition }),
		column(fresh, func(q *Quarantined) []byte { return q.Key }),
		column(fresh, func(q *Quarantined) []byte { return q.Value }),
		column(fresh, func(q *Quarantined) bool { return q.Row }),
		headers,
		column(fresh, func(q *Quarantined) time.Time { return storableTime(q.Time) }),
		column(fresh, func(q *Quarantined) *time.Time { return known(q.RetryAt) }),
		column(fresh, func(q *Quarantined) *time.Time { return known(q.Committed) }),
		column(fresh, func(q *Quarantined) int64 { return q.There }),
		column(fresh, referredBytes),
		column(fresh, func(q *Quarantined) []byte { return q.Reference }))
	if err == nil && pieces {
		err = s.guarded(ctx, conn, forgetValuesSQL)
	}
	return err
}

func headersOf(list []Quarantined) (texts []string, err error) {
	texts = make([]string, len(list))
	for i := range list {
		if texts[i], err = encodeHeaders(list[i].Headers); err != nil {
			return nil, err
		}
	}
	return texts, nil
}

func digestOf(q *Quarantined) string { return fmt.Sprintf("%x", q.Digest) }

// known is NULL for a time that is not.
func known(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func column[E, T any](list []E, of func(*E) T) []T {
	values := make([]T, len(list))
	for i := range list {
		values[i] = of(&list[i])
	}
	return values
}

// withMine begins a statement that only the relay which has claimed the checkpoint may run. $1 is the slot and $2 that relay's epoch.
// mine is empty for a relay that was replaced. Its lock keeps a successor from claiming before the statement has committed.
const withMine = `
with mine as (select slot from walpost.checkpoint where slot = $1 and epoch = $2 for share),`

// guarded runs a statement that does nothing when the checkpoint is not ours any more,
// and counts whether it is.
func (s *Store) guarded(ctx context.Context, conn *pgx.Conn, sql string, args ...any) error {
	if s.epoch == 0 {
		return errors.New("cannot write the checkpoint before this relay has claimed it")
	}
	if err := s.stays(ctx, conn); err != nil {
		return err
	}
	var mine int
	args = append([]any{s.slot, s.epoch}, args...)
	// Without a description of the statement pgx sends bytes as hexadecimal text. That takes three times as long,
	// and the events of all others may wait for it.
	if conn.Config().DescriptionCacheCapacity > 0 { // the DSN can turn it off
		args = append([]any{pgx.QueryExecModeCacheDescribe}, args...)
	}
	if err := numbered(ctx, conn, func() error { return conn.QueryRow(ctx, sql, args...).Scan(&mine) }); err != nil {
		return err
	}
	if mine == 0 {
		return s.takenOver(ctx, conn)
	}
	return nil
}

// header as the table has it: text where each database can store that.
type header struct {
	Name       string  `json:"name,omitempty"`
	NameBase64 []byte  `json:"name_base64,omitempty"`
	Text       *string `json:"text,omitempty"`
	Base64     []byte  `json:"base64,omitempty"`
}

func encodeHeaders(list []Header) (string, error) {
	out := make([]header, len(list))
	for i, h := range list {
		if staysShort(h.Name) {
			out[i].Name = h.Name
		} else {
			out[i].NameBase64 = []byte(h.Name)
		}
		switch text := string(h.Value); {
		case h.Value == nil:
		case len(text) <= 4096 && staysShort(text):
			out[i].Text = &text
		default:
			out[i].Base64 = h.Value
		}
	}
	text, err := json.Marshal(out)
	return string(text), err
}

// staysShort says whether each database can store a text, and JSON makes it not much longer. Some characters take six bytes there.
func staysShort(text string) bool {
	long := 0
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '<' || c == '>' || c == '&' {
			long++
		}
	}
	return long <= 4+len(text)/8 && isPlain(text)
}

func decodeHeaders(text []byte) ([]Header, error) {
	var in []header
	if err := json.Unmarshal(text, &in); err != nil {
		return nil, err
	}
	list := make([]Header, len(in))
	for i, h := range in {
		list[i] = Header{h.Name + string(h.NameBase64), h.Base64}
		if h.Text != nil {
			list[i].Value = []byte(*h.Text)
		}
	}
	return list, nil
}

// reorderSQL gives new ids to the events of a key, from the first one that is not in the order of the positions. An event
// without a position stays behind the newest one that was before it.
const reorderSQL = withMine + `
events as (
  select id, topic, key, row_number() over by_id as is_at,
         case when commit_lsn <> '0/0' then place else max(place) over by_id end as place
    from walpost.quarantine, lateral (select (commit_lsn - '0/0') * 4294967296 + ordinal as place) p
   where slot = $1 and topic <> '' and ` + openStates + ` and not ` + releasing + `
  window by_id as (partition by topic, key order by id)),
ordered as (select id, topic, key, is_at, row_number() over (partition by topic, key order by place, id) as n from events),
moves as (select id, n, bool_or(n <> is_at) over (partition by topic, key order by n) as moved from ordered),
was as (delete from walpost.quarantine q using mine, moves where q.id = moves.id and moves.moved returning q.*, moves.n),
kept as (
  insert into walpost.quarantine (slot, ` + givenColumns + `, number, noted_at, attempts, resolved_by, resolved_because)
  select slot, ` + givenColumns + `, coalesce(number, id), noted_at, attempts, resolved_by, resolved_because from was order by n, id)
select count(*) from mine`

// Reorder brings the events of each key into the order of their positions. An event that was kept as Unplaced gets its position
// when it comes again, and older events of its key may have been kept since.
func (s *Store) Reorder(ctx context.Context) error {
	return s.doJoins(ctx, "order the events in quarantine", func(conn *pgx.Conn) error { return s.guarded(ctx, conn, reorderSQL) })
}
