package checkpoint

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Quarantined is an event in quarantine, as it would have been sent.
type Quarantined struct {
	ID     int64 // its place in the order of publishing, which can change
	Number int64 // its first ID, by which operators know it
	There  int64 // for Keep: the ID of the same event, if that is stored already
	Again  bool  // for Keep: newer events of its key may be stored already
	// Unplaced tells Keep to store the event without its position. The Store may be on another server than the
	// stream was, where that position can go to another event.
	Unplaced bool
	State    State
	// Commit and Ordinal are its position in the stream, or zero if it was read from the table. Digest identifies an
	// event without a position.
	Commit  pglogrepl.LSN
	Ordinal uint32
	Digest  [16]byte

	Reason         string          // why it was refused; empty if it is only blocked
	Refusal        *stored.Failure // may be nil
	Obstacle       *stored.Failure // what kept the last retry from sending it, or nil. Storing the event clears it.
	EventID, Table string

	Topic     string
	Partition int32
	Key       []byte
	Value     []byte // the record's value, or the row as JSON if Row is set; lists leave it out
	Bytes     int    // the length of the value, also in lists
	Reference []byte // the SHA-256 of a value that stays in the outbox table, or nil
	Row       bool   // the row yields no record
	Headers   []Header
	Time      time.Time // the record's timestamp

	Committed time.Time // when it was committed or read from the table; see stored.CommitTime
	Since     time.Time
	Attempts  int
	RetryAt   time.Time // zero if no retry is scheduled
}

// Header is a header of a record.
type Header = codec.Header

// State is the state of an event in quarantine.
type State string

// An event is open in the first three states, and resolved in the last two.
const (
	StateRefused   State = "refused" // Kafka refuses it, or its row yields no record
	StateBehind    State = "behind"  // an older event of its key blocks it
	StateTopic     State = "topic"   // its topic accepts nothing
	StatePublished State = "published"
	StateDiscarded State = "discarded"
)

// eventRow is the result of the statements that read whole events.
type eventRow struct {
	ID                int64
	Number            *int64
	State             State
	CommitLSN         pglogrepl.LSN
	Ordinal           int64 // without a position, it can be an id
	Digest            [16]byte
	Reason            string
	Refusal, Obstacle *stored.Failure
	EventID           string
	SourceTable       string
	Topic             string
	Partition         int32
	Key, Value        []byte
	Bytes             int
	ValueSHA256       []byte
	IsRow             bool
	Headers           []storedHeader
	RecordTime        time.Time
	CommittedAt       *time.Time
	NotedAt           time.Time
	Attempts          int
	RetryAt           *time.Time
}

func (r *eventRow) decode() (Quarantined, error) {
	q := Quarantined{
		ID: r.ID, Number: r.ID, State: r.State, Commit: r.CommitLSN, Ordinal: uint32(r.Ordinal), Digest: r.Digest, Reason: r.Reason,
		Refusal: r.Refusal, Obstacle: r.Obstacle,
		EventID: r.EventID, Table: r.SourceTable, Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value, Bytes: r.Bytes,
		Reference: r.ValueSHA256, Row: r.IsRow, Headers: column(r.Headers, (*storedHeader).decode), Time: r.RecordTime,
		Committed: zeroIfNull(r.CommittedAt), Since: r.NotedAt, Attempts: r.Attempts, RetryAt: zeroIfNull(r.RetryAt),
	}
	if r.Number != nil {
		q.Number = *r.Number
	}
	if r.RetryAt != nil && q.RetryAt.Before(q.Since) { // an operator's retry is stored as 1970
		q.RetryAt = q.Since
	}
	return q, nil
}

func readEvents(ctx context.Context, db Executor, q query) ([]Quarantined, error) {
	return allAs(ctx, db, q, (*eventRow).decode)
}

// eventColumns returns the parameters of the statements that insert events: one array for each column.
func eventColumns(conn *pgx.Conn, list []Quarantined) args {
	return args{
		"state":        column(list, func(q *Quarantined) string { return string(q.State) }),
		"commit_lsn":   column(list, func(q *Quarantined) string { return q.Commit.String() }),
		"ordinal":      column(list, func(q *Quarantined) int64 { return int64(q.Ordinal) }),
		"digest":       column(list, (*Quarantined).hexDigest),
		"reason":       column(list, func(q *Quarantined) string { return q.Reason }),
		"refusal":      column(list, func(q *Quarantined) *string { return storableFailure(conn, q.Refusal) }),
		"event_id":     column(list, func(q *Quarantined) string { return storableID(conn, q.EventID) }),
		"source_table": column(list, func(q *Quarantined) string { return q.Table }),
		"topic":        column(list, func(q *Quarantined) string { return q.Topic }),
		"partition":    column(list, func(q *Quarantined) int32 { return q.Partition }),
		"key":          column(list, func(q *Quarantined) []byte { return q.Key }),
		"value":        column(list, func(q *Quarantined) []byte { return q.Value }),
		"is_row":       column(list, func(q *Quarantined) bool { return q.Row }),
		"headers":      column(list, func(q *Quarantined) string { return encodeHeaders(q.Headers) }),
		"record_time":  column(list, func(q *Quarantined) time.Time { return storableTime(q.Time) }),
		"retry_at":     column(list, func(q *Quarantined) *time.Time { return nullIfZero(q.RetryAt) }),
		"committed_at": column(list, func(q *Quarantined) *time.Time { return nullIfZero(q.Committed) }),
		"value_bytes":  column(list, (*Quarantined).referencedBytes),
		"value_sha256": column(list, func(q *Quarantined) []byte { return q.Reference }),
	}
}

// NoteReplaced recreates the entry of a replaced and published event that the database has lost. The position and
// Digest are those of the original event.
func (s *Store) NoteReplaced(ctx context.Context, q *Quarantined) error {
	return s.do(ctx, "record a replaced event in quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("insertReplacedEvent", args{
			"commit_lsn": q.Commit.String(), "ordinal": int64(q.Ordinal), "digest": q.hexDigest(), "event_id": storableID(conn, q.EventID),
			"source_table": q.Table, "topic": q.Topic, "partition": q.Partition, "key": q.Key, "value": q.Value, "headers": encodeHeaders(q.Headers),
			"record_time": storableTime(q.Time), "committed_at": nullIfZero(q.Committed),
		}))
	})
}

func (q *Quarantined) hexDigest() string { return hex.EncodeToString(q.Digest[:]) }

func eventIDs(list []Quarantined) []int64 {
	return column(list, func(q *Quarantined) int64 { return q.ID })
}

// Group is a set of events that keep their order: those of one key, or all of a topic.
type Group struct {
	Topic string
	Key   []byte
	All   bool
}

// Position is an event's place in the stream.
type Position struct {
	Commit  pglogrepl.LSN
	Ordinal uint32
}

// Compare orders two positions, as cmp.Compare does.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Commit, q.Commit), cmp.Compare(p.Ordinal, q.Ordinal))
}

// EventName identifies an event by its table and event id.
type EventName struct{ Table, ID string }

// KeyName is a short hash of a topic and a key.
type KeyName [16]byte

// NameOf returns the KeyName of a key in a topic.
func NameOf(topic string, key []byte) KeyName {
	sum := sha256.Sum256(append([]byte(topic+"\x00"), key...))
	return KeyName(sum[:16])
}
