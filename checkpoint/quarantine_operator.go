package checkpoint

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// The lists of a summary are bounded: the writers of events choose the topics.
const (
	listedReasons = 100
	// ListedTopics is the most topics of one list.
	ListedTopics = 250
)

// QuarantineSummary tells how much there is, by reason.
type QuarantineSummary struct {
	Events int64 // all that are open
	Behind int64 // open events that are held behind others
	Bytes  int64
	Oldest time.Time // since when an event is refused
	// Messages are the open events that came from no table, and MessageBytes their payloads.
	Messages, MessageBytes int64

	Reasons  []QuarantineReason // by topic, most events first; see Unlisted
	Topics   []string           // topics that take nothing; the first ListedTopics, see TopicsAfter
	Unlisted bool               // there are more reasons
	Partly   []string           // of which a partition takes nothing
}

// QuarantineReason is one reason of refusals in a topic.
type QuarantineReason struct {
	Reason string
	Topic  string // empty where the events have none
	Events int64
	Oldest time.Time // in quarantine
	First  time.Time // the oldest time of a record
	// What the topic would have to take:
	Largest   int64 // bytes of an event that is refused itself
	Partition int32
	Future    bool   // by its age, an event is too new for the broker, and not too old: see TooNew
	Detail    string // of one of them; if there is, of one that was not tried
	// When they are tried again:
	RetryAt    time.Time // the first of them; zero: none has a time
	WholeTopic bool      // they wait for their topic
}

// TooNew says whether the time of an event was not before its refusal. summarySQL says the same.
func (q *Quarantined) TooNew() bool { return q.Time.After(q.Since.Add(-time.Minute)) }

const ofNoTable = `source_table = '' and not is_row`

// eventBytes is about the size of an event's record.
const eventBytes = valueBytes + ` + coalesce(length(key), 0) + length(headers::text)`

// summarySQL has a line for each reason and topic. All that are not among the first $2 are one line, and so is what is held behind others.
var summarySQL = `
with listed as materialized (select reason as listed_reason, topic as listed_topic from walpost.quarantine where slot = $1 and state in ('refused', 'topic') and reason <> ''
                 group by 1, 2 order by count(*) desc, min(id) limit $2)
select state = 'behind' or reason = '', coalesce(listed_reason, ''), coalesce(listed_topic, ''), count(*), min(noted_at),
       coalesce(max(` + eventBytes + `) filter (where state = 'refused'), 0), max(partition), bool_or(record_time > noted_at - interval '1 minute'), 
       coalesce(min(detail) filter (where ` + stored.NotTriedSQL("detail") + `), min(nullif(detail, '')), ''), coalesce(sum(` + valueBytes + `), 0), min(record_time),
       count(*) filter (where ` + ofNoTable + `), coalesce(sum(length(value)) filter (where ` + ofNoTable + `), 0),
       coalesce(min(case when retry_at is not null then greatest(retry_at, now()) end), '0001-01-01 00:00+00'), bool_or(state = 'topic')
  from walpost.quarantine left join listed on listed_reason = reason and listed_topic = topic and state <> 'behind'
 where slot = $1 and ` + openStates + ` group by 1, 2, 3 order by 4 desc, 2, 3`

const partsBytesSQL = `select coalesce(sum(pg_column_size(data)), 0)::bigint from walpost.quarantine_part p where slot = $1 and not exists (
  select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal and ` + mayComeBack + `)`

const topicsSQL = `select distinct topic from walpost.quarantine where slot = $1 and state = 'topic' and topic > $2 order by 1 limit $3`

// TopicsAfter gives the next ListedTopics topics that take nothing, in the order of their names.
func (s *Store) TopicsAfter(ctx context.Context, topic string) (topics []string, err error) {
	err = s.do(ctx, "query the quarantine", func(conn *pgx.Conn) error {
		topics, err = topicsAfter(ctx, conn, s.slot, topic)
		return err
	})
	return topics, err
}

