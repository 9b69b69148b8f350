package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// left is a store and a sink that recovers; it writes down what is asked of it.
type left struct {
	nothingDelivered
	settling atomic.Bool // everything waits for what is in flight

	mu      sync.Mutex
	calls   []string
	loaded  *checkpoint.Checkpoint
	claimed *checkpoint.Checkpoint
	claim   error
	save    error
	saved   []string
	// unreadable is the error of loaded.
	unreadable error
	// recovering answers Recover.
	recovering func(context.Context) error
	unbounded  bool // a call of Load or Claim had no deadline
	plan       sink.Recovery
	gaps       []checkpoint.Gap
	grown      map[sink.Partition]int64
	unmatched  []dedup.OwnEvent
	kafkaOnly  []checkpoint.KafkaOnly
	cluster    *string // the id of Kafka; nil: k
	lost       map[sink.Partition]int64
	hidden     bool          // offsets were saved before a gap was
	silent     dedup.Skipped // do not tell what they have
	since      map[sink.Partition]int64
	foreign    []sink.Partition
	timeline   int32 // of the last checkpoint
	advanced   *checkpoint.Gap

	exact, unrecognizable bool // of sink.Progress
	contents              checkpoint.Hidden
	savedExact            bool // of the last checkpoint
}

func (l *left) note(format string, args ...any) {
	l.mu.Lock()
	l.calls = append(l.calls, fmt.Sprintf(format, args...))
	l.mu.Unlock()
}

// saves returns the number of writes.
func (l *left) saves() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.saved)
}

func (l *left) noted() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.calls)
}

func (l *left) Load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	l.note("load")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bound(ctx)
	return l.loaded, l.unreadable
}

// bound looks whether a call can hang. l.mu is held.
func (l *left) bound(ctx context.Context) {
	if _, ok := ctx.Deadline(); !ok {
		l.unbounded = true
	}
}

func (l *left) ClaimAfter(ctx context.Context, _ int64, of checkpoint.Checkpoint, _ string) (*checkpoint.Checkpoint, error) {
	l.note("claim %s in %s", of.SystemID, of.KafkaCluster)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bound(ctx)
	l.loaded = l.claimed
	return l.claimed, l.claim
}

func (l *left) Save(_ context.Context, c checkpoint.Checkpoint, _ bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timeline = c.Timeline; l.save == nil {
		l.saved = append(l.saved, strings.TrimSuffix(fmt.Sprint(c.LSN, " ", c.Offsets, " without ", c.Foreign), " without []"))
		l.savedExact = c.Exact
		l.hidden = l.hidden || len(c.Offsets) > 0 && len(l.gaps) == 0
	}
	return l.save
}

func (l *left) NoteGap(_ context.Context, g checkpoint.Gap) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaps = append(l.gaps, g)
	return l.save
}

func (l *left) Gaps(context.Context) ([]checkpoint.Gap, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.gaps), nil
}

func (l *left) Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return nil, nil
}

func (l *left) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) {
	return nil, nil
}

func (l *left) LeftOut(context.Context, uint32, uint32, int) (bool, error)            { return false, nil }
func (l *left) Refilled(context.Context, []checkpoint.Gap, checkpoint.Backfill) error { return nil }
func (l *left) Refilling(context.Context, int64) error                                { return nil }
func (l *left) Maintenance(context.Context) (*checkpoint.Maintenance, error)          { return nil, nil }
func (l *left) RequestAutoRefill(context.Context) error                               { return nil }
func (l *left) Deleted(context.Context, []uint32) (checkpoint.Deletions, error) {
	return checkpoint.Deletions{In: "1", All: true}, nil
}
func (l *left) GonePartitions(context.Context, []uint32) ([]checkpoint.GonePartition, error) {
	return nil, nil
}
func (l *left) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return nil, nil
}
func (l *left) KeepDeleted(context.Context, checkpoint.Deletions) error                   { return nil }
func (l *left) RefillFailed(context.Context, []checkpoint.Gap, checkpoint.Backfill) error { return nil }

func (l *left) NoteSnapshotProgress(context.Context, string) error { return nil }

func (l *left) Ends() map[sink.Partition]int64 { return nil }

func (l *left) WaitedInVain(context.Context, []string) error { return nil }

func (l *left) CompareTo(_ context.Context, lsn pglogrepl.LSN) error {
	l.note("compare to %s", lsn)
	return nil
}

func (l *left) NoteAdvanced(_ context.Context, gap *checkpoint.Gap) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanced = gap
	l.saved = append(l.saved, fmt.Sprint("advanced ", gap != nil))
	return l.save
}

