package relay

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// tenRefused is a quarantine with ten events.
type tenRefused struct{ quarantine.Store }

func (tenRefused) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{}, nil
}

func (tenRefused) Reorder(context.Context) error { return nil }

func (tenRefused) Orphans(context.Context) error { return nil }

func (tenRefused) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return &checkpoint.QuarantineSummary{Events: 10}, nil
}

func (tenRefused) NoteOvertaken(context.Context, []checkpoint.Overtaken) (int64, error) {
	return 0, nil
}

func (tenRefused) Due(context.Context) ([]checkpoint.Group, error) { return nil, nil }

func (tenRefused) Forget(context.Context) error { return nil }

type nothingDelivered struct{ quarantine.Sink }

func (nothingDelivered) Delivered(*sink.Record) bool { return false }

func (nothingDelivered) Superseded([]dedup.Digest) map[dedup.Digest]bool { return nil }

func (nothingDelivered) SetAside() {}

func (nothingDelivered) Blocking(bool) {}

func (nothingDelivered) TakeReplaced() []sink.Replaced { return nil }

// empty is a quarantine without events that accepts and forgets new ones.
type empty struct{ quarantine.Store }

func (empty) Keep(context.Context, []checkpoint.Quarantined) error { return nil }
func (empty) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return &checkpoint.QuarantineSummary{}, nil
}

// beginQuarantine turns on the quarantine of a term that has no session.
func (b *bench) beginQuarantine(opt quarantine.Options, kafka quarantine.Sink) {
	b.t.Helper()
	t := b.relay.current()
	t.opt.Quarantine = opt
	t.quarantine = newQuarantine(t, kafka)
	t.pump = newPump(t)
	must.OK(b.t, t.quarantine.Begin(context.Background(), &checkpoint.InQuarantine{}))
}

// setQuarantineFull offers an event to a quarantine with a limit of zero, which refuses or accepts it.
func (b *bench) setQuarantineFull(full bool) {
	b.t.Helper()
	q := b.relay.current().quarantine
	q.KeepBeyondLimits(!full)
	defer q.KeepBeyondLimits(false)
	if err := q.Keep(context.Background(), []sink.Quarantined{{Record: &sink.Record{Topic: "t"}}}); q.Full() != full {
		b.t.Fatalf("the quarantine is full: %t, want %t: %v", q.Full(), full, err)
	}
}

// TestQuarantineIsShownBetweenSessions: an alarm must not end and come again because rows of the
// table are published, or a session begins.
func TestQuarantineIsShownBetweenSessions(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.opt.Quarantine.Store = tenRefused{}
	for session := range 2 {
		q := b.relay.nextTerm(nil).quarantine
		in, err := q.Prepare(t.Context(), 0, 0, &sink.Quarantine{})
		must.OK(t, err)
		if s := b.relay.census.Snapshot(); session > 0 && (s == nil || s.Events != 10) {
			t.Errorf("while session %d begins: %+v", session, s)
		}
		must.OK(t, q.Begin(t.Context(), in))
		if s := b.relay.census.Snapshot(); s == nil || s.Events != 10 {
			t.Errorf("when session %d has begun: %+v", session, s)
		}
	}
}

// TestI2QuarantineWithoutCheckpoint checks that a term without a checkpoint does not start past quarantined events.
func TestI2QuarantineWithoutCheckpoint(t *testing.T) {
	t.Parallel()
	for _, hasEvents := range []bool{true, false} {
		b := withLeft(t, &left{contents: checkpoint.Hidden{Quarantine: hasEvents}})
		b.relay.opt.Quarantine.Store = tenRefused{}
		b.relay.checkpointer.Disable(checkpoint.ErrNoStore)
		_, err := b.relay.nextTerm(nil).quarantine.Prepare(t.Context(), 0, 0, &sink.Quarantine{})
		if errors.Is(err, checkpoint.ErrNoStore) != hasEvents {
			t.Errorf("the quarantine has events: %t, and Prepare returns %v", hasEvents, err)
		}
	}
}

