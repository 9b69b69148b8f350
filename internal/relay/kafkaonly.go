package relay

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// A standby that lacked the end of the WAL is promoted, or the database is restored to an
// older state. Then Kafka has events that the database has lost. Nothing is missing in
// Kafka, so the stream goes on. But the operator may have to correct what these events have
// caused elsewhere. So the relay names them.
//
// Such an event lies after the offsets of the checkpoint that the database has. It has not
// come again when the stream has passed the end that the WAL had at the start. Both are also
// true of an event whose position was confirmed, but was not yet in the checkpoint.
// Therefore the relay looks only if there is a sign that the database went back, and it
// leaves out the events that the outbox tables have.

// comparison of Kafka with the database.
type comparison struct {
	mu     sync.Mutex
	to     pglogrepl.LSN // where the WAL ended when the server was first seen so; 0: nothing to compare
	newest time.Time     // commit of the newest event below it that has come again
}

// came is called for each event that was in Kafka and comes again.
func (c *comparison) came(lsn pglogrepl.LSN, commit time.Time) {
	c.mu.Lock()
	if lsn < c.to && commit.After(c.newest) {
		c.newest = commit
	}
	c.mu.Unlock()
}

// wanted says that there is a sign that the database went back, and that Kafka was not compared with it yet.
func (c *comparison) wanted() bool { return c.end() > 0 }

// end is where the WAL ended when that sign was seen; 0: there is none.
func (c *comparison) end() pglogrepl.LSN {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.to
}

// kafkaOnlyCount is what the database says of the events that only Kafka has.
type kafkaOnlyCount struct {
	summary atomic.Pointer[checkpoint.KafkaOnlySummary]
}

func (k *kafkaOnlyCount) known() checkpoint.KafkaOnlySummary {
	if summary := k.summary.Load(); summary != nil {
		return *summary
	}
	return checkpoint.KafkaOnlySummary{}
}

// canCompare reports whether the checkpoint describes this database and this Kafka cluster.
func (t *term) canCompare(h slot.History, c *checkpoint.Checkpoint, cluster string) bool {
	return c != nil && c.LSN > 0 && c.SystemID == h.SystemID && !continuity.AnotherKafka(c.KafkaCluster, cluster) && !t.checkpointer.disabled()
}

// wentBack reports whether the server's history shows a restore or a failover.
func (t *term) wentBack(h slot.History, c *checkpoint.Checkpoint) bool {
	return t.inherited.suspicion.wentBack || c.Timeline != 0 && c.Timeline != h.Timeline
}

// prepareComparison looks for signs that the database lacks events which are in Kafka.
func (t *term) prepareComparison(plan *sink.Recovery, h slot.History, walEnd pglogrepl.LSN, c *checkpoint.Checkpoint, cluster string) {
	if !t.canCompare(h, c, cluster) {
		return
	}
	to := c.CompareTo // another instance did not come to the end of it
	if to == 0 && t.wentBack(h, c) {
		to = walEnd
	}
	// The checkpoint is written a second after an event. One that is much older was restored with its database.
	// A base backup has no slot. So where the slot was missing, a few seconds are sign enough.
	older := clockDifference
	if slices.ContainsFunc(t.gaps.Open(), func(g checkpoint.Gap) bool { return g.Reason == checkpoint.SlotMissing }) {
		older = 2 * checkpointInterval
	}
	plan.Compare = func(ctx context.Context, newest time.Time) bool {
		if to == 0 && t.opt.Timed && !c.SavedAt.IsZero() && newest.Sub(c.SavedAt) > older {
			to = walEnd
		}
		if to == 0 {
			return false
		}
		if to != c.CompareTo {
			call, cancel := context.WithTimeout(ctx, checkpointTimeout)
			defer cancel()
			if err := t.opt.Store.CompareTo(call, to); err != nil { // only this process knows it then
				t.log.Warn("cannot record that Kafka may have events that the database lacks", zap.Error(err))
			}
		}
		t.compare.mu.Lock()
		t.compare.to = to
		t.compare.mu.Unlock()
		return true
	}
}

const (
	// maxNamed is how many events are named one by one; of the others there is a number
	// for each partition.
	maxNamed = 10_000
	// commitSlack is how much earlier a transaction's time may be than that of another one
	// whose commit is before it in the WAL.
	commitSlack = 50 * time.Millisecond
)