func (l *left) StatsPeriod(context.Context) (string, error) { return "", nil }

func (l *left) Usable(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.claim
}

func (l *left) WrittenUpTo(context.Context) (pglogrepl.LSN, error)  { return 0, nil }
func (l *left) Hidden(context.Context) (checkpoint.Hidden, error)   { return l.contents, nil }
func (l *left) StandbysNeed(context.Context) (pglogrepl.LSN, error) { return 0, nil }

func (l *left) NoteKafkaOnly(_ context.Context, list []checkpoint.KafkaOnly) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kafkaOnly = append(l.kafkaOnly, list...)
	return nil
}

func (l *left) KafkaOnly(context.Context) (k checkpoint.KafkaOnlySummary, err error) { return k, nil }

func (l *left) Unmatched(_ context.Context, each func([]dedup.OwnEvent) error) (bool, error) {
	return true, each(l.unmatched)
}

func (l *left) Compared() { l.note("compared") }

func (l *left) Foreign() []sink.Partition {
	l.mu.Lock()
	defer l.mu.Unlock()
	foreign := l.foreign
	l.foreign = nil
	return foreign
}

func (*left) LookAtEnds(context.Context) {}

// FindLost takes as long as the caller waits, as with a partition that has no leader.
func (l *left) FindLost(ctx context.Context) bool {
	l.mu.Lock()
	lost := len(l.lost) > 0
	l.mu.Unlock()
	if lost {
		<-ctx.Done()
	}
	return lost
}

func (l *left) Lost() map[sink.Partition]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	lost := l.lost
	l.lost = nil
	return lost
}

func (l *left) Close(context.Context) {}
func (l *left) Settling(on bool)      { l.settling.Store(on) }

func (*left) SendUntil(time.Time)            {}
func (*left) SendWhileHeld(func() time.Time) {}
func (*left) ExtendUntil(time.Time)          {}
func (*left) AwaitsPermission() bool         { return false }

func (*left) HeldBack() error                                                    { return nil }
func (*left) NoteUnpublished(context.Context, []byte) error                      { return nil }
func (*left) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error) { return nil, nil }
func (*left) TopicsWithoutID(context.Context, string) ([]string, error)          { return nil, nil }
func (*left) KeepTopicIDs(context.Context, string, map[string]string) error      { return nil }
func (*left) MadeAnew(string)                                                    {}

// TopicIDs is the store's. The sink's has other arguments, see leftKafka.
func (*left) TopicIDs(context.Context, string) (map[string]string, error) { return nil, nil }

// leftKafka is the Kafka of a left.
type leftKafka struct{ *left }

func (leftKafka) Wait(sink.Waiting) {}

func (leftKafka) TopicIDs(context.Context, []string) (map[string]string, error) { return nil, nil }

func (l *left) Recover(ctx context.Context, plan sink.Recovery) error {
	l.note("recover %d partitions", len(plan.Offsets))
	l.mu.Lock()
	l.plan = plan
	recovering := l.recovering
	l.mu.Unlock()
	if recovering != nil {
		return recovering(ctx)
	}
	return nil
}

func (*left) Cut(uint64) {}

func (l *left) Progress(uint64) sink.Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lost) > 0 {
		return sink.Progress{}
	}
	return sink.Progress{Grown: l.grown, Exact: l.exact, Unrecognizable: l.unrecognizable}
}

func (l *left) HasCopies() bool { return false }

func (l *left) ExpectReuse(r sink.Reuse) sink.Reuse { return r }

func (l *left) ScanSettled(uint64) bool { return false }

func (l *left) ReplayOver(uint64)                                                    {}
func (l *left) LookAhead([]string)                                                   {}
func (*left) AdmitScanned(context.Context, *sink.Recovery, map[sink.Partition]int64) {}

func (l *left) ClusterID(context.Context) (string, error) {
	if l.cluster != nil {
		return *l.cluster, nil
	}
	return "k", nil
}

func (l *left) OffsetsSince(_ context.Context, s dedup.Since) (map[sink.Partition]int64, error) {
	if len(l.silent) > 0 {
		return make(map[sink.Partition]int64), &dedup.SkippedError{Skipped: l.silent}
	}
	since := maps.Clone(l.since)
	maps.DeleteFunc(since, func(p sink.Partition, _ int64) bool { return s.Topics != nil && !s.Topics(p.Topic) })
	return since, nil
}

