package relay

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// TestI9CleanupWaits: from the start until the database has the gap, the relay tells a cleanup to wait.
func TestI9CleanupWaits(t *testing.T) {
	t.Parallel()
	reading, read := make(chan struct{}), make(chan struct{})
	l := &left{recovering: func(context.Context) error { close(reading); <-read; return nil }}
	b := withLeft(t, l)
	waits := func(why string) func() bool {
		return func() bool {
			got := b.relay.Snapshot().CleanupWaits
			return strings.Contains(got, why) && (got == "") == (why == "")
		}
	}
	b.start()
	<-reading
	if !waits("still has what was published")() {
		t.Error("it does not wait while the relay reads Kafka")
	}
	close(read)
	_, at := b.commit(row{"1", "a", "x"})
	b.awaitConfirmed(at)
	b.await("a cleanup that may go on", waits(""))
	if b.relay.recovery.cleanupWaits(&sink.Status{Lost: true}) == "" {
		t.Error("it does not wait for a loss that only the sink knows")
	}

	l.mu.Lock()
	l.save = errors.New("the disk is full")
	l.mu.Unlock()
	b.relay.NoteGap(checkpoint.Gap{To: at, Reason: checkpoint.KafkaLost})
	if !waits("has yet to note it")() {
		t.Error("it does not wait for a gap that is not written")
	}
	l.mu.Lock()
	l.save = nil
	l.mu.Unlock()
	b.await("the gap in the database", waits(""))
	b.stop(nil)
}
