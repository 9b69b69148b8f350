package checkpoint

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// Doubt records why this database may be a clone. No relay starts until MarkOriginal or MarkCopy is called.
func (s *Store) Doubt(ctx context.Context, why string) error {
	return s.do(ctx, "record that another relay was detected", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("markInDoubt", args{"why": why}).exec(ctx, conn)
	})
}

// MarkOriginal records that this database is not a clone.
func MarkOriginal(ctx context.Context, conn *pgx.Conn) error {
	return bind("markOriginal", nil).plainErrors().exec(ctx, conn)
}

// MarkCopy records that this database is a clone. The slot's relay becomes an installation of its own.
func MarkCopy(ctx context.Context, conn *pgx.Conn, slot string) error {
	return bind("markClone", args{"slot": slot}).plainErrors().exec(ctx, conn)
}

// KafkaOnly is a published event that the database has lost in a failover or restore. It is listed until an operator
// closes the entry.
type KafkaOnly struct {
	Topic     string
	Partition int32
	Offset    int64
	// Events is 1, or the number of further events from Offset on that are not listed singly. It is 0 for a topic that was not
	// compared, and for a restore point.
	Events  int64
	EventID string
	Key     string // the aggregate's id
	Time    time.Time
	Version int64 // the aggregate's version, or 0
	// Uncertain is set until the event has been compared with the outbox table.
	Uncertain bool
	NotedAt   time.Time
}

// KafkaOnlySummary counts the events that only Kafka has.
type KafkaOnlySummary struct {
	Events    int64
	Uncertain int64 // those that were not compared with the outbox table
}

// String returns a sentence for status, or "" if there are no events.
func (k KafkaOnlySummary) String() string {
	switch k.Events {
	case 0:
		return ""
	case k.Uncertain:
		return fmt.Sprintf("%d events in Kafka may not be in this database any more, after a failover or a restore", k.Events)
	}
	return fmt.Sprintf("%d events are in Kafka and not in this database any more, after a failover or a restore", k.Events)
}

// CompareTo records that Kafka may have events that the database lacks, and where the WAL ended when the relay noticed
// that. Zero records that those events are listed.
func (s *Store) CompareTo(ctx context.Context, lsn pglogrepl.LSN) error {
	var position *string
	if lsn > 0 {
		position = new(lsn.String())
	}
	return s.do(ctx, "record that events may be in Kafka only", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("saveCompareTo", args{"lsn": position}))
	})
}

// NoteKafkaOnly lists events that only Kafka has. It skips those that are listed already.
func (s *Store) NoteKafkaOnly(ctx context.Context, list []KafkaOnly) error {
	return s.do(ctx, "record the events that exist only in Kafka", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("insertKafkaOnly", args{
			"topic":       column(list, func(e *KafkaOnly) string { return e.Topic }),
			"partition":   column(list, func(e *KafkaOnly) int32 { return e.Partition }),
			"log_offset":  column(list, func(e *KafkaOnly) int64 { return e.Offset }),
			"events":      column(list, func(e *KafkaOnly) int64 { return e.Events }),
			"event_id":    column(list, func(e *KafkaOnly) string { return e.EventID }),
			"key":         column(list, func(e *KafkaOnly) string { return e.Key }),
			"record_time": column(list, func(e *KafkaOnly) time.Time { return e.Time }),
			"uncertain":   column(list, func(e *KafkaOnly) bool { return e.Uncertain }),
			"version":     column(list, func(e *KafkaOnly) int64 { return e.Version }),
		}))
	})
}

// RestorePoints returns the entries without a topic. Each describes a restored checkpoint in Key and Time, until a
// relay has compared the topics that are newer than that checkpoint. Uncertain is false if the only sign of a restore
// is a start of the server, or a missing slot.
func (s *Store) RestorePoints(ctx context.Context) ([]KafkaOnly, error) {
	return fetch(ctx, s, "read the restore points", func(ctx context.Context, conn *pgx.Conn) ([]KafkaOnly, error) {
		return all[KafkaOnly](ctx, conn, s.bind("listRestorePoints", nil))
	})
}

// DeleteRestorePoint deletes the restore point with an Offset.
func (s *Store) DeleteRestorePoint(ctx context.Context, offset int64) error {
	return s.do(ctx, "delete a restore point", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("deleteRestorePoint", args{"log_offset": offset}).exec(ctx, conn)
	})
}

// KafkaOnly is SumKafkaOnly for the Store's slot.
func (s *Store) KafkaOnly(ctx context.Context) (sum KafkaOnlySummary, err error) {
	return fetch(ctx, s, "count the events that exist only in Kafka", func(ctx context.Context, conn *pgx.Conn) (KafkaOnlySummary, error) {
		return SumKafkaOnly(ctx, conn, s.slot)
	})
}

// SumKafkaOnly counts the events of the open entries.
func SumKafkaOnly(ctx context.Context, db Executor, slot string) (sum KafkaOnlySummary, err error) {
	return one[KafkaOnlySummary](ctx, db, bind("sumKafkaOnly", args{"slot": slot}))
}

// ListKafkaOnly returns the open entries.
func ListKafkaOnly(ctx context.Context, db Executor, slot string) ([]KafkaOnly, error) {
	return all[KafkaOnly](ctx, db, bind("listKafkaOnly", args{"slot": slot}))
}

// CloseKafkaOnly closes the open entries with an operator's reason.
func CloseKafkaOnly(ctx context.Context, db Executor, slot, because string) error {
	return bind("closeKafkaOnly", args{"slot": slot, "because": because}).exec(ctx, db)
}

// ComparedKafkaOnly deletes the uncertain entries whose event ids were found in the outbox, and makes the others certain.
func ComparedKafkaOnly(ctx context.Context, db Executor, slot string, there []string) error {
	return bind("settleKafkaOnly", args{"slot": slot, "found": there}).exec(ctx, db)
}

// LastLostID returns the highest numeric event id that only Kafka has, in open or closed entries, or 0. Events that are
// not listed singly count as if their ids followed it.
func LastLostID(ctx context.Context, db Executor, slot string) (id int64, err error) {
	return one[int64](ctx, db, bind("readLastLostID", args{"slot": slot}))
}
