package relay

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/sink"
)

// TestHintOfAPolledGap: the log and /readyz name the commands that work where the relay polls, also before the gap is written.
func TestHintOfAPolledGap(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.opt.Source.Polls = true
	b.rebuild()
	r := b.relay
	r.gaps.Note(checkpoint.Gap{From: 1, To: 2, Reason: checkpoint.SlotMoved})
	for _, g := range r.gaps.Open() {
		if hint := gaphint.Remedy(g).String(); !strings.Contains(hint, "walpost replay --from") || !strings.Contains(hint, "recover --source poll --give-up") {
			t.Errorf("hint: %s", hint)
		}
		marked := g
		marked.Marks = checkpoint.Marks{Table: "t", Column: "m"}
		if hint := gaphint.Remedy(marked).String(); strings.Contains(hint, "walpost replay") || !strings.Contains(hint, "update t set m = null where m >= 'TIME'") {
			t.Errorf("where rows have marks, which replay refuses: %s", hint)
		}
		if hint := gaphint.Remedy(g.Anew()).String(); !strings.Contains(hint, "walpost replay --from") {
			t.Errorf("when a standby without the gap was promoted: %s", hint)
		}
	}
}

// discarded is a quarantine in which an operator has discarded an event.
type discarded struct {
	tenRefused
	digest [16]byte
}

func (d discarded) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{Decided: map[[16]byte]int64{d.digest: 0}}, nil
}

// TestDiscardedAndNewAgain: an operator makes polled rows new again, as by taking their marks away. What was discarded is not published.
func TestDiscardedAndNewAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first := setup(t)
		first.kafka.auto = true
		first.start()
		first.commit(row{"1", "a", "x"})
		first.awaitRecords(1)
		for _, polls := range []bool{true, false} {
			b := withLeft(t, &left{})
			b.relay.opt.Source.Polls = polls
			b.relay.opt.Quarantine.Store = discarded{digest: sink.Digest(&first.kafka.records[0])}
			b.rebuild()
			b.start()
			_, end := b.commit(row{"1", "a", "x"}, row{"2", "a", "y"})
			b.awaitConfirmed(end)
			want := first.kafka.values()
			if polls {
				want = nil
			}
			if got := b.kafka.values(); !slices.Equal(got[:len(got)-1], want) {
				t.Errorf("polls=%t: published %q", polls, got)
			}
		}
	})
}

// TestPolledRowWithoutATime: where no column says when a row was written, it has another time when it comes again. That is no sign of a
// server that was restored, and what is restored has its cursor.
func TestPolledRowWithoutATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, claims := range map[string]int{"before": 1, "restarted": 2} {
			l := &left{}
			b := withLeft(t, l)
			b.relay.opt.Source.Polls, b.name, b.kafka.auto = true, "before", false
			b.start()
			_, end := b.commit(row{"1", "a", "x"})
			b.awaitRecords(1)
			b.mu.Lock()
			b.name = name
			b.log[0].Data = slices.Clone(b.log[0].Data)
			b.log[0].Data[16]++ // the last byte of the time in Begin
			b.mu.Unlock()
			b.cut()
			b.await("another session", func() bool { return b.sessions() == 2 })
			b.kafka.ack(0)
			if claims == 2 { // it cannot tell whether this server has the row
				b.awaitRecords(2)
				b.kafka.ack(1)
			}
			b.awaitConfirmed(end)
			claimed := slices.DeleteFunc(l.noted(), func(call string) bool { return !strings.HasPrefix(call, "claim") })
			if len(claimed) != claims {
				t.Errorf("%s: the relay began %d times", name, len(claimed))
			}
			b.stop(nil)
			if err := b.result(); err != nil {
				t.Error(err)
			}
			next := b.relay.nextTerm(func(o *outcome) { o.startOver(&continuity.StartOverError{}) })
			if next.prior(nil).Restored {
				t.Errorf("%s: the cursor counts as lost", name)
			}
		}
	})
}
