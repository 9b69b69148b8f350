package relay

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
)

// failsOnce is a store in which one call about gaps fails.
type failsOnce struct {
	*left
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
		f.gaps = []checkpoint.Gap{g}
	}
	return err
}

func (f *failsOnce) Gaps(ctx context.Context) ([]checkpoint.Gap, error) {
	if err := f.next(); err != nil {
		return nil, err
	}
	return f.left.Gaps(ctx)
}

func (f *failsOnce) RequestAutoRefill(context.Context) error {
	err := f.next()
	f.gaps[0].Requested = err == nil
	return err
}

// TestI2GapComesFirstAfterABrokenConnection: the connection breaks at each step of the preparation. The events of the gap still come before the
// stream. Where the server refuses, the stream goes on (I10).
func TestI2GapComesFirstAfterABrokenConnection(t *testing.T) {
	t.Parallel()
	for failing, step := range []string{"none", "writing the gap", "reading it", "asking for the refill", "reading the request"} {
		for cause, want := range map[error]error{net.ErrClosed: errRefill, &pgconn.PgError{Code: "42501"}: nil} {
			if failing == 0 {
				want = errRefill
			}
			r := withGap(t, failing, cause)
			if err := r.refills.prepare(t.Context()); !errors.Is(err, want) {
				t.Errorf("%s fails with %q: got %v, want %v", step, cause, err, want)
			}
		}
	}
}

// TestI2GapComesFirstAfterAFailedRequest: a request in the background has met the broken connection a moment before.
func TestI2GapComesFirstAfterAFailedRequest(t *testing.T) {
	t.Parallel()
	r := withGap(t, 3, net.ErrClosed)
	if r.refills.request(t.Context()) {
		t.Fatal("the request did not fail")
	}
	if err := r.refills.prepare(t.Context()); !errors.Is(err, errRefill) {
		t.Errorf("got %v, want %v", err, errRefill)
	}
}

// withGap is a relay that has found a gap, and of whose calls one fails.
func withGap(t *testing.T, failing int, cause error) *Relay {
	l := &left{}
	r := withLeft(t, l).relay
	r.opt.Store = &failsOnce{left: l, failing: failing, err: cause}
	r.opt.Refill = func(context.Context, string) (Missing, error) { return noRows{}, nil }
	r.opt.TablesSmall = func(context.Context) (bool, error) { return true, nil }
	r.gaps.note(checkpoint.Gap{From: 100, To: 200, Reason: checkpoint.SlotLost})
	return r
}
