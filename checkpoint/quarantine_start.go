package checkpoint

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
)

// InQuarantine is what a relay must know of the quarantine before it reads the stream.
type InQuarantine struct {
	// Groups have open events. A topic or key of more than 64 bytes is replaced by its SHA-256, since there may be many.
	Groups []Group
	// Known are the positions of the stored events, from the slot's position on.
	Known map[Position]struct{}
	// Committed has the commit times of the events at those positions, or zero times. A restored database can keep
	// events of WAL that it has lost, and write other events at the same positions.
	Committed map[Position][]time.Time
	// Decided maps the digest of each discarded or replaced event, which its row still has, to the ID for Changed, or to 0
	// if the event is not to be published.
	Decided map[[16]byte]int64
	// FromTable are the digests in Decided of events without a position, which the stream may still bring.
	FromTable map[[16]byte]bool
	// NamedFromTable has the same events by NameOf their table and event id, for records whose digests can change.
	NamedFromTable map[KeyName]bool
	// Discarded has the IDs, for PayloadSum, of the discarded events that were records. The configuration may have
	// changed their topics, keys or headers since.
	Discarded map[EventName]int64
	// Named has the IDs, for Changed, of the other decided events, by NameOf their table and event id. It finds them
	// after a change of the configuration has changed their digests.
	Named map[KeyName]int64
	// Open are the open events that are not being released, the oldest first. After a restore, Kafka may have them.
	Open []Unpublished
	// Releasing are the events that the last relay was publishing when it stopped.
	Releasing []Quarantined
	// Empty reports that no event is open, and that no release was interrupted. Its summary is then empty too, and
	// Orphans has nothing to do.
	Empty bool
}

// HasKeysIn returns a function that reports whether a topic has blocked keys.
func (q *InQuarantine) HasKeysIn() func(topic string) bool {
	topics := make(map[string]bool)
	for _, g := range q.Groups {
		topics[g.Topic] = topics[g.Topic] || !g.All
	}
	return func(topic string) bool { return topics[shortTopic(topic)] }
}

// shortTopic returns a topic as InQuarantine.Groups has it.
func shortTopic(topic string) string {
	if len(topic) <= 64 {
		return topic
	}
	sum := sha256.Sum256([]byte(topic))
	return string(sum[:])
}

// Unpublished is what it takes to find an open event in Kafka.
type Unpublished struct {
	ID     int64
	Digest [16]byte
	Key    KeyName
	// Remade reports that its record may differ from Digest: its row yielded none at first, or an operator has changed it.
	// Store.Waiting returns its current form.
	Remade bool
	// NoTable reports that it is a logical message, or another record that is no table's event.
	NoTable bool
	// At is its position, or zero if it was read from the table.
	At Position
}

// Unpublished returns those facts of an event.
func (q *Quarantined) Unpublished() Unpublished {
	return Unpublished{ID: q.ID, Digest: q.Digest, Key: orderingKey(q.Topic, q.Partition, q.Key), NoTable: q.Table == "" && !q.Row, At: Position{q.Commit, q.Ordinal}}
}

// orderingKey names the key whose order an event keeps. A partition below -1 marks a record without an order, which
// gets the name of the events without a topic.
func orderingKey(topic string, partition int32, key []byte) KeyName {
	if partition < -1 {
		return NameOf("", nil)
	}
	return NameOf(topic, key)
}

// binaryPosition decodes a position whose LSN is a result of pg_lsn_send.
func binaryPosition(commit []byte, ordinal int64) Position {
	return Position{pglogrepl.LSN(binary.BigEndian.Uint64(commit)), uint32(ordinal)}
}