func topicsAfter(ctx context.Context, db Executor, slot, topic string) ([]string, error) {
	rows, err := db.Query(ctx, topicsSQL, slot, topic, ListedTopics)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// Quarantine reads the summary.
func (s *Store) Quarantine(ctx context.Context) (q *QuarantineSummary, err error) {
	err = s.do(ctx, "query the quarantine", func(conn *pgx.Conn) error {
		q, err = ReadQuarantine(ctx, conn, s.slot)
		return err
	})
	return q, err
}

// ReadQuarantine is the method Quarantine, on a connection of the caller.
func ReadQuarantine(ctx context.Context, db Executor, slot string) (*QuarantineSummary, error) {
	q := &QuarantineSummary{}
	rows, err := db.Query(ctx, summarySQL, slot, listedReasons)
	if err != nil {
		return nil, noStore(err)
	}
	var r QuarantineReason
	var behind bool
	var bytes, messages, messageBytes int64
	if _, err = pgx.ForEachRow(rows, []any{&behind, &r.Reason, &r.Topic, &r.Events, &r.Oldest, &r.Largest, &r.Partition, &r.Future, &r.Detail, &bytes, &r.First, &messages, &messageBytes, &r.RetryAt, &r.WholeTopic}, func() error {
		q.Events += r.Events
		q.Messages += messages
		q.MessageBytes += messageBytes
		q.Bytes += bytes
		switch {
		case behind:
			q.Behind = r.Events
			return nil
		case r.Reason != "":
			q.Reasons = append(q.Reasons, r)
		default:
			q.Unlisted = true
		}
		if q.Oldest.IsZero() || r.Oldest.Before(q.Oldest) {
			q.Oldest = r.Oldest
		}
		return nil
	}); err != nil || q.Events == 0 {
		return q, noStore(err)
	}
	if rows, err = db.Query(ctx, partsBytesSQL, slot); err == nil {
		bytes, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
		q.Bytes += bytes
	}
	if err != nil && !errors.Is(noStore(err), ErrNoStore) { // the tables of an older release have none
		return nil, err
	}
	if q.Topics, err = topicsAfter(ctx, db, slot, ""); err != nil {
		return nil, noStore(err)
	}
	if !q.Unlisted && !slices.ContainsFunc(q.Reasons, func(r QuarantineReason) bool { return r.Reason == unavailable }) {
		return q, nil
	}
	if rows, err = db.Query(ctx, partlySQL, slot); err != nil {
		return nil, noStore(err)
	}
	q.Partly, err = pgx.CollectRows(rows, pgx.RowTo[string])
	return q, noStore(err)
}

const largestHeldSQL = `select topic, max(` + eventBytes + `) from walpost.quarantine where slot = $1 and state = 'behind' group by 1`

// ReadQuarantineForHints is ReadQuarantine, but Largest also counts the events that are held behind others: the topic has to take them
// next. That reads the quarantine once more, so a relay does not ask for it.
func ReadQuarantineForHints(ctx context.Context, db Executor, slot string) (*QuarantineSummary, error) {
	q, err := ReadQuarantine(ctx, db, slot)
	if err != nil || q.Behind == 0 {
		return q, err
	}
	rows, err := db.Query(ctx, largestHeldSQL, slot)
	if err != nil {
		return nil, noStore(err)
	}
	var topic string
	var bytes int64
	_, err = pgx.ForEachRow(rows, []any{&topic, &bytes}, func() error {
		for i := range q.Reasons {
			if r := &q.Reasons[i]; r.Topic == topic {
				r.Largest = max(r.Largest, bytes)
			}
		}
		return nil
	})
	return q, noStore(err)
}

// Selection of events in quarantine. Its zero value selects all that are refused
// themselves; what is held behind them follows by itself.
type Selection struct {
	Numbers []int64
	Topic   *string // empty: those for which none is known
	Reason  string
	After   int64 // only events with a larger ID
}

// selected are events that are refused themselves.
const selected = `slot = $1 and state in ('refused', 'topic') and ` + matching

// changeable are those of them that no relay is publishing.
const changeable = selected + ` and not ` + releasing

const matching = `($2::bigint[] is null or coalesce(number, id) = any ($2)) and ($3::text is null or topic = $3) and ($4 = '' or reason = $4) and id > $5`

// discarded are events that an operator has discarded, and names. The row of one that was too
// large is not kept. So are those that "init --copy" has left to another database: it may have been said of the
// wrong one.
const discarded = `slot = $1 and state = 'discarded' and (resolved_by is not null or resolved_because = '` + ofOriginal + `') and $2::bigint[] is not null
   and not (is_row and reason = 'row_too_large') and ` + matching

func (s *Selection) args(slot string) []any {
	return []any{slot, s.Numbers, s.Topic, s.Reason, s.After}
}

// ListQuarantined gives the selected events, oldest first, without their values: ReadQuarantined gives one.
func ListQuarantined(ctx context.Context, db Executor, slot string, s Selection, limit int) ([]Quarantined, error) {
	list, err := readQuarantined(ctx, db, `select `+listedColumns+` from walpost.quarantine where `+selected+` order by id limit $6`, append(s.args(slot), limit)...)
	return list, noStore(err)
}

// withHeld are the selected events, and those that are held behind them. Without a reason, that is all that is open: also an event
// that waited behind one which is published by now.
const withHeld = `slot = $1 and ` + openStates + ` and ($3::text is null or topic = $3) and id > $5 and (
  $2::bigint[] is null and $4 = '' or state <> 'behind' and ` + matching + ` or state = 'behind' and exists (
    select from walpost.quarantine h
     where h.slot = $1 and h.topic = q.topic and coalesce(sha256(h.key), '') = coalesce(sha256(q.key), '') and h.id < q.id and h.state in ('refused', 'topic')
       and ($2::bigint[] is null or coalesce(h.number, h.id) = any ($2)) and ($4 = '' or h.reason = $4)))`

// ListWithHeld is ListQuarantined, with the events that are held behind the selected ones.
func ListWithHeld(ctx context.Context, db Executor, slot string, s Selection, limit int) ([]Quarantined, error) {
	list, err := readQuarantined(ctx, db, `select `+listedColumns+` from walpost.quarantine q where `+withHeld+` order by id limit $6`, append(s.args(slot), limit)...)
	return list, noStore(err)
}

const countSQL = `
select count(*) filter (where chosen), count(*) filter (where state = 'behind' and id > first) from (
  select id, state, chosen, min(id) filter (where chosen) over (partition by topic, hash) as first from (
    select id, state, topic, coalesce(sha256(key), '') as hash, ` + selected + ` as chosen from walpost.quarantine where slot = $1 and ` + openStates + `) o) q`

// CountQuarantined counts the selected events, and those that are held behind them.
func CountQuarantined(ctx context.Context, db Executor, slot string, s Selection) (events, behind int64, err error) {
	rows, err := db.Query(ctx, countSQL, s.args(slot)...)
	if err != nil {
		return 0, 0, noStore(err)
	}
	n, err := pgx.CollectExactlyOneRow(rows, pgx.RowToStructByPos[struct{ Events, Behind int64 }])
	return n.Events, n.Behind, noStore(err)
}

// ReadQuarantined gives one event, also one that is held or resolved; nil: there is none.
func ReadQuarantined(ctx context.Context, db Executor, slot string, number int64) (*Quarantined, error) {
	list, err := readQuarantined(ctx, db, `select `+quarantinedColumns+` from walpost.quarantine where slot = $1 and coalesce(number, id) = $2`, slot, number)
	if err != nil || len(list) == 0 {
		return nil, noStore(err)
	}
	return &list[0], nil
}

// CountBehind counts the events that are held behind one.
func CountBehind(ctx context.Context, db Executor, slot string, q *Quarantined) (n int64, err error) {
	rows, err := db.Query(ctx, `select count(*) from walpost.quarantine where slot = $1 and topic = $2 and topic <> '' and `+keyedStates+` and `+sameKey+` and id > $4`,
		slot, q.Topic, q.Key, q.ID)
	if err != nil {
		return 0, noStore(err)
	}
	n, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	return n, noStore(err)
}

// HeldBy gives the number of the oldest event that a held one waits for; 0: it follows by itself now.
func HeldBy(ctx context.Context, db Executor, slot string, q *Quarantined) (number int64, err error) {
	rows, err := db.Query(ctx, `select coalesce((select coalesce(number, id) from walpost.quarantine
     where slot = $1 and topic = $2 and state in ('refused', 'topic') and `+sameKey+` and id < $4 order by id limit 1), 0)`, slot, q.Topic, q.Key, q.ID)
	if err != nil {
		return 0, noStore(err)
	}
	number, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	return number, noStore(err)
}

// LateHeader marks a record of an event that was discarded first, and says when. Newer events of
// its key may have gone before it.
const LateHeader = "walpost-discarded"

// takenBack are the events that Retry publishes only where an operator names them: they are discarded, or may have been.
const takenBack = `(` + discarded + ` or ` + changeable + ` and ` + isOvertaken + ` and $2::bigint[] is not null)`

// retrySQL marks only the oldest event of a topic that takes nothing: all the others follow it.
const retrySQL = `
with chosen as materialized (select id, topic, state from walpost.quarantine where ` + changeable + ` and not ` + isOvertaken + `),
back as (
  update walpost.quarantine set (state, reason, detail, retry_at) = (
           select 'behind', '', '', null where ` + isOvertaken + ` union all select 'refused', reason, detail, ` + atOnce + `::timestamptz where not ` + isOvertaken + `),
         resolved_at = null, resolved_by = session_user,
         resolved_because = case when state = 'discarded' then 'it was discarded before: ' || coalesce(resolved_because, '') else 'it may have been discarded before' end,
         headers = headers || jsonb_build_array(jsonb_build_object('name', '` + LateHeader + `', 'text', to_char(coalesce(resolved_at, now()) at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')))
   where ` + takenBack + ` returning coalesce(number, id) as number),
again as (
  update walpost.quarantine set retry_at = ` + atOnce + ` where id in (
    select id from chosen where state = 'refused' union all select min(id) from chosen where state = 'topic' group by topic)
  returning coalesce(number, id) as number)
select number from back union all select number from again`

// CountDiscarded counts the events that Retry takes back, and names their topics.
func CountDiscarded(ctx context.Context, conn *pgx.Conn, slot string, s Selection) (n int64, topics []string, err error) {
	err = conn.QueryRow(ctx, `select count(*), array_agg(distinct topic) filter (where topic <> '') from walpost.quarantine where `+takenBack, s.args(slot)...).Scan(&n, &topics)
	return n, topics, noStore(err)
}

// Retry lets the relay try the selected events again, and what is held behind them. So it does
// with discarded ones that are named. Those with the reason NewerInKafka have to be named, too. It gives the numbers of those that tell how it went.
func Retry(ctx context.Context, db Beginner, slot string, s Selection) (numbers []int64, err error) {
	return resolve(ctx, db, slot, retrySQL, s.args(slot)...)
}

const discardSQL = `
update walpost.quarantine set state = 'discarded', retry_at = null, resolved_at = now(), resolved_by = session_user, resolved_because = $6
 where ` + changeable + ` returning coalesce(number, id)`

// Discard says that the selected events are not to be published. They stay, with the
// reason. It gives their numbers.
func Discard(ctx context.Context, db Beginner, slot string, s Selection, because string) (numbers []int64, err error) {
	return resolve(ctx, db, slot, discardSQL, append(s.args(slot), because)...)
}

// replaceSQL leaves what is NULL as it is, but for the parts of a row that makes a record now. An event with a new
// payload only waits if an older one of its key is refused: a discard of the refused ones must not take it along.
const replaceSQL = `
update walpost.quarantine q set topic = g.topic, partition = g.partition, key = g.key, value = case when g.changed then g.value else q.value end,
       value_bytes = case when not g.changed then q.value_bytes end, value_sha256 = case when not g.changed then q.value_sha256 end,
       record_time = g.record_time, is_row = false, reason = case when q.` + isOvertaken + ` then '' else q.reason end, (state, detail, retry_at) = (
         select case when waits then 'behind' else 'refused' end, case when waits then '' else q.detail end, case when not waits then ` + atOnce + `::timestamptz end
           from (select q.` + isOvertaken + ` or g.changed and not q.is_row and exists (select from walpost.quarantine o where o.slot = q.slot and o.topic = g.topic and o.state = 'refused'
                          and coalesce(sha256(o.key), '') = coalesce(sha256(g.key), '') and o.id < q.id)) w (waits)),
       resolved_by = session_user, resolved_because = $10,
       headers = g.headers::jsonb || jsonb_build_array(jsonb_build_object('name', 'walpost-replaced', 'text', encode(coalesce(q.value_sha256, sha256(coalesce(q.value, ''))), 'hex')))
  from unnest($2::bigint[], $3::text[], $4::integer[], $5::bytea[], $6::bytea[], $7::boolean[], $8::text[], $9::timestamptz[])
       as g (id, topic, partition, key, value, changed, headers, record_time)
 where q.slot = $1 and q.id = any ($2) and q.id = g.id and q.state in ('refused', 'topic') and not q.` + releasing + ` returning coalesce(q.number, q.id)`

// Replacement is an event in another form.
type Replacement struct {
	Quarantined
	SameValue bool // it is not in the Quarantined
}

// Replace changes events that are refused, and lets the relay try them. A header says that they
// were changed, with the digest of what each was. It gives their numbers.
func Replace(ctx context.Context, db Beginner, slot string, list []Replacement, because string) (numbers []int64, err error) {
	headers := make([]string, len(list))
	for i := range list {
		if headers[i], err = encodeHeaders(list[i].Headers); err != nil {
			return nil, err
		}
	}
	return resolve(ctx, db, slot, replaceSQL, slot,
		column(list, func(r *Replacement) int64 { return r.ID }), column(list, func(r *Replacement) string { return r.Topic }),
		column(list, func(r *Replacement) int32 { return r.Partition }), column(list, func(r *Replacement) []byte { return r.Key }),
		column(list, func(r *Replacement) []byte { return r.Value }), column(list, func(r *Replacement) bool { return !r.SameValue }),
		headers, column(list, func(r *Replacement) time.Time { return storableTime(r.Time) }), because)
}

// Beginner is a connection, or a transaction in which another one can begin.
type Beginner interface {
	Begin(context.Context) (pgx.Tx, error)
}

// lockWait bounds the wait for a lock, where nothing else does. Another operator's change takes less.
const lockWait = `select set_config('lock_timeout', '30s', true) where current_setting('lock_timeout') = '0'`

// heldBy names the session for which a change has waited.
func heldBy(ctx context.Context, db Beginner, slot string, err error) error {
	tx, failed := db.Begin(ctx)
	if failed != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	who, hint := pg.Holder(ctx, tx, lockName+slot)
	if who == "" {
		return err
	}
	return &pg.Error{Text: "another session is modifying quarantined events: " + who, HintText: hint, SQLState: pg.SQLState(err), Err: err}
}

// locked changes events in one transaction, during which the relay begins to publish none. The lock
// comes first, in a statement of its own: what follows sees what the relay has begun to publish.
func locked(ctx context.Context, db Beginner, slot string, change func(pgx.Tx) error) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if _, err := tx.Exec(ctx, lockWait+"; set local "+noNestedLoops); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, "select pg_advisory_xact_lock("+lockOf+")", slot); err != nil {
		if pg.IsLocked(err) && tx.Rollback(ctx) == nil {
			return heldBy(ctx, db, slot, err)
		}
		return err
	}
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// resolve changes events, and lets the relay go on with what was held behind them.
func resolve(ctx context.Context, db Beginner, slot, sql string, args ...any) (numbers []int64, err error) {
	err = locked(ctx, db, slot, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, sql, args...)
		if err == nil {
			numbers, err = pgx.CollectRows(rows, pgx.RowTo[int64])
		}
		if err == nil {
			_, err = tx.Exec(ctx, orphansSQL, slot)
		}
		return noStore(err)
	})
	if err != nil {
		return nil, err
	}
	return numbers, nil
}

