package quarantine

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// withKeyHeld is a quarantine in which nothing waits for topic t any more. An operator has replaced an event of key a.
type withKeyHeld struct{ counted }

func (*withKeyHeld) HeldKeys(context.Context, string) ([]checkpoint.Group, error) {
	return []checkpoint.Group{replacedKey}, nil
}

func (*withKeyHeld) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{Groups: []checkpoint.Group{replacedKey}}, nil
}

var replacedKey = checkpoint.Group{Topic: "t", Key: []byte("a")}

// TestI2ReplacedWhileItsTopicIsMissing: the topic goes on, and the sink learns that the key of the replaced event does not. This holds
// also where the last relay has published what waited for the topic.
func TestI2ReplacedWhileItsTopicIsMissing(t *testing.T) {
	t.Parallel()
	topic := []checkpoint.Group{{Topic: "t", All: true}}
	for name, goesOn := range map[string]func(*testKeeper) error{
		"release": func(q *testKeeper) error {
			_, err := q.drainGroups(t.Context(), t.Context(), topic)
			return err
		},
		"start": func(q *testKeeper) error { return q.reloadGroups(t.Context(), topic) },
	} {
		var u usable
		q := newKeeper(t)
		q.sink.Sink = &u
		q.opt.Store = &withKeyHeld{}
		must.OK(t, goesOn(q))
		if len(u.freed) != 1 || len(u.held) != 1 || string(u.held[0].Key) != "a" {
			t.Errorf("%s: %v go on, %v are held", name, u.freed, u.held)
		}
	}
}

// changedTo is a quarantine with an event in the place of another one.
type changedTo struct {
	Store
	event *checkpoint.Quarantined
}

func (c changedTo) Changed(context.Context, int64) (*checkpoint.Quarantined, error) {
	return c.event, nil
}

// TestTimeOfAnOlderRelease: older releases kept the time of a record in milliseconds, and that of its commit in
// microseconds. Where no column gives the time, the application has not chosen it for all that.
func TestTimeOfAnOlderRelease(t *testing.T) {
	t.Parallel()
	committed := time.UnixMicro(1_700_000_000_123_456)
	was := &checkpoint.Quarantined{ID: 1, Topic: "t", Time: committed.Truncate(time.Millisecond), Committed: committed}
	for _, undated := range []bool{true, false} {
		q := newKeeper(t)
		*q.opt = Options{Store: changedTo{event: was}, Undated: undated}
		made, _, err := q.publisher.buildRecord(t.Context(), was)
		if err != nil || made.Dated == undated {
			t.Errorf("released with dated=%t where undated=%t: %v", made.Dated, undated, err)
		}
		row := &sink.Record{Topic: "t", Value: []byte("x"), Time: committed.Add(time.Hour)}
		q.decisions = NewDecisions(&checkpoint.InQuarantine{Decided: map[[16]byte]int64{digest(row, false): 1}}, nil)
		if _, replaced, err := q.ApplyDecision(t.Context(), nil, row, false); err != nil || !replaced || row.Dated == undated {
			t.Errorf("from the table with dated=%t where undated=%t: %v", row.Dated, undated, err)
		}
	}
}

// found is a sink that has all events.
type found struct {
	Sink
	resolved int
}

func (*found) KnowsTopic(string) bool { return true }

func (*found) Stored(_ context.Context, list []*sink.Record) ([]bool, error) {
	return slices.Repeat([]bool{true}, len(list)), nil
}

func (f *found) Resolved(list []*sink.Record) { f.resolved += len(list) }

// failing is a quarantine that notes nothing.
type failing struct {
	Store
	why error
}

func (f failing) Published(context.Context, []int64, string) error { return f.why }

// TestFoundUntilItIsNoted: an event out of quarantine is in Kafka already. Until that is durable, the sink has to
// find it there again, and so has the next relay.
func TestFoundUntilItIsNoted(t *testing.T) {
	t.Parallel()
	var f found
	q := newKeeper(t)
	q.sink.Sink = &f
	for want, why := range []error{errors.New("PostgreSQL does not answer"), nil} {
		q.opt.Store = failing{why: why}
		_, err := q.releaseOne(t.Context())
		if !errors.Is(err, why) || f.resolved != want {
			t.Errorf("%d events are resolved, want %d: %v", f.resolved, want, err)
		}
	}
}

// taking is a sink that publishes at once.
type taking struct {
	found
	of    *testKeeper
	noted bool
}

func (*taking) Stored(_ context.Context, list []*sink.Record) ([]bool, error) {
	return make([]bool, len(list)), nil
}

func (*taking) Outlived(context.Context, []*sink.Record) error { return nil }

func (s *taking) Released(noted bool) { s.noted = noted }

func (s *taking) Release(list []*sink.Record) error {
	if s.of.Releases(list[0].Tag.Tx) {
		s.of.Acked(len(list))
	}
	return nil
}

// TestReleaseLostByAFailover: events are in Kafka, and the new primary does not know of their release. Nothing more is released
// before a new session has looked what Kafka has.
func TestReleaseLostByAFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newKeeper(t)
		kafka := &taking{of: q}
		q.sink.Sink = kafka
		q.opt.Store = failing{why: checkpoint.ErrWentBack}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := q.releaseOne(ctx)
		if !errors.Is(err, checkpoint.ErrWentBack) || kafka.noted {
			t.Errorf("send() = %v, noted: %t", err, kafka.noted)
		}
		if q.publisher.begin(newRelease(nil, nil), []*sink.Record{{}}) {
			t.Error("more is released")
		}
		must.OK(t, q.ReleaseDue(ctx, ctx, &History{}))
		if !q.term.startedOver {
			t.Error("the term goes on")
		}
	})
}

// unforgetting is a quarantine from which nothing can be deleted.
type unforgetting struct{ counted }

func (*unforgetting) Forget(context.Context) error { return errors.New("permission denied") }

// TestFailedForgetIsLogged checks that the failure, which delays an erasure, is a warning and does not end the round.
func TestFailedForgetIsLogged(t *testing.T) {
	t.Parallel()
	q := newKeeper(t)
	q.opt.Store = &unforgetting{}
	core, logs := observer.New(zap.WarnLevel)
	q.Releaser.log = zap.New(core)
	var history History
	for range 2 {
		_, err := q.beginRound(t.Context(), &history)
		must.OK(t, err)
	}
	if logs.Len() != 1 {
		t.Errorf("got the warnings %v, want one", logs.All())
	}
}