// TestSilentPartitionStopsNothing: the checkpoint is of another Kafka cluster, and a partition of this one
// does not tell where to begin to look. The sink is told to look at all of it, and events flow.
func TestSilentPartitionStopsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0), claimed: leftAt(50, 0), silent: dedup.Skipped{{Topic: "t", Number: 1}: errors.New("no leader")}}
		l.loaded.KafkaCluster, l.claimed.KafkaCluster = "other", "other"
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		defer l.mu.Unlock()
		if want := map[sink.Partition]int64{{Topic: "t", Number: 1}: 0}; !maps.Equal(l.plan.Offsets, want) {
			t.Errorf("offsets %v, want %v", l.plan.Offsets, want)
		}
	})
}

// TestRestartKeepsTheAge: the server may read much WAL again before it sends anything to a new relay. Until then
// the age of the oldest event counts from what the last relay has left, and the next relay is told the same.
func TestRestartKeepsTheAge(t *testing.T) {
	t.Parallel()
	for name, known := range map[string]bool{"with a checkpoint": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{}
				if known {
					l.loaded, l.claimed = leftAt(100, 0), leftAt(100, 0)
					l.loaded.Unpublished = new(time.Hour)
				}
				b := withLeft(t, l)
				b.start()
				b.await("the relay to be ready", func() bool { return b.relay.Snapshot().Ready })
				s, next := b.relay.Snapshot(), b.relay.backlog.unpublished()
				if s.State != health.CatchingUp || !s.AgeKnown || s.AgeExact || s.AgeAtLeast == known || known != (s.Age >= time.Hour) {
					t.Errorf("%s, age %s: known %t, exact %t, at least %t", s.State, s.Age, s.AgeKnown, s.AgeExact, s.AgeAtLeast)
				}
				if known != (next != nil && *next >= time.Hour) {
					t.Errorf("the next relay is told %v", next)
				}
				b.keepalive(0)
				b.await("an age of zero", func() bool { s := b.relay.Snapshot(); return s.AgeExact && s.Age == 0 })
				if next = b.relay.backlog.unpublished(); next == nil || *next >= time.Hour {
					t.Errorf("the next relay is told %v after all was published", next)
				}
			})
		})
	}
}

// withLeft is a bench whose relay finds what is left there, and writes down from
// where each session starts.
func withLeft(t *testing.T, l *left) *bench {
	b := setup(t)
	b.kafka.auto = true
	b.useKafka(leftKafka{l})
	b.useStore(l)
	open := b.relay.opt.Source.Open
	b.relay.opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (Stream, error) {
		if err := begin.Before(); err != nil {
			return nil, err
		}
		var at pglogrepl.LSN
		if c := begin.(*resume).loading.c; c != nil {
			at = c.LSN
		}
		l.note("open, remembering %s", at)
		return open(ctx, begin, expected, consumer)
	}
	return b
}

func leftAt(lsn pglogrepl.LSN, partitions ...int32) *checkpoint.Checkpoint {
	c := &checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: lsn, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{}}
	for _, p := range partitions {
		c.Offsets[checkpoint.Partition{Topic: "t", Number: p}] = 10
	}
	return c
}

// The checkpoint is claimed before Kafka is asked anything, and what is made of
// it is what the claim gave: the predecessor went on after the first look.
func TestClaimComesBeforeTheFence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0), claimed: leftAt(90, 0, 1, 2)}
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		want := []string{"load", "open, remembering 0/32", "claim 7000 in k", "recover 3 partitions"}
		if diff := cmp.Diff(want, l.noted()); diff != "" {
			t.Errorf("calls (-want +got):\n%s", diff)
		}
	})
}

// A position that the predecessor saved after the first look, and that the slot
// does not have, is where the session has to start.
func TestCheckpointMovesWhileTheSlotIsTaken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0), claimed: leftAt(120, 0)}
		b := withLeft(t, l)
		b.start()
		b.commit(row{"1", "a", "x"})
		b.awaitRecords(1)
		want := []string{
			"load", "open, remembering 0/32", "claim 7000 in k",
			"load", "open, remembering 0/78", "claim 7000 in k", "recover 1 partitions",
		}
		if diff := cmp.Diff(want, l.noted()); diff != "" {
			t.Errorf("calls (-want +got):\n%s", diff)
		}
	})
}