// Outcome counts what became of events.
type Outcome struct {
	Published, Waiting, Refused int
	Untried                     int    // of the refused: they could not even be sent
	Behind                      int    // of the refused: they are only held behind another event
	Discarded                   int    // another operator has discarded them meanwhile
	Detail                      string // of one that is refused still
}

var outcomeSQL = `
select count(*) filter (where ` + releasing + ` or retry_at <= now()), count(*) filter (where not ` + releasing + ` and (retry_at is null or retry_at > now())),
       count(*) filter (where not ` + releasing + ` and (retry_at is null or retry_at > now()) and ` + stored.NotTriedSQL("detail") + `),
       count(*) filter (where not ` + releasing + ` and (retry_at is null or retry_at > now()) and detail = ''),
       (select count(*) from walpost.quarantine where slot = $1 and coalesce(number, id) = any ($2) and state = 'discarded'),
       coalesce(min(detail) filter (where not ` + releasing + ` and ` + stored.NotTriedSQL("detail") + `), min(detail) filter (where not ` + releasing + ` and detail <> ''), '')
  from walpost.quarantine where slot = $1 and coalesce(number, id) = any ($2) and ` + openStates

// ReplacedAgain gives one of these events that was replaced with another reason since; zero: there is none.
func ReplacedAgain(ctx context.Context, db Executor, slot string, numbers []int64, because string) (number int64, err error) {
	rows, err := db.Query(ctx, `select coalesce(min(coalesce(number, id)), 0) from walpost.quarantine
 where slot = $1 and coalesce(number, id) = any ($2) and state <> 'discarded' and resolved_because not in ($3, '`+FoundInKafka+`')`, slot, numbers, because)
	if err == nil {
		number, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	}
	return number, noStore(err)
}

