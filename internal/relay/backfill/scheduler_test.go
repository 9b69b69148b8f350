package backfill

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// failsOnce is a store in which one call about gaps fails.
type failsOnce struct {
	store
	gaps           []checkpoint.Gap
	calls, failing int
	err            error
}

func (f *failsOnce) next() error {
	if f.calls++; f.calls == f.failing {
		return f.err
	}
	return nil
}

func (f *failsOnce) NoteGap(_ context.Context, g checkpoint.Gap) error {
	err := f.next()
	if err == nil {
		g.ID = 1
		f.gaps = []checkpoint.Gap{g}
	}
	return err
}

func (f *failsOnce) Gaps(context.Context) ([]checkpoint.Gap, error) {
	return slices.Clone(f.gaps), f.next()
}

func (*failsOnce) Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return nil, nil
}

func (f *failsOnce) RequestAutoRefill(context.Context) error {
	err := f.next()
	f.gaps[0].Requested = err == nil
	return err
}

type smallSource struct{ Source }

func (smallSource) Small(context.Context, Selection) (bool, error) { return true, nil }

type idleRelay struct{}

func (idleRelay) StreamsFirst(checkpoint.Gap) bool { return false }
func (idleRelay) QuarantineFull() bool             { return false }
func (idleRelay) Passed(checkpoint.Gap) bool       { return true }

// withGap returns a scheduler with an unwritten gap, and a store in which one call fails.
func withGap(failing int, cause error) *Scheduler {
	store := &failsOnce{failing: failing, err: cause}
	gaps := continuity.NewBook(continuity.BookOptions{Store: store, Describe: func(*checkpoint.Gap) {}, Log: zap.NewNop(), Now: time.Now})
	gaps.Note(checkpoint.Gap{From: 100, To: 200, Reason: checkpoint.SlotLost, PublishedBefore: "700"})
	return NewScheduler(SchedulerOptions{Source: smallSource{}, Store: store, Gaps: gaps, Relay: idleRelay{}, Log: zap.NewNop(), Now: time.Now})
}

// TestI2GapComesFirstAfterABrokenConnection: the connection breaks at each step of the preparation. The events of the gap still come before the
// stream. Where the server refuses, the stream goes on (I10).
func TestI2GapComesFirstAfterABrokenConnection(t *testing.T) {
	t.Parallel()
	for failing, step := range []string{"none", "writing the gap", "reading it", "asking for the refill", "reading the request"} {
		for cause, want := range map[error]error{net.ErrClosed: ErrDue, &pgconn.PgError{Code: "42501"}: nil} {
			if failing == 0 || step == "reading the request" { // Check reads it again
				want = ErrDue
			}
			s := withGap(failing, cause)
			if err := s.Check(t.Context()); !errors.Is(err, want) {
				t.Errorf("%s fails with %q: got %v, want %v", step, cause, err, want)
			}
		}
	}
}

// TestI2GapComesFirstAfterAFailedRequest: a request in the background has met the broken connection a moment before.
func TestI2GapComesFirstAfterAFailedRequest(t *testing.T) {
	t.Parallel()
	s := withGap(3, net.ErrClosed)
	if s.Request(t.Context()); s.lastErr == "" {
		t.Fatal("the request did not fail")
	}
	if err := s.Check(t.Context()); !errors.Is(err, ErrDue) {
		t.Errorf("got %v, want %v", err, ErrDue)
	}
}

// stuckSource answers only when the caller gives up.
type stuckSource struct{ Source }

func (stuckSource) Small(ctx context.Context, _ Selection) (bool, error) {
	<-ctx.Done()
	return false, ctx.Err()
}

// TestWaitForTheSourceCanBeCancelled: a background request that hangs does not delay the end of a session.
func TestWaitForTheSourceCanBeCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := withGap(0, nil)
		s.opt.Source = stuckSource{}
		go s.Request(t.Context())
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Check(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Check: got %v, want the context's error", err)
		}
	})
}

// largeB is a source in which the table b is too large for an automatic backfill.
type largeB struct{ Source }

func (largeB) Small(_ context.Context, s Selection) (bool, error) {
	return !s.HasTable(definition(2, "b")), nil
}

// TestLargeTables checks that only the tables to read count, and that a gap which is left to the operator is reported as late.
func TestLargeTables(t *testing.T) {
	t.Parallel()
	s := withGap(0, nil)
	s.opt.Source = largeB{}
	if err := s.Check(t.Context()); err != nil || s.Poll(t.Context()) || s.Late(s.opt.Gaps.Open()) == nil {
		t.Errorf("gap of all tables: got %v, want the stream to go on with a finding", err)
	}
	plan, _ := Next([]checkpoint.Gap{
		{ID: 1, Reason: checkpoint.PublicationChanged, Tables: []string{"public.b"}},
		{ID: 2, Reason: checkpoint.PublicationChanged, Tables: []string{"public.c"}},
	})
	if large, err := s.TooLarge(t.Context(), plan); err != nil || len(large) != 1 || large[0].ID != 1 {
		t.Errorf("too large: %v, %v", large, err)
	}
}

// TestLostSlotHasNoSizeLimit checks that LogRecovery lifts the limit only for the gaps of a lost slot.
func TestLostSlotHasNoSizeLimit(t *testing.T) {
	t.Parallel()
	s := withGap(0, nil)
	logged := 0
	s.opt.Source, s.opt.LogRecovery = largeB{}, func(context.Context) { logged++ }
	if err := s.Check(t.Context()); !errors.Is(err, ErrDue) || logged != 1 {
		t.Errorf("got %v and %d log entries, want %v and 1", err, logged, ErrDue)
	}
	for reason, want := range map[string]int{
		checkpoint.SlotMissing: 0, checkpoint.SlotLost: 0, checkpoint.Released: 0, checkpoint.Upgraded: 1, checkpoint.PublicationChanged: 1,
	} {
		plan, _ := Next([]checkpoint.Gap{{Reason: reason, PublishedBefore: "700"}})
		if large, err := s.TooLarge(t.Context(), plan); err != nil || len(large) != want {
			t.Errorf("%s: %d gaps are too large, want %d: %v", reason, len(large), want, err)
		}
	}
}
