package relay

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestFencedWhileRecoveringEnds: a relay that is fenced while it looks at Kafka does
// not take the id again. Otherwise two relays would fence each other for ever.
func TestFencedWhileRecoveringEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{recovering: func(context.Context) error {
			return &sink.FencedError{TransactionalID: "walpost-7000-walpost", Err: kafkaAnswer{}}
		}}
		b := withLeft(t, l)
		b.start()
		b.commit(row{"1", "a", "x"})
		err := b.result()
		if !IsFenced(err) || NeedsDecision(err) {
			t.Errorf("the relay ended with %v", err)
		}
		want := []string{"load", "open, remembering 0/0", "claim 7000 in k", "recover 0 partitions"}
		if got := l.noted(); !slices.Equal(got, want) {
			t.Errorf("calls %q, want %q", got, want)
		}
		if b.confirmed() != 100 {
			t.Errorf("confirmed %v", b.confirmed())
		}
	})
}

// TestFencedWhileStoppingIsToldSo: a stop that comes at the same time does not
// hide who relays now.
func TestFencedWhileStoppingIsToldSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := make(chan struct{})
		l := &left{recovering: func(ctx context.Context) error {
			close(begun)
			<-ctx.Done()
			return &sink.FencedError{TransactionalID: "walpost-7000-walpost", Err: kafkaAnswer{}}
		}}
		b := withLeft(t, l)
		b.start()
		<-begun
		b.stop(nil)
		if err := b.result(); !IsFenced(err) {
			t.Errorf("the relay ended with %v", err)
		}
	})
}

// announcesClose is a stream that says when Close begins.
type announcesClose struct {
	Stream
	closing chan struct{}
}

func (s announcesClose) Close(ctx context.Context) error {
	close(s.closing)
	return s.Stream.Close(ctx)
}

// TestPumpEndsWhileTheStreamIsClosed: the relay reads the server's answer all the same. The fake
// server fails the test if the relay does not.
func TestPumpEndsWhileTheStreamIsClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun, closing := make(chan struct{}), make(chan struct{})
		b := withLeft(t, &left{recovering: func(ctx context.Context) error {
			close(begun)
			<-closing
			return context.Cause(ctx)
		}})
		open := b.relay.opt.Source.Open
		b.relay.opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (Stream, error) {
			stream, err := open(ctx, begin, expected, consumer)
			return announcesClose{stream, closing}, err
		}
		b.start()
		<-begun
		b.kill()
		if err := b.result(); err != nil {
			t.Errorf("the relay ended with %v", err)
		}
	})
}

// TestKafkaThatRefusesIsNamed: what Kafka answers while the relay looks at it is
// not said of PostgreSQL, and is tried again.
func TestKafkaThatRefusesIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var refuse = make(chan struct{}, 1)
		refuse <- struct{}{}
		held := make(chan health.Snapshot, 1)
		l := &left{}
		b := withLeft(t, l)
		l.recovering = func(context.Context) error {
			select {
			case <-refuse:
				return kafkaAnswer{}
			default:
				held <- b.relay.Snapshot()
				return nil
			}
		}
		b.start()
		b.await("holding", func() bool {
			s := b.relay.Snapshot()
			return s.State == health.Holding && s.Reason == health.KafkaRefuses
		})
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		if s := <-held; s.Ready {
			t.Error("ready before Kafka was read")
		}
	})
}

// TestStopWhileRecovering: the stream is closed in good order. For that, a goroutine
// has to read the server's answer. The fake's Close checks it.
func TestStopWhileRecovering(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := make(chan struct{})
		l := &left{recovering: func(ctx context.Context) error {
			close(begun)
			<-ctx.Done()
			return context.Cause(ctx)
		}}
		b := withLeft(t, l)
		b.start()
		<-begun
		b.commit(row{"1", "a", "x"})
		b.keepalive(0)
		b.stop(errors.New("SIGTERM"))
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if got := b.kafka.values(); len(got) != 0 {
			t.Errorf("submitted %q although Kafka was not read", got)
		}
		if b.confirmed() != 100 {
			t.Errorf("confirmed %v", b.confirmed())
		}
	})
}

// TestHeartbeatUnderWayPutsRecoveryOff: the sink must not be recovered over
// records that it is sending, also where they belong to no transaction.
func TestHeartbeatUnderWayPutsRecoveryOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.kafka.inFlight(1)
		b.refuse(catalog.ErrInUse)
		opened := b.sessions()
		b.cut()
		b.await("the look after the loss", func() bool { return b.sessions() >= opened+2 })
		if b.starting() {
			t.Error("the relay begins anew with a record in flight")
		}
		b.kafka.inFlight(0)
		b.await("a new beginning", b.starting)
		b.beginsAnew(l)
	})
}

// inFlight is what Status will say.
func (k *kafka) inFlight(n int) {
	k.mu.Lock()
	k.status.InFlightRecords = n
	k.mu.Unlock()
}

// TestStoreIsAskedForALimitedTime: a connection that hangs must not hold a
// session for ever.
func TestStoreIsAskedForALimitedTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(50, 0), claimed: leftAt(50, 0), grown: map[sink.Partition]int64{{Topic: "t"}: 5}}
		b := withLeft(t, l)
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.stop(nil)
		must.OK(t, b.result())
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.unbounded {
			t.Error("a call of the store has no deadline")
		}
	})
}

// TestTakenOverAtTheEndIsToldSo: what ended the relay and what it found out are
// there at once, and which is seen first must not be chance.
func TestTakenOverAtTheEndIsToldSo(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 50 {
		r := setup(t).relay.chores
		r.takenOver(&sink.FencedError{Err: kafkaAnswer{}})
		if err := r.run(ctx); !IsFenced(err) {
			t.Fatalf("ended with %v", err)
		}
	}
	if err := setup(t).relay.chores.run(ctx); err != nil {
		t.Errorf("an ordinary end gives %v", err)
	}
}

// TestAnotherRelayBeforeTheClaim: this relay was frozen between the start of its session and its claim of the checkpoint, and
// another one had the slot meanwhile. What that one has published is looked for up to the end of the WAL that a new session
// finds.
func TestAnotherRelayBeforeTheClaim(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		read *checkpoint.Checkpoint
		want []string
	}{
		"with a checkpoint": {leftAt(50, 0), []string{
			"load", "open, remembering 0/32", "claim 7000 in k",
			"load", "open, remembering 0/32", "claim 7000 in k", "recover 1 partitions",
		}},
		"without": {nil, []string{
			"load", "open, remembering 0/0", "claim 7000 in k",
			"load", "open, remembering 0/32", "claim 7000 in k", "recover 1 partitions",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: test.read, claimed: leftAt(50, 0)}
				l.claimed.Epoch = 2
				b := withLeft(t, l)
				b.start()
				_, end := b.commit(row{"1", "a", "x"})
				b.awaitConfirmed(end)
				if diff := cmp.Diff(test.want, l.noted()); diff != "" {
					t.Errorf("calls (-want +got):\n%s", diff)
				}
				if _, err := b.relay.checkpointer.Take(t.Context(), slot.History{}, "k", test.read); !errors.Is(err, progress.ErrClaimedBetween) || b.relay.checkpointer.LastClaim().Uncontested {
					t.Errorf("no other relay has claimed the checkpoint: %v", err)
				}
			})
		})
	}
}
