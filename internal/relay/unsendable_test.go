package relay

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestUnsendableRow: a row at which the server itself fails is named with its transaction.
func TestUnsendableRow(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.kafka.auto = true
	_, end := b.commit(row{"1", "a", "one"})
	b.mu.Lock()
	b.add(999, beginMessage(800))
	b.fault = &slot.Error{Kind: slot.ErrUnsendable, Text: "PostgreSQL cannot send a row", HintText: "upgrade it"}
	b.mu.Unlock()
	b.start()
	b.awaitConfirmed(end)
	b.await("holding", func() bool { return b.relay.Snapshot().Reason == "unsendable_row" })
	s := b.relay.Snapshot()
	if !strings.Contains(s.Detail, "committed at 0/320") || !strings.HasPrefix(s.Hint, "upgrade it; if that does not help: stop") || !strings.Contains(s.Hint, "slot advance --to 0/321 ") || s.Ready {
		t.Errorf("detail %q, hint %q, ready %v", s.Detail, s.Hint, s.Ready)
	}
	if b.confirmed() != end {
		t.Errorf("confirmed %v, want %v", b.confirmed(), end)
	}
}

// TestNotReadyAtEachNewTry: a new session begins well also where the server fails again at the same place.
func TestNotReadyAtEachNewTry(t *testing.T) {
	t.Parallel()
	now := time.Now()
	status := &status{}
	status.ended(true, failure{100, postgresRefuses, errors.New("could not read from WAL segment")})
	for mark, ready := range map[pglogrepl.LSN]bool{100: false, 101: true} {
		s := Snapshot{State: CatchingUp, Since: now, LowWater: mark, Sink: sink.Status{LastContact: now}}
		if s.judge(now, status, 0, false); s.Ready != ready || !ready && s.Reason != postgresRefuses {
			t.Errorf("at %v: ready %v, reason %q", mark, s.Ready, s.Reason)
		}
	}
}
