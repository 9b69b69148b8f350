package checkpoint

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// DecisionReader reads operators' decisions in a slot's quarantine, on a connection of the caller.
type DecisionReader struct {
	Conn *pgx.Conn
	Slot string
}

// Read returns the fields Decided, FromTable, Discarded and Named.
func (r DecisionReader) Read(ctx context.Context) (*InQuarantine, error) {
	q := &InQuarantine{}
	var b pg.Batch
	q.addDecisionQueries(&b, r.Slot)
	return q, noStore(b.Run(ctx, r.Conn))
}

// Changed is the Store's method of that name.
func (r DecisionReader) Changed(ctx context.Context, id int64) (*Quarantined, error) {
	return first(readQuarantined(ctx, r.Conn, `select `+quarantinedColumns+` from walpost.quarantine where slot = $1 and id = $2 and `+otherForm, r.Slot, id))
}

// PayloadSum is the Store's method of that name.
func (r DecisionReader) PayloadSum(ctx context.Context, id int64) (sum []byte, err error) {
	err = r.Conn.QueryRow(ctx, `select (select `+valueSum+` from walpost.quarantine where slot = $1 and id = $2)`, r.Slot, id).Scan(&sum)
	return sum, err
}

// decidedSQL leaves out what was taken back as a row: the configuration makes its event by now.
const decidedSQL = `select digest, case when ` + formKept + ` then id else 0 end,
       source_table, event_id, case when ` + otherForm + ` then id else 0 end, commit_lsn = '0/0' from walpost.quarantine
 where slot = $1 and resolved_by is not null and event_id <> '' and not (` + openStates + `) and not (state = 'published' and is_row) order by id`

// discardedSQL reads no payloads: they stay for ever, and would take longer at each start.
const discardedSQL = `select source_table, event_id, id from walpost.quarantine
 where slot = $1 and state = 'discarded' and resolved_by is not null and event_id <> '' and not is_row and (value is not null or value_sha256 is not null) order by id`

func (q *InQuarantine) addDecisionQueries(b *pg.Batch, slot string) {
	q.Decided, q.FromTable, q.Named = make(map[[16]byte]int64), make(map[[16]byte]bool), make(map[KeyName]int64)
	var digest [16]byte
	var name EventName
	var id, named int64
	var fromTable bool
	b.Add(decidedSQL, []any{slot}, []any{&digest, &id, &name.Table, &name.ID, &named, &fromTable}, func() error {
		if fromTable {
			q.FromTable[digest] = true
		}
		if q.Decided[digest] = id; named > 0 {
			q.Named[NameOf(name.Table, []byte(name.ID))] = named
		}
		return nil
	})
	q.Discarded = make(map[EventName]int64)
	b.Add(discardedSQL, []any{slot}, []any{&name.Table, &name.ID, &id}, func() error {
		q.Discarded[name] = id
		return nil
	})
}

// changed says of an event that an operator has changed it: the outbox has another one. So the quarantine
// keeps it as it was published, as long as the outbox has the row; formKept says that it does.
const (
	changed  = `resolved_by is not null and not is_row`
	formKept = `state = 'published' and ` + changed + ` and headers <> '[]'`
	// otherForm is an event with a decision whose payload is not that of its row, or may not be.
	otherForm   = `(` + formKept + ` or state = 'discarded' and (is_row or headers @> '[{"name": "walpost-replaced"}]'))`
	withoutForm = `value_bytes = null, value_sha256 = null, value = case when ` + changed + ` then value end, headers = case when ` + changed + ` and value_sha256 is null then headers else '[]' end`
)

// Changed gives an event as an operator has published it, or has discarded it in another form than a record of its row, by its ID; nil: that is not kept any more.
func (s *Store) Changed(ctx context.Context, id int64) (was *Quarantined, err error) {
	err = s.do(ctx, "read the events published from quarantine", func(conn *pgx.Conn) error {
		was, err = DecisionReader{conn, s.slot}.Changed(ctx, id)
		return err
	})
	return was, err
}

// ReadChanged finds such an event by its name; nil: there is none.
func ReadChanged(ctx context.Context, db Executor, slot string, e EventName) (*Quarantined, error) {
	was, err := first(readQuarantined(ctx, db, `select `+quarantinedColumns+` from walpost.quarantine
    where slot = $1 and source_table = $2 and event_id = $3 and `+formKept+` order by id desc limit 1`, slot, e.Table, e.ID))
	return was, noStore(err)
}

func first(list []Quarantined, err error) (*Quarantined, error) {
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return &list[0], nil
}

// EachChanged gives all such events, oldest first: their names, topics, partitions, keys and values.
func EachChanged(ctx context.Context, db Executor, slot string, each func(*Quarantined) error) error {
	rows, err := db.Query(ctx, `select id, source_table, event_id, topic, partition, key, value from walpost.quarantine where slot = $1 and `+formKept+` order by id`, slot)
	if err == nil {
		var q Quarantined
		_, err = pgx.ForEachRow(rows, []any{&q.ID, &q.Table, &q.EventID, &q.Topic, &q.Partition, &q.Key, &q.Value}, func() error { return each(&q) })
	}
	return noStore(err)
}