// InQuarantine reads the quarantine for a stream that begins at from.
func (s *Store) InQuarantine(ctx context.Context, from pglogrepl.LSN) (q *InQuarantine, err error) {
	type knownRow struct {
		Commit      []byte
		Ordinal     int64
		CommittedAt *time.Time
	}
	type openRow struct {
		ID              int64
		Digest          [16]byte
		Topic           string
		Partition       int32
		Key, Commit     []byte
		Ordinal         int64
		Remade, NoTable bool
	}
	var releasing []int64
	q, err = fetch(ctx, s, "read the quarantine", func(ctx context.Context, conn *pgx.Conn) (*InQuarantine, error) {
		q := &InQuarantine{Known: make(map[Position]struct{}), Committed: make(map[Position][]time.Time)}
		b := newLongRead()
		queue(b, s.bind("listOpenGroups", args{"hashed": true}), func(g *Group) error {
			g.Topic = shortTopic(g.Topic)
			if n := len(q.Groups); n > 0 && q.Groups[n-1].Topic == g.Topic {
				g.Topic = q.Groups[n-1].Topic // share the string's memory
			}
			q.Groups = append(q.Groups, *g)
			return nil
		})
		queue(b, s.bind("listKnownPositions", args{"from": from.String()}), func(r *knownRow) error {
			at := binaryPosition(r.Commit, r.Ordinal)
			q.Known[at], q.Committed[at] = struct{}{}, append(q.Committed[at], zeroIfNull(r.CommittedAt))
			return nil
		})
		q.queueDecisions(b, s.slot)
		queue(b, s.bind("listUnpublished", nil), func(r *openRow) error {
			q.Open = append(q.Open, Unpublished{
				ID: r.ID, Digest: r.Digest, Key: orderingKey(r.Topic, r.Partition, r.Key), Remade: r.Remade, NoTable: r.NoTable, At: binaryPosition(r.Commit, r.Ordinal),
			})
			return nil
		})
		queue(b, s.bind("readReleasing", nil), func(ids *[]int64) error {
			releasing = *ids
			return nil
		})
		queue(b, s.bind("isQuarantineEmpty", nil), func(empty *bool) error {
			q.Empty = *empty && len(releasing) == 0
			return nil
		})
		// This query has no rows. It fails if the table lacks a column.
		queue(b, s.bind("listOpenEvents", args{"limit": 0}), func(*eventRow) error { return nil })
		return q, b.Run(ctx, conn)
	})
	if err != nil || len(releasing) == 0 {
		return q, err
	}
	return q, s.do(ctx, "read the quarantine", func(ctx context.Context, conn *pgx.Conn) (err error) {
		q.Releasing, err = s.readReleasing(ctx, conn, releasing)
		return err
	})
}

// Waiting returns an open event with its value, or nil.
func (s *Store) Waiting(ctx context.Context, id int64) (was *Quarantined, err error) {
	return fetch(ctx, s, "read an event in quarantine", func(ctx context.Context, conn *pgx.Conn) (*Quarantined, error) {
		list, err := readEvents(ctx, conn, s.bind("readOpenEvents", args{"ids": []int64{id}, "longest": math.MaxInt32}))
		if err == nil {
			err = s.references.restoreValues(ctx, conn, list)
		}
		if err == nil {
			err = s.saveRefusedValues(ctx, conn, list) // the caller may find the event in Kafka
		}
		return first(list, err)
	})
}

// KnowsPosition reports whether the quarantine has an event at a position, in any state.
func KnowsPosition(ctx context.Context, db Executor, slot string, p Position) (known bool, err error) {
	return one[bool](ctx, db, bind("hasPosition", args{"slot": slot, "commit_lsn": p.Commit.String(), "ordinal": int64(p.Ordinal)}))
}

// NewerInKafka is the reason of an event that Kafka lacks although it has newer events of the same key. The database may
// have lost its discard, so it is published only if an operator names it.
const NewerInKafka = "newer_in_kafka"

// ErrNewerInKafka is NewerInKafka as an error.
var ErrNewerInKafka = &problem.Error{
	Text: "Kafka has newer events of the same key: the database may have lost a discard, as in a restore or a failover",
	Fix: problem.Do("review them with %q", walpost.QuarantineListCode.With("newer_in_kafka")).
		Or("If an event was never discarded, %q publishes it after the newer ones; "+
			`for the others, see "A restore lost a quarantine decision" in docs/troubleshooting.md`, walpost.RetryEvent),
}

// Overtaken is an open event that Kafka lacks although it has a record of the same key.
type Overtaken struct {
	ID int64
	// By is zero if that record is certainly newer. Otherwise it is the record's time, and the event counts only if it is
	// refused itself and was committed earlier.
	By time.Time
}

// NoteOvertaken gives the reason NewerInKafka to those of the events that are refused, or blocked by a refused one. It
// returns their number.
func (s *Store) NoteOvertaken(ctx context.Context, list []Overtaken) (events int64, err error) {
	err = s.doJoins(ctx, "record that Kafka has newer events than the quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		events, err = one[int64](ctx, conn, s.bind("markOvertaken", args{
			"ids":     column(list, func(o *Overtaken) int64 { return o.ID }),
			"newer":   column(list, func(o *Overtaken) *time.Time { return nullIfZero(o.By) }),
			"refusal": storableFailure(conn, stored.FailureOf(NewerInKafka, ErrNewerInKafka)),
		}))
		return err
	})
	return events, err
}