// OutcomeOf says what has become of events since they were to be tried again. Those that
// are neither open nor discarded are published. The relay may give an event another ID
// meanwhile, so they are known by their numbers.
func OutcomeOf(ctx context.Context, db Executor, slot string, numbers []int64) (o Outcome, err error) {
	rows, err := db.Query(ctx, outcomeSQL, slot, numbers)
	if err != nil {
		return o, noStore(err)
	}
	left, err := pgx.CollectExactlyOneRow(rows, pgx.RowToStructByPos[struct {
		Waiting, Refused, Untried, Behind, Discarded int
		Detail                                       string
	}])
	return Outcome{len(numbers) - left.Waiting - left.Refused - left.Discarded, left.Waiting, left.Refused, left.Untried, left.Behind, left.Discarded, left.Detail}, noStore(err)
}

// releasingSQL counts whole groups: those of which something is due, or the first event is held
// behind nothing. Between two steps of a topic's release nothing is due: there, an event was published a moment ago.
const releasingSQL = `
select coalesce(sum(n), 0)::bigint from (
  select count(*) as n, bool_or(retry_at <= now() or ` + releasing + `) or min(id) = min(id) filter (where state = 'behind')
         or state = 'topic' and topic in (select topic from walpost.quarantine where slot = $1 and state = 'published' and resolved_at > now() - interval '5 seconds') as moves
    from walpost.quarantine where slot = $1 and ` + openStates + `
   group by topic, state = 'topic', case when state <> 'topic' then coalesce(sha256(key), '') end) g
 where moves`