// TestTakenOverRelayEnds: a relay stops publishing when it finds that another one has
// claimed the checkpoint. It finds that on the timer, or before the first record to a
// partition.
func TestTakenOverRelayEnds(t *testing.T) {
	t.Parallel()
	taken := fmt.Errorf("%w: other has claimed it", checkpoint.ErrTakenOver)
	for _, test := range []struct {
		name  string
		spoil func(t *testing.T, l *left)
	}{
		{"timer", func(_ *testing.T, l *left) {
			l.mu.Lock()
			l.save, l.grown = taken, map[sink.Partition]int64{{Topic: "t"}: 5}
			l.mu.Unlock()
		}},
		{"register", func(t *testing.T, l *left) {
			l.mu.Lock()
			l.save = taken
			register := l.plan.Register
			l.mu.Unlock()
			if err := register(t.Context(), map[sink.Partition]int64{{Topic: "t", Number: 7}: 0}); !errors.Is(err, checkpoint.ErrTakenOver) {
				t.Errorf("register: %v", err)
			}
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{}
				b := withLeft(t, l)
				b.start()
				_, end := b.commit(row{"1", "a", "x"})
				b.awaitConfirmed(end)
				test.spoil(t, l)
				err := b.result()
				if !IsFenced(err) || !errors.Is(err, checkpoint.ErrTakenOver) {
					t.Fatalf("the relay ended with %v", err)
				}
				if problem.Hint(err) == "" {
					t.Error("no hint")
				}
				if NeedsDecision(err) {
					t.Error("a decision is asked for")
				}
			})
		})
	}
}

// Without the right to claim, the relay says so, uses what it may read, and
// makes nothing known.
func TestClaimDenied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0, 1), claim: fmt.Errorf("claim checkpoint: %w: permission denied", checkpoint.ErrNoStore)}
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		want := []string{"load", "open, remembering 0/32", "claim 7000 in k", "recover 2 partitions"}
		if diff := cmp.Diff(want, l.noted()); diff != "" {
			t.Errorf("calls (-want +got):\n%s", diff)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.plan.Register != nil {
			t.Error("partitions would be registered")
		}
		if why := b.relay.checkpointer.WhyOff(); why.String() != "claim checkpoint: no checkpoint table: permission denied" {
			t.Errorf("why: %q", why)
		}
	})
}

// beginsAnew lets the server open streams again, and demands that the relay claims
// and recovers before it delivers.
func (b *bench) beginsAnew(l *left) {
	b.t.Helper()
	b.refuse(nil)
	_, end := b.commit(row{"2", "a", "y"})
	b.awaitConfirmed(end)
	calls := l.noted()
	if want := []string{"claim 7000 in k", "recover 0 partitions"}; !slices.Equal(calls[len(calls)-2:], want) {
		b.t.Errorf("the last calls are %q", calls)
	}
}

// An instance that had the slot before, and has it again, claims again; nothing is
// saved in between under a claim that may be gone.
func TestNothingIsSavedBeforeTheClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		register := l.plan.Register
		l.mu.Unlock()
		b.refuse(catalog.ErrInUse)
		b.cut()
		b.await("the look after the loss", func() bool {
			calls := l.noted()
			return b.starting() && len(calls) > 5 && calls[len(calls)-1] == "open, remembering 0/0" && calls[len(calls)-2] == "load"
		})
		if err := register(t.Context(), map[sink.Partition]int64{{Topic: "t", Number: 7}: 0}); err == nil {
			t.Error("a partition was made known by an instance that waits")
		}
		b.beginsAnew(l)
		if err := register(t.Context(), map[sink.Partition]int64{{Topic: "t", Number: 8}: 0}); err == nil {
			t.Error("a partition was made known with its end from before the claim")
		}
		l.mu.Lock()
		registerProducers := l.plan.RegisterProducers
		l.mu.Unlock()
		must.OK(t, registerProducers(t.Context(), nil))
		l.mu.Lock()
		defer l.mu.Unlock()
		if all := fmt.Sprint(l.saved); strings.Contains(all, "{t 7}") || strings.Contains(all, "{t 8}") {
			t.Errorf("saved after the claim: %s", all)
		}
	})
}

// TestCheckpointUnreadable: a stream that was opened meanwhile is given up with
// the checkpoint, and nothing is read without it.
func TestCheckpointUnreadable(t *testing.T) {
	t.Parallel()
	l := &left{unreadable: errors.New("cut")}
	b := setup(t)
	b.kafka.auto = true
	b.useKafka(leftKafka{l})
	b.useStore(l)
	if err := b.relay.attempt(t.Context(), t.Context()); !errors.Is(err, l.unreadable) {
		t.Fatalf("session ended with %v, want the store's error", err)
	}
	if diff := cmp.Diff([]string{"load"}, l.noted()); diff != "" {
		t.Error(diff)
	}
	if b.relay.publication.expected != nil {
		t.Error("the session began all the same")
	}
}

