package relay

import (
	"strings"
	"testing"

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