// TestI2QuarantineOffWithEvents: no relay would publish them, and later events of their aggregates would pass them.
func TestI2QuarantineOffWithEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for holds, store := range map[bool]quarantine.Store{true: tenRefused{}, false: empty{}} {
			b := withLeft(t, &left{})
			b.relay.opt.Quarantine = quarantine.Options{Store: store, Off: true}
			b.start()
			b.commit(row{"1", "a", "x"})
			b.await("one or the other", func() bool { return b.relay.Snapshot().Reason == health.QuarantineFails || len(b.kafka.values()) > 0 })
			if published := len(b.kafka.values()); published > 0 == holds {
				t.Errorf("%d events are published, want none: %t", published, holds)
			}
		}
	})
}

// TestNothingIsReleasedBeforeTheClaim: an instance that has the slot again releases nothing before the
// checkpoint is its own again. It would take itself for one that has a successor.
func TestNothingIsReleasedBeforeTheClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.relay.opt.Quarantine.Store = tenRefused{}
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		if first := b.relay.current(); !first.quarantine.On() || !first.replayed.Load() {
			t.Fatal("the first session releases nothing")
		}
		b.refuse(catalog.ErrInUse)
		b.cut()
		b.await("the look after the loss", b.starting)
		if next := b.relay.current(); next.quarantine.On() || next.replayed.Load() {
			t.Error("events are released before the claim")
		}
		b.beginsAnew(l)
	})
}

// TestNothingIsReleasedWhileKafkaIsRead: a release takes some time to begin. Meanwhile the session may have ended,
// and the next one finds out what Kafka has, also of these events.
func TestNothingIsReleasedWhileKafkaIsRead(t *testing.T) {
	t.Parallel()
	r := withLeft(t, &left{}).relay
	r.confirmer.Attach(&stream{server: &server{}}, progress.Session{Claim: r.current().claim})
	q := quarantineTerm{r.current()}
	tx, ok := q.BeginRelease(1)
	if !ok {
		t.Fatal("a session releases nothing")
	}
	q.tracker.Done(tx, 1)
	r.nextTerm(nil)
	if _, ok := q.BeginRelease(1); ok {
		t.Error("what the session before wanted to release is published")
	}
}

// TestLeftInQuarantine: an operator who stops the relay for another tool has to know what that one does not publish.
func TestLeftInQuarantine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		core, logs := observer.New(zap.WarnLevel)
		b.relay.log = zap.New(core)
		b.relay.opt.Quarantine.Store = tenRefused{}
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.stop(nil)
		must.OK(t, b.result())
		if said := logs.FilterMessageSnippet("remain in quarantine").All(); len(said) != 1 || said[0].ContextMap()["events"] != int64(10) {
			t.Errorf("said %v", said)
		}
	})
}

// unsure is the plan of a row whose place is not known.
type unsure struct{ why error }

func (unsure) Place(*decoder.Change) (topic string, key []byte, ok bool) { return "", nil, false }

func (u unsure) Unsure() error { return u.why }

// TestI2RowWithoutAPlaceIsNotSetAside: later events of its aggregate would pass it.
func TestI2RowWithoutAPlaceIsNotSetAside(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.beginQuarantine(quarantine.Options{Store: tenRefused{}}, nothingDelivered{})
	c := &decoder.Change{Kind: decoder.KindInsert, Relation: &decoder.Relation{}, Transaction: &decoder.Transaction{}}
	refused := errors.New("refused")
	for name, test := range map[string]struct {
		placed route.PlacedPlan
		want   error // why the relay holds
	}{
		"a row without a key":       {nil, nil},
		"a key that cannot be made": {unsure{}, nil},
		"a key that nobody knows":   {unsure{errors.New("no value")}, refused},
		"a registry that is away":   {unsure{&event.Reject{Passing: true}}, &event.Reject{Passing: true}},
	} {
		if why := b.relay.current().pump.refusals.buildStandIn(c, test.placed, refused); event.IsRegistryAway(why) != event.IsRegistryAway(test.want) || (why == nil) != (test.want == nil) {
			t.Errorf("%s: the relay holds for %v, want %v", name, why, test.want)
		}
	}
}