func TestTopicsOfCheckpoint(t *testing.T) {
	t.Parallel()
	c := &checkpoint.Checkpoint{Offsets: map[checkpoint.Partition]int64{{Topic: "a"}: 1, {Topic: "a", Number: 1}: 1, {Topic: "b"}: 1}}
	names := topicsOf(c)
	slices.Sort(names)
	if diff := cmp.Diff([]string{"a", "b"}, names); diff != "" {
		t.Error(diff)
	}
	for i := range 2 * sink.MaxLookAhead {
		c.Offsets[checkpoint.Partition{Topic: fmt.Sprint(i)}] = 1
	}
	if n := len(topicsOf(c)); n != sink.MaxLookAhead {
		t.Errorf("%d topics, want at most %d", n, sink.MaxLookAhead)
	}
}

// Offsets say what need not come again from the position on that is saved with them. A
// partition that is new while there is no stream is saved without a position, and so alone.
func TestProgressGoesWithItsPosition(t *testing.T) {
	l := &left{save: errors.New("the server is away")}
	r := withLeft(t, l).relay
	r.holdCheckpoint()
	write := func(mark pglogrepl.LSN, offsets map[sink.Partition]int64) {
		t.Helper()
		if err := r.write(t.Context(), mark, offsets); (err != nil) != (l.save != nil) {
			t.Fatal(err)
		}
	}
	write(100, map[sink.Partition]int64{{Topic: "t"}: 15})
	l.save = nil
	write(0, map[sink.Partition]int64{{Topic: "new"}: 3})
	write(100, nil)
	if diff := cmp.Diff([]string{"0/0 map[{new 0}:3]", "0/64 map[{t 0}:15]"}, l.saved); diff != "" {
		t.Errorf("saved (-want +got):\n%s", diff)
	}
}

// TestForeignPartitionsAreForgotten: also when that could not be written at first, but for those that have got
// an event since.
func TestForeignPartitionsAreForgotten(t *testing.T) {
	t.Parallel()
	l := &left{save: errors.New("the server is away"), foreign: []sink.Partition{{Topic: "theirs"}, {Topic: "ours"}}}
	r := withLeft(t, l).relay
	r.holdCheckpoint()
	if err := r.write(t.Context(), 100, nil); err == nil {
		t.Fatal("written")
	}
	l.save = nil
	for _, offsets := range []map[sink.Partition]int64{{{Topic: "ours"}: 3}, nil} {
		must.OK(t, r.write(t.Context(), 100, offsets))
	}
	if diff := cmp.Diff([]string{"0/64 map[{ours 0}:3] without [{theirs 0}]", "0/64 map[]"}, l.saved); diff != "" {
		t.Errorf("saved (-want +got):\n%s", diff)
	}
}

// TestKafkaClusterIsCompared: what was published to another cluster is a gap. One that gives no
// id is never another one, and its partitions are read as before.
func TestKafkaClusterIsCompared(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before, now string
		partitions  []int32
		gap         bool
		read        int
	}{
		"the same":           {"k", "k", []int32{0}, false, 1},
		"another":            {"k", "l", []int32{0}, true, 0},
		"nothing was there":  {"k", "l", nil, false, 0},
		"it gives no id":     {"k", "", []int32{0}, false, 1},
		"it gave no id then": {"", "l", []int32{0}, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(50, c.partitions...), cluster: &c.now}
				l.loaded.KafkaCluster = c.before
				l.claimed = l.loaded
				b := withLeft(t, l)
				b.start()
				_, end := b.commit(row{"1", "a", "x"})
				b.awaitConfirmed(end)
				gaps := b.relay.gaps.Open()
				if got := len(gaps) == 1 && gaps[0].Reason == checkpoint.AnotherKafka; got != c.gap || len(gaps) > 1 {
					t.Errorf("gaps: %v", gaps)
				}
				l.mu.Lock()
				defer l.mu.Unlock()
				if len(l.plan.Offsets) != c.read {
					t.Errorf("reads %v", l.plan.Offsets)
				}
			})
		})
	}
}

