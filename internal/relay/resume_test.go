package relay

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestServerThatWentBack: a server is restored under a relay that keeps running, and
// its WAL has grown past the relay's position when that reconnects. What the database
// has now is published; nothing is confirmed before the server has shown what it has.
func TestServerThatWentBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, grown := range []bool{true, false} {
			b := setup(t)
			b.kafka.auto = true
			b.start()
			_, first := b.commit(row{"1", "a", "one"})
			b.awaitConfirmed(first)
			b.mu.Lock()
			log, ends, lsn := b.log, b.ends, b.lsn
			b.mu.Unlock()
			for _, id := range []string{"2", "3"} {
				b.commit(row{id, "a", "lost " + id})
			}
			b.awaitRecords(3)
			sessions := b.sessions()
			b.refuse(io.ErrUnexpectedEOF) // no session outlives a restore
			b.cut()
			b.await("the end of the session", func() bool { return b.sessions() > sessions })
			b.mu.Lock()
			b.log, b.ends, b.lsn, b.slotAt = log[:len(log):len(log)], ends[:len(ends):len(ends)], lsn, first
			b.mu.Unlock()
			want := []string{"one", "lost 2", "lost 3", "new 4"}
			b.commit(row{"4", "a", "new 4"})
			if grown {
				b.commit(row{"5", "a", "new 5"}, row{"6", "a", "new 6"}, row{"7", "a", "new 7"})
				want = append(want, "new 5", "new 6", "new 7")
			}
			b.refuse(nil)
			b.awaitRecords(len(want))
			b.mu.Lock()
			end := b.lsn
			b.mu.Unlock()
			b.awaitConfirmed(end)
			if diff := cmp.Diff(want, b.kafka.values()); diff != "" {
				t.Errorf("grown %v (-want +got):\n%s", grown, diff)
			}
		}
	})
}

// TestKeepaliveBeforeTheProof: the server prepares a large transaction again after a reconnect. Meanwhile it
// says that it is where the record of the commit begins. It still has that transaction.
func TestKeepaliveBeforeTheProof(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.start()
		_, first := b.commit(row{"1", "a", "one"})
		b.awaitRecords(1)
		b.kafka.ack(0)
		b.awaitConfirmed(first)
		b.mu.Lock()
		begins := len(b.log)
		b.mu.Unlock()
		commit, end := b.commit(row{"2", "a", "two"})
		b.awaitRecords(2)
		b.mu.Lock()
		b.log = slices.Insert(slices.Clone(b.log), begins, slot.Message{Keepalive: true, ServerWALEnd: commit, ServerTime: time.Now()})
		b.ends = slices.Insert(slices.Clone(b.ends), begins, end)
		b.mu.Unlock()
		b.cut()
		b.await("a new session", func() bool { return b.sessions() == 2 })
		_, last := b.commit(row{"3", "a", "three"})
		b.awaitRecords(3)
		b.kafka.ack(1)
		b.kafka.ack(2)
		b.awaitConfirmed(last)
		if got := b.kafka.values(); !slices.Equal(got, []string{"one", "two", "three"}) || b.sessions() != 2 {
			t.Errorf("%d sessions published %q", b.sessions(), got)
		}
	})
}

// TestProgressEndsWithItsSession: what could not be saved belongs to a position that the next session may not have reached.
func TestProgressEndsWithItsSession(t *testing.T) {
	t.Parallel()
	l := &left{save: errors.New("the server is away")}
	r := withLeft(t, l).relay
	r.holdCheckpoint()
	if err := r.write(t.Context(), 100, map[sink.Partition]int64{{Topic: "t"}: 15}); err == nil {
		t.Fatal("it was saved")
	}
	l.save = nil
	r.nextTerm(nil)
	r.holdCheckpoint()
	must.OK(t, r.write(t.Context(), 50, nil))
	if diff := cmp.Diff([]string{"0/32 map[]"}, l.saved); diff != "" {
		t.Errorf("saved (-want +got):\n%s", diff)
	}
}
