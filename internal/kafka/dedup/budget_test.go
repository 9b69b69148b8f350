package dedup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI10Budget: concurrent failures are charged once, an outage of the whole cluster is free, and every step gets some time.
func TestI10Budget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.Options{Brokers: []string{"localhost:1"}}) // never connects
		must.OK(t, err)
		r, serving := NewReader(c), true
		r.Serving = func() bool { return serving }
		b := r.StartupBudget()
		var one, another time.Time
		failFor := func(seconds int) (exceeded bool) {
			for range seconds {
				time.Sleep(time.Second)
				b.Charge(&one)
				exceeded = b.Charge(&another)
			}
			return exceeded
		}
		if failFor(21) || b.Spent() != 20*time.Second {
			t.Errorf("%s are spent after 20 s", b.Spent())
		}
		if serving = false; failFor(100) || b.Spent() != 0 {
			t.Errorf("%s are spent during an outage", b.Spent())
		}
		if serving = true; failFor(30) || !failFor(1) {
			t.Errorf("%s are left after 31 s", b.Left())
		}
		if left := b.NextStep(false).Left(); left != r.Limits.Step {
			t.Errorf("the next step has %s", left)
		}
	})
}

// TestBudgetWithASlowBroker: while the limit of a slow broker grows, no protection has failed. A broker that only hangs gets no such time.
func TestBudgetWithASlowBroker(t *testing.T) {
	t.Parallel()
	for slow, want := range map[bool]time.Duration{false: 50 * time.Second, true: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := NewReader(&client.Client{Timeout: client.NewResponseTimeout(time.Second)})
			r.Serving = func() bool { return true }
			if slow {
				r.Timeout.NoteIfSlow(time.Second + 1) // the limit is 4 s now, and grows twice more
			}
			p, failed := r.StartupBudget(), time.Time{}
			p.Charge(&failed)
			for range 5 {
				<-time.After(10 * time.Second)
				r.Timeout.NoteTimeout()
				p.Charge(&failed)
			}
			if got := p.Spent(); got != want {
				t.Errorf("slow %t: %s are counted, want %s", slow, got, want)
			}
		})
	}
}