// TestI9KafkaGapOfAnotherCluster: the gap that another relay has noted for its own Kafka cluster is
// known here, and was closed a moment ago. It does not hide what this cluster lacks.
func TestI9KafkaGapOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0)}
		l.loaded.KafkaCluster = "theirs"
		l.claimed = l.loaded
		b := withLeft(t, l)
		l.gaps = []checkpoint.Gap{{ID: 1, To: 40, Reason: checkpoint.AnotherKafka, Detail: "from k to theirs"}}
		must.OK(t, b.relay.gaps.Reload(t.Context()))
		l.gaps = nil
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.gaps) != 1 || l.gaps[0].Lengthened || !strings.Contains(l.gaps[0].Detail, "theirs, and this one is k") {
			t.Errorf("noted: %+v, want a new gap", l.gaps)
		}
	})
}

// TestNothingIsSavedAfterTheLastCheckpoint: it says that no relay confirms anything any more. With an older position,
// the next relay would take the slot for one that an operator has moved.
func TestNothingIsSavedAfterTheLastCheckpoint(t *testing.T) {
	t.Parallel()
	l := &left{}
	b := withLeft(t, l)
	r := b.relay
	r.holdCheckpoint()
	if err := r.write(t.Context(), 110, nil); err != nil || len(l.saved) != 1 {
		t.Fatalf("before the end: %v, %q", err, l.saved)
	}
	_, err := r.checkpointer.WriteLast(t.Context())
	must.OK(t, err)
	if err := r.write(t.Context(), 120, nil); err != nil || len(l.saved) != 2 {
		t.Errorf("at the end: %v, %q", err, l.saved)
	}
}

// TestI9LossKnownAtTheEnd: the sink has found that Kafka lacks what it had acknowledged, and still looks at
// the other partitions when the relay is stopped. Or it has just begun to publish to another cluster. However
// the relay ends, the gap is written, and before the last checkpoint is.
func TestI9LossKnownAtTheEnd(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*bench){
		"everything is delivered": func(b *bench) { b.stop(nil) },
		"no time is left":         func(b *bench) { b.kill() },
		"there is no stream": func(b *bench) {
			b.refuse(errors.New("away"))
			b.cut()
			b.await("the end of the session", func() bool { return !b.relay.confirmer.OnProvenStream() })
			b.stop(nil)
		},
	} {
		for _, reason := range []string{checkpoint.KafkaLost, checkpoint.AnotherKafka} {
			t.Run(name+", "+reason, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					l := &left{}
					b := withLeft(t, l)
					b.start()
					_, at := b.commit(row{"1", "a", "x"})
					b.awaitConfirmed(at)
					l.mu.Lock()
					l.grown = map[sink.Partition]int64{{Topic: "t"}: 50}
					if reason == checkpoint.KafkaLost {
						l.lost = map[sink.Partition]int64{{Topic: "t"}: 0}
					} else {
						b.kafka.updateStatus(func(status *sink.Status) { status.Cluster = "l" })
					}
					l.mu.Unlock()
					end(b)
					_ = b.result()
					l.mu.Lock()
					defer l.mu.Unlock()
					if len(l.gaps) == 0 || l.gaps[0].Reason != reason {
						t.Errorf("gaps: %+v", l.gaps)
					}
					if l.hidden {
						t.Error("offsets that hide the loss were saved before the gap")
					}
				})
			})
		}
	}
}

// write saves a checkpoint for the current term.
func (r *Relay) write(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	return r.checkpointer.Write(ctx, r.current().claim, mark, offsets)
}

// holdCheckpoint lets the current term write without a start.
func (r *Relay) holdCheckpoint() {
	r.checkpointer.Adopt(progress.Taken{}, progress.Scan{}, slot.History{}, "")
}

// TestMissingCheckpointIsLoggedOnlyWithSlot: before init, the relay reports only the missing slot.
func TestMissingCheckpointIsLoggedOnlyWithSlot(t *testing.T) {
	t.Parallel()
	for slotError, want := range map[error]int{nil: 1, catalog.ErrInUse: 1, slot.ErrNotFound: 0} {
		synctest.Test(t, func(t *testing.T) {
			core, logs := observer.New(zap.WarnLevel)
			b := setupWithLog(t, zap.New(core))
			b.useStore(&left{unreadable: checkpoint.ErrNoStore})
			if slotError != nil {
				b.refuse(&problem.Error{Kind: slotError})
			}
			b.start()
			time.Sleep(3 * time.Second)
			if got := logs.FilterField(zap.Error(checkpoint.ErrNoStore)).Len(); got != want {
				t.Errorf("with the slot's error %v: got %d warnings, want %d", slotError, got, want)
			}
		})
	}
}
