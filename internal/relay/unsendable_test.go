package relay

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestUnsendableRow: a row at which the server itself fails is named with its transaction.
func TestUnsendableRow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		_, end := b.commit(row{"1", "a", "one"})
		b.mu.Lock()
		b.add(999, beginMessage(800))
		b.fault = &problem.Error{Kind: slot.ErrUnsendable, Text: "PostgreSQL cannot send a row", Fix: problem.Plain("upgrade it")}
		b.mu.Unlock()
		b.start()
		b.awaitConfirmed(end)
		b.await("holding", func() bool { return b.relay.Snapshot().Reason == health.UnsendableRow })
		s := b.relay.Snapshot()
		if !strings.Contains(s.Detail, "committed at 0/320") || !strings.HasPrefix(s.Hint.String(), "upgrade it; if that does not help: stop") || !strings.Contains(s.Hint.String(), "slot advance --to 0/321 ") || s.Ready {
			t.Errorf("detail %q, hint %q, ready %v", s.Detail, s.Hint, s.Ready)
		}
		if b.confirmed() != end {
			t.Errorf("confirmed %v, want %v", b.confirmed(), end)
		}
	})
}

// TestUnsendableHints: each hint passes as little as it can, and speaks of a table only where there is one.
func TestUnsendableHints(t *testing.T) {
	t.Parallel()
	for _, noTable := range []bool{false, true} {
		for want, e := range map[string]*unsendableError{
			"--to 0/321 ": newUnsendableError(&problem.Error{Err: &catalog.Cause{MessageEnd: 0x200}}, &decoder.Transaction{CommitLSN: 0x320}, noTable),
			"--to 0/200 ": newUnsendableError(&problem.Error{Err: &catalog.Cause{MessageEnd: 0x200}}, nil, noTable),
			"--leave-gap": newUnsendableError(&problem.Error{}, nil, noTable),
		} {
			if h := problem.Hint(e); !strings.Contains(h, want) || noTable && (strings.Contains(h, "table") || !strings.Contains(h, "advance --to ")) {
				t.Errorf("without a table: %v; want %q in the hint %q", noTable, want, h)
			}
		}
	}
}

// TestNotReadyAtEachNewTry: a new session begins well also where the server fails again at the same place.
func TestNotReadyAtEachNewTry(t *testing.T) {
	t.Parallel()
	now := time.Now()
	status := &status{state: health.CatchingUp, since: now}
	began, fault := now.Add(-time.Minute), &event.Reject{LSN: 100}
	status.ended(began, true, 80, health.MappingMismatch, fault)
	status.ended(now, false, 80, health.PostgresUnreachable, errors.New("connection refused"))
	status.ended(now, true, 90, health.MappingMismatch, fault) // earlier transactions were acknowledged meanwhile
	for mark, ready := range map[pglogrepl.LSN]bool{100: false, 101: true} {
		s := health.Snapshot{At: now, LowWater: mark, Sink: sink.Status{LastContact: now}}
		status.observe(&s, false, false)
		if s.Judge(); s.Ready != ready || !ready && (s.Reason != health.MappingMismatch || !s.Since.Equal(began)) {
			t.Errorf("at %v: ready %v, reason %q since %s", mark, s.Ready, s.Reason, s.Since)
		}
	}
	if since := status.ended(now, true, 101, health.MappingMismatch, &event.Reject{LSN: 200}); !since.Equal(now) {
		t.Errorf("a fault after progress began at %s", since)
	}
}