// compareKafka names what only Kafka has, once everything has come that can.
func (r *Relay) compareKafka(ctx context.Context) {
	if r.kafka == nil {
		return
	}
	backoff := retry.Backoff{Min: checkpointInterval, Max: 30 * time.Second}
	counted := time.Time{}
	var newerCompared *term
	for wait := checkpointInterval; retry.Wait(ctx, wait) == nil; {
		wait = checkpointInterval
		t := r.current()
		if r.checkpointer.disabled() || !t.started.Load() {
			continue
		}
		if t.compare.wanted() {
			noted, err := t.nameKafkaOnly(ctx)
			if err != nil && ctx.Err() == nil {
				wait = backoff.Next()
				r.log.Warn("cannot yet determine which events exist only in Kafka", zap.Error(err), zap.Duration("retry_in", wait))
			}
			if !noted {
				continue
			}
			backoff.Reset()
			counted = time.Time{}
		}
		if now := r.now(); now.Sub(counted) >= idleInterval {
			call, cancel := context.WithTimeout(ctx, checkpointTimeout)
			sum, err := r.opt.Store.KafkaOnly(call)
			cancel()
			counted = now
			if err == nil {
				r.kafkaOnly.summary.Store(&sum)
			}
		}
		if r.opt.NewerTopics != nil && newerCompared != t {
			if err := t.compareNewerTopics(ctx); err == nil || errors.Is(err, checkpoint.ErrNoStore) {
				newerCompared, counted = t, time.Time{}
			} else if ctx.Err() == nil {
				wait = backoff.Next()
				r.log.Warn("cannot yet check the topics that are newer than the checkpoint", zap.Error(err), zap.Duration("retry_in", wait))
			}
		}
	}
}

// nameKafkaOnly is false when it is not time for that yet.
func (t *term) nameKafkaOnly(ctx context.Context) (noted bool, err error) {
	named := kafkaOnly{more: make(map[sink.Partition]*checkpoint.KafkaOnly)}
	ready, err := t.kafka.Unmatched(ctx, func(found []sink.Unmatched) error { return t.addLost(ctx, &named, found) })
	if !ready || err != nil {
		return false, err
	}
	if err := t.noteKafkaOnly(ctx, named.all()); err != nil {
		return false, err
	}
	if err := callStore(ctx, func(call context.Context) error { return t.opt.Store.CompareTo(call, 0) }); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return false, err
	}
	t.compare.mu.Lock()
	t.compare.to = 0
	t.compare.mu.Unlock()
	t.kafka.Compared()
	t.log.Info("finished checking for events that exist only in Kafka", zap.Int64("kafka_only", named.total))
	named.warn(t.log)
	return true, nil
}

// addLost adds those of the found events that the database lacks.
func (t *term) addLost(ctx context.Context, named *kafkaOnly, found []sink.Unmatched) error {
	there, certain, err := make([]bool, len(found)), false, error(nil)
	if t.opt.InDatabase != nil && len(found) > 0 {
		if there, certain, err = t.opt.InDatabase(ctx, found); err != nil {
			return err
		}
	}
	t.compare.mu.Lock()
	known := t.compare.newest.Add(-commitSlack)
	t.compare.mu.Unlock()
	// A record has no time from the brokers' future, though its commit may.
	now := t.now()
	known = known.Add(-max(t.status.serverNow(now).Sub(now), 0))
	for i := range found {
		// Where the tables do not tell, what is older than an event that has come again
		// was in the database, too.
		if !there[i] && (certain || !t.opt.Timed || !found[i].Time.Before(known)) {
			named.add(&found[i], route.EventID(t.opt.Translator, found[i].Headers), !certain)
		}
	}
	return nil
}

// noteKafkaOnly stores entries, or logs a sample if there is no table for them.
func (t *term) noteKafkaOnly(ctx context.Context, list []checkpoint.KafkaOnly) error {
	for piece := range slices.Chunk(list, 1000) {
		if err := callStore(ctx, func(call context.Context) error { return t.opt.Store.NoteKafkaOnly(call, piece) }); errors.Is(err, checkpoint.ErrNoStore) {
			t.log.Warn("cannot store the list of Kafka-only events; logging a sample instead", zap.Error(err), zap.Any("events", piece[:min(len(piece), 20)]))
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

// kafkaOnly collects events, in the order of each partition.
type kafkaOnly struct {
	list             []checkpoint.KafkaOnly
	more             map[sink.Partition]*checkpoint.KafkaOnly // events beyond the limit: their numbers, without their names
	total, uncertain int64
}

func (k *kafkaOnly) add(u *sink.Unmatched, id string, uncertain bool) {
	k.total++
	if uncertain {
		k.uncertain++
	}
	if more := k.more[u.Partition]; more != nil {
		more.Events++
		return
	}
	e := checkpoint.KafkaOnly{Topic: u.Topic, Partition: u.Number, Offset: u.Offset, Events: 1, Time: u.Time, Uncertain: uncertain}
	if len(k.list) >= maxNamed {
		k.more[u.Partition] = &e
		return
	}
	e.Key, e.EventID = readable(u.Key), readable([]byte(id))
	for _, h := range u.Headers {
		if h.Name == "aggregate_version" {
			e.Version, _ = strconv.ParseInt(string(h.Value), 10, 64)
		}
	}
	k.list = append(k.list, e)
}

func (k *kafkaOnly) warn(log *zap.Logger) {
	if k.total > 0 {
		log.Warn(checkpoint.KafkaOnlySummary{Events: k.total, Uncertain: k.uncertain}.String(), zap.Stringer("hint", health.KafkaOnlyHint))
	}
}

func (k *kafkaOnly) all() []checkpoint.KafkaOnly {
	list := k.list
	for _, more := range k.more {
		list = append(list, *more)
	}
	return list
}

// readable is text that a table can hold.
func readable(b []byte) string {
	return strings.ToValidUTF8(strings.ReplaceAll(string(b), "\x00", ""), "\uFFFD")
}