// Releasing counts the events that a relay is about to publish.
func Releasing(ctx context.Context, db Executor, slot string) (n int64, err error) {
	rows, err := db.Query(ctx, releasingSQL, slot)
	if err != nil {
		return 0, noStore(err)
	}
	n, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	return n, noStore(err)
}

// OpenQuarantined gives the oldest events that are in quarantine, without their values, whatever they wait for.
func OpenQuarantined(ctx context.Context, db Executor, slot string, limit int) ([]Quarantined, error) {
	list, err := readQuarantined(ctx, db, `select `+listedColumns+` from walpost.quarantine where slot = $1 and `+openStates+` order by id limit $2`, slot, limit)
	return list, noStore(err)
}

// BlockingEvent gives the event in quarantine, without its value, that holds others of a key in a topic back, if it
// is older than the one with the ID before; nil: there is none.
func BlockingEvent(ctx context.Context, db Executor, slot, topic string, key []byte, before int64) (*Quarantined, error) {
	list, err := readQuarantined(ctx, db, `select `+listedColumns+` from walpost.quarantine where slot = $1 and topic = $2 and topic <> ''
   and `+openStates+` and (state = 'topic' or `+sameKey+`) and id < $4 order by id limit 1`, slot, topic, key, before)
	if err != nil || len(list) == 0 {
		return nil, noStore(err)
	}
	return &list[0], nil
}