// ChangedIn are the ids of such events of a table, where this role may forget how they were published.
func ChangedIn(ctx context.Context, db Executor, table string) ([]string, error) {
	rows, err := db.Query(ctx, `select event_id from walpost.quarantine where source_table = $1 and `+formKept+` and has_table_privilege('walpost.quarantine', 'update')`, table)
	if err != nil {
		return nil, noStore(err)
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return ids, noStore(err)
}

// ForgetChanged deletes the values and headers that were kept, in the transaction that deletes the rows of these events.
func ForgetChanged(ctx context.Context, db Executor, table string, ids []string) error {
	_, err := run(ctx, db, `update walpost.quarantine set value = null, headers = '[]' where source_table = $1 and event_id = any ($2) and `+formKept, table, ids)
	return err
}

// ReplacedBefore is a record that Kafka has in place of an event: its id, topic, key, value and headers.
type ReplacedBefore struct {
	Quarantined
	Was []byte // the SHA-256 of the event's value before, in hex
}

// replaceAgainSQL knows an event by its id and its value, because an id alone may be another event's after a restore.
// One that the database has in a new form already has the same headers: one of them names its first value.
// It leaves an event out if one with its id is published: the record is that one's.
const replaceAgainSQL = `
update walpost.quarantine q set topic = g.topic, key = g.key, value = g.value, value_bytes = null, value_sha256 = null, headers = g.headers::jsonb,
       is_row = false, resolved_by = coalesce(q.resolved_by, session_user), resolved_because = 'replaced as in Kafka: the database had lost that'
  from unnest($2::bytea[], $3::bytea[], $4::text[], $5::bytea[], $6::bytea[], $7::text[]) as g (event_id, was, topic, key, value, headers)
 where q.slot = $1 and q.` + openStates + ` and not q.` + releasing + ` and convert_to(q.event_id, 'UTF8') = g.event_id
   and (convert_to(encode(coalesce(q.value_sha256, sha256(q.value)), 'hex'), 'UTF8') = g.was or q.headers = g.headers::jsonb)
   and not exists (select from walpost.quarantine p where p.slot = $1 and p.state = 'published' and p.event_id = q.event_id)
returning q.id`

// ReplaceAgain repeats changes of an operator that the database has lost. It gives the IDs of these events. They are still to be published.
func (s *Store) ReplaceAgain(ctx context.Context, list []ReplacedBefore) (ids []int64, err error) {
	headers := make([]string, len(list))
	for i := range list {
		if headers[i], err = encodeHeaders(list[i].Headers); err != nil {
			return nil, err
		}
	}
	err = s.doJoins(ctx, "restore quarantine replacements from Kafka", func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, replaceAgainSQL, s.slot,
			column(list, func(r *ReplacedBefore) []byte { return []byte(r.EventID) }), column(list, func(r *ReplacedBefore) []byte { return r.Was }),
			column(list, func(r *ReplacedBefore) string { return r.Topic }), column(list, func(r *ReplacedBefore) []byte { return r.Key }),
			column(list, func(r *ReplacedBefore) []byte { return r.Value }), headers)
		if err == nil {
			ids, err = pgx.CollectRows(rows, pgx.RowTo[int64])
		}
		return err
	})
	return ids, err
}

// WithoutEntry gives those of the event ids that the quarantine does not have, in any state.
func (s *Store) WithoutEntry(ctx context.Context, ids [][]byte) (without [][]byte, err error) {
	err = s.do(ctx, "check for replaced events in quarantine", func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, `select unnest($2::bytea[]) except select convert_to(event_id, 'UTF8') from walpost.quarantine where slot = $1`, s.slot, ids)
		if err == nil {
			without, err = pgx.CollectRows(rows, pgx.RowTo[[]byte])
		}
		return err
	})
	return without, err
}

const noteReplacedSQL = withMine + `
noted as (
  insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, detail, event_id, source_table, topic, partition, key, value, is_row,
                                  headers, record_time, committed_at, resolved_at, resolved_by, resolved_because)
  select slot, 'published', $3::text::pg_lsn, $4::bigint, $5::text::uuid, '', '', $6::text, $7::text, $8::text, $9::integer, $10::bytea, $11::bytea, false,
         $12::text::jsonb, $13::timestamptz, $14::timestamptz, now(), session_user, 'found in Kafka' from mine
  on conflict (slot, commit_lsn, ordinal, digest) do nothing)
select count(*) from mine`

// NoteReplaced makes the entry of an event that was replaced and published, where the database has lost all of that.
// Position and Digest are those of the event before it was replaced.
func (s *Store) NoteReplaced(ctx context.Context, q *Quarantined) error {
	headers, err := encodeHeaders(q.Headers)
	if err != nil {
		return err
	}
	return s.do(ctx, "record a replaced event in quarantine", func(conn *pgx.Conn) error {
		return s.guarded(ctx, conn, noteReplacedSQL, q.Commit.String(), int64(q.Ordinal), digestOf(q), storableID(conn, q.EventID), q.Table,
			q.Topic, q.Partition, q.Key, q.Value, headers, storableTime(q.Time), known(q.Committed))
	})
}