// TestStartOverAfterALostRelease checks that the next term keeps the slot, and looks up what the checkpoint lacks.
func TestStartOverAfterALostRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := withLeft(t, &left{}).relay
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(time.Second, quarantineTerm{r.current()}.StartOver)
		select {
		case why := <-r.restart:
			cause, ok := errors.AsType[*continuity.StartOverError](why)
			if !ok {
				t.Fatalf("the session ends with %v", why)
			}
			must.OK(t, r.startOver(ctx, ctx, cause))
			if another, looksUp := r.current().prior(nil).Restored, r.current().suspicion().restored; another || !looksUp {
				t.Errorf("the slot counts as another one: %t; what the checkpoint lacks is looked up: %t", another, looksUp)
			}
		case <-ctx.Done():
			t.Error("the session goes on")
		}
	})
}

// keepsTen is a quarantine with ten events that takes more.
type keepsTen struct {
	tenRefused
	last checkpoint.Quarantined
}

func (k *keepsTen) Keep(_ context.Context, list []checkpoint.Quarantined) error {
	k.last = list[len(list)-1]
	return nil
}

// TestFullQuarantineTakesWhatIsInFlight: a session ends, and the next one begins only when everything in flight is settled. Kafka
// refuses one event, and the quarantine is full. Nothing can be released without a session. The next one can be on a server that lacks
// the event, and gives the position of a polled row to another.
func TestFullQuarantineTakesWhatIsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.kafka.auto = false
		store := &keepsTen{}
		b.relay.opt.Source.Polls, b.relay.opt.Quarantine.Store = true, store // with a limit of zero
		b.rebuild()
		r := b.relay
		q := r.current().quarantine
		b.start()
		b.commit(row{"1", "a", "x"})
		b.awaitRecords(1)
		refused := []sink.Quarantined{{Record: &b.kafka.records[0]}}
		if err := q.Keep(t.Context(), refused); !errors.Is(err, quarantine.ErrFull) {
			t.Fatalf("while events flow: %v", err)
		}
		b.await("the end of the session", func() bool {
			r.restartSession(&continuity.StartOverError{Why: "test"})
			return l.settling.Load()
		})
		must.OK(t, q.Keep(t.Context(), refused))
		if !store.last.Unplaced {
			t.Error("the event keeps its position")
		}
		b.kafka.ack(0)
		b.await("the next session", func() bool { return b.sessions() == 2 && !b.starting() })
		if l.settling.Load() {
			t.Error("the sink still takes it that nothing else comes")
		}
		if err := r.current().quarantine.Keep(t.Context(), refused); !errors.Is(err, quarantine.ErrFull) {
			t.Errorf("in the next session: %v", err)
		}
	})
}

// gone is a quarantine whose tables were dropped and made anew.
type gone struct{ tenRefused }

func (gone) Keep(context.Context, []checkpoint.Quarantined) error { return checkpoint.ErrGone }

// TestCheckpointIsGoneWithAnEventInFlight: only a new session claims the checkpoint, and it begins when everything in flight is settled. The
// event can be kept nowhere until then. So the relay ends, and an operator has to decide nothing before it is started again.
func TestCheckpointIsGoneWithAnEventInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		b.kafka.auto = false
		q := b.relay.current().quarantine
		b.relay.opt.Quarantine = quarantine.Options{Store: gone{}, MaxEvents: 99, MaxBytes: 1000}
		b.start()
		b.commit(row{"1", "a", "x"})
		b.awaitRecords(1)
		if err := q.Keep(t.Context(), []sink.Quarantined{{Record: &b.kafka.records[0]}}); !errors.Is(err, checkpoint.ErrGone) {
			t.Fatalf("kept: %v", err)
		}
		if err := b.result(); !errors.Is(err, checkpoint.ErrGone) || IsFenced(err) || NeedsDecision(err) {
			t.Errorf("the relay ended with %v", err)
		}
	})
}
