package audit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// A standby that lacked the end of the WAL is promoted, or the database is restored to an
// older state. Then Kafka has events that the database has lost. Nothing is missing in
// Kafka, so the stream goes on. But the operator may have to correct what these events have
// caused elsewhere. So the relay names them.
//
// Such an event lies after the offsets of the checkpoint that the database has. It has not
// come again when the stream has passed the end that the WAL had at the start. Both are also
// true of an event whose position was confirmed, but was not yet in the checkpoint.
// Therefore the relay looks only if there is a sign that the database went back, such as
// a start of the server, and it leaves out the events that the outbox tables have.

const (
	// maxNamed is how many events are named one by one; of the others there is a number
	// for each partition.
	maxNamed = 10_000
	// commitSlack is how much earlier a transaction's time may be than that of another one
	// whose commit is before it in the WAL.
	commitSlack = 50 * time.Millisecond
)

// Comparison is one term's pending comparison of Kafka with the database. It is safe for concurrent use.
type Comparison struct {
	mu     sync.Mutex
	end    pglogrepl.LSN
	newest time.Time // the commit time of the newest event below end that has arrived again
}

// NoteRepeated records an event that was in Kafka and has arrived again.
func (c *Comparison) NoteRepeated(lsn pglogrepl.LSN, commit time.Time) {
	c.mu.Lock()
	if lsn < c.end && commit.After(c.newest) {
		c.newest = commit
	}
	c.mu.Unlock()
}

// IsWanted reports whether the database may have gone back, and Kafka has not been compared with it yet.
func (c *Comparison) IsWanted() bool { return c.End() > 0 }

// End returns where the WAL ended when the sign of that was seen, or zero.
func (c *Comparison) End() pglogrepl.LSN {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.end
}

func (c *Comparison) setEnd(end pglogrepl.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end = end
}

// KafkaOnlyStore keeps a pending comparison, and the events that only Kafka has.
type KafkaOnlyStore interface {
	CompareTo(context.Context, pglogrepl.LSN) error
	NoteKafkaOnly(context.Context, []checkpoint.KafkaOnly) error
	KafkaOnly(context.Context) (checkpoint.KafkaOnlySummary, error)
}

// KafkaOnlySink is the part of the sink that KafkaOnly uses.
type KafkaOnlySink interface {
	Unmatched(ctx context.Context, each func([]dedup.OwnEvent) error) (ready bool, err error)
	Compared()
}

// KafkaOnly lists the events that Kafka has and the database has lost. It is safe for concurrent use.
type KafkaOnly struct {
	Store      KafkaOnlyStore
	Kafka      KafkaOnlySink
	Translator route.Translator
	ClockSkew  func() time.Duration // PostgreSQL's clock minus the local one
	Log        *zap.Logger

	// InDatabase and Timed are those of relay.Options. InDatabase may be nil.
	InDatabase func(context.Context, []dedup.OwnEvent) (there []bool, certain bool, err error)
	Timed      bool

	summary atomic.Pointer[checkpoint.KafkaOnlySummary]
}

// Summary returns the result of the last Count that succeeded.
func (k *KafkaOnly) Summary() checkpoint.KafkaOnlySummary {
	if summary := k.summary.Load(); summary != nil {
		return *summary
	}
	return checkpoint.KafkaOnlySummary{}
}

// Count reads how many listed events are unresolved.
func (k *KafkaOnly) Count(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	if summary, err := k.Store.KafkaOnly(ctx); err == nil {
		k.summary.Store(&summary)
	}
}

// Begin requests a comparison up to a WAL position. stored is the position of the request that the checkpoint has.
func (k *KafkaOnly) Begin(ctx context.Context, c *Comparison, end, stored pglogrepl.LSN) {
	if end != stored {
		ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
		defer cancel()
		if err := k.Store.CompareTo(ctx, end); err != nil { // only this process knows it then
			k.Log.Warn("cannot record that Kafka may have events that the database lacks", zap.Error(err))
		}
	}
	c.setEnd(end)
}

// List stores the lost events, and ends the comparison. It returns false while more events can arrive again.
func (k *KafkaOnly) List(ctx context.Context, c *Comparison) (done bool, err error) {
	lost := newLostEvents()
	ready, err := k.Kafka.Unmatched(ctx, func(found []dedup.OwnEvent) error { return k.addLost(ctx, c, lost, found) })
	if !ready || err != nil {
		return false, err
	}
	if err := k.store(ctx, lost.all()); err != nil {
		return false, err
	}
	err = continuity.CallStore(ctx, func(ctx context.Context) error { return k.Store.CompareTo(ctx, 0) })
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return false, err
	}
	c.setEnd(0)
	k.Kafka.Compared()
	k.Log.Info("finished checking for events that exist only in Kafka", zap.Int64("kafka_only", lost.total))
	lost.warn(k.Log)
	return true, nil
}

// addLost adds those of the found events that the database lacks.
func (k *KafkaOnly) addLost(ctx context.Context, c *Comparison, lost *lostEvents, found []dedup.OwnEvent) (err error) {
	there, certain := make([]bool, len(found)), false
	if k.InDatabase != nil && len(found) > 0 {
		if there, certain, err = k.InDatabase(ctx, found); err != nil {
			return err
		}
	}
	c.mu.Lock()
	known := c.newest.Add(-commitSlack)
	c.mu.Unlock()
	known = known.Add(-max(k.ClockSkew(), 0)) // a record has no time from the brokers' future, though its commit may
	for i := range found {
		// If the tables cannot be read, what is older than an event that has arrived again was in the database too.
		if !there[i] && (certain || !k.Timed || !found[i].Time.Before(known)) {
			lost.add(&found[i], route.EventID(k.Translator, found[i].Headers), !certain)
		}
	}
	return nil
}

// store writes entries, or logs a sample if there is no table for them.
func (k *KafkaOnly) store(ctx context.Context, list []checkpoint.KafkaOnly) error {
	for piece := range slices.Chunk(list, 1000) {
		err := continuity.CallStore(ctx, func(ctx context.Context) error { return k.Store.NoteKafkaOnly(ctx, piece) })
		if errors.Is(err, checkpoint.ErrNoStore) {
			k.Log.Warn("cannot store the list of Kafka-only events; logging a sample instead", zap.Error(err), zap.Any("events", piece[:min(len(piece), 20)]))
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