// KnowsPosition says whether the event at a position of the stream is or was in quarantine.
func KnowsPosition(ctx context.Context, db Executor, slot string, p Position) (known bool, err error) {
	rows, err := db.Query(ctx, `select exists (select from walpost.quarantine where slot = $1 and commit_lsn = $2::pg_lsn and ordinal = $3)`, slot, p.Commit.String(), int64(p.Ordinal))
	if err != nil {
		return false, noStore(err)
	}
	known, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[bool])
	return known, noStore(err)
}

// An event that the relay is trying may yet come into Kafka. So no command changes it until the try has ended.

// IsBeingTried says whether a relay is publishing an event, or was when it ended.
func IsBeingTried(ctx context.Context, db Executor, slot string, q *Quarantined) (is bool, err error) {
	rows, err := db.Query(ctx, `select exists (select from walpost.checkpoint where slot = $1 and $2::bigint = any (releasing))`, slot, q.ID)
	if err != nil {
		return false, noStore(err)
	}
	is, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[bool])
	return is, noStore(err)
}

// CountBeingTried counts the selected events of which IsBeingTried is true.
func CountBeingTried(ctx context.Context, db Executor, slot string, s Selection) (n int64, err error) {
	rows, err := db.Query(ctx, `select count(*) from walpost.quarantine where `+selected+` and `+releasing, s.args(slot)...)
	if err != nil {
		return 0, noStore(err)
	}
	n, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	return n, noStore(err)
}

// BetweenTries calls change when the relay has ended its try of the selected events, or after wait. The relay begins
// no other try meanwhile: one can follow the other at once. left is how many are being tried still.
func BetweenTries(ctx context.Context, db Beginner, slot string, s Selection, wait time.Duration, change func(Beginner) error) (left int64, err error) {
	err = locked(ctx, db, slot, func(tx pgx.Tx) (err error) {
		for deadline := time.Now().Add(wait); ; {
			if left, err = CountBeingTried(ctx, tx, slot, s); err != nil {
				return err
			}
			if left == 0 || !time.Now().Before(deadline) {
				return change(tx)
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	})
	return left, err
}
