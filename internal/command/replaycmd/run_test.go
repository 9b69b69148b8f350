package replaycmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// counted is a source of so many events, in one table.
type counted struct{ n int }

func (s counted) Read(_ context.Context, from Place, r Reader) error {
	first := 0
	_, _ = fmt.Sscan(from.Row, &first)
	for n := first + 1; n <= s.n; n++ {
		if err := r.Event(&sink.Record{Topic: "t", Partition: 3, Value: fmt.Append(nil, n)}); err != nil {
			return err
		}
		if n%r.AtOnce == 0 || n == s.n {
			if err := r.After(Place{"out", fmt.Sprint(n)}, 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// slow is a sink that acks a second later.
type slow struct {
	mu    sync.Mutex
	run   *Run
	sent  []string
	acked int
	holds []sink.Hold

	lost      bool // an acknowledgement shows a loss
	truncated bool // only LookAtEnds does
	missing   []string
	looked    atomic.Bool
}

func (s *slow) Submit(ctx context.Context, r *sink.Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.holds) > 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	s.sent = append(s.sent, fmt.Sprintf("%s/%d %s %s=%s", r.Topic, r.Partition, r.Value, r.Headers[0].Name, r.Headers[0].Value))
	time.AfterFunc(time.Second, func() {
		s.mu.Lock()
		s.acked++
		s.mu.Unlock()
		s.run.Acked([]sink.Ack{{N: 1}})
	})
	return nil
}

func (s *slow) Status() sink.Status {
	return sink.Status{Holds: s.holds, Missing: s.missing, Lost: s.lost || s.truncated && s.looked.Load()}
}

func (s *slow) LookAtEnds(context.Context) { s.looked.Store(true) }

// start makes a run that notes what is saved, and demands that it is in Kafka by then.
func start(t *testing.T, s *slow, change func(*Run)) (r *Run, saved *[]string) {
	saved = &[]string{}
	r = &Run{
		Name: "abc", Source: counted{100}, Sink: s, Rate: 10, Show: func(int64, string) {},
		Save: func(_ context.Context, at Place, events int64, finished bool) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			if at != (Place{}) && s.acked != len(s.sent) {
				t.Errorf("saved at %s with %d of %d acked", at.Row, s.acked, len(s.sent))
			}
			*saved = append(*saved, fmt.Sprint(at.Row, " ", events, " ", finished))
			return nil
		},
	}
	s.run = r
	if change != nil {
		change(r)
	}
	return r, saved
}

// TestRun: the rate holds, and what is noted is in Kafka.
func TestRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &slow{}
		began := time.Now()
		r, saved := start(t, s, func(r *Run) { r.ToTopic = "other" })
		must.OK(t, r.Do(t.Context()))
		if took := time.Since(began); took < 9*time.Second { // by a clock that only the run moves
			t.Errorf("100 events at 10 a second took %s", took)
		}
		if len(s.sent) != 100 || s.sent[0] != "other/-1 1 walpost-replay=abc" {
			t.Errorf("%d sent, the first is %s", len(s.sent), s.sent[0])
		}
		if last := (*saved)[len(*saved)-1]; last != "100 100 true" || len(*saved) < 5 {
			t.Errorf("saved %q", *saved)
		}
	})
}

// TestI9RunFailsAfterLoss checks that a run starts over if an acknowledgement or its last check shows a loss.
func TestI9RunFailsAfterLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, s := range []*slow{{lost: true}, {truncated: true}, {missing: []string{"t"}, holds: []sink.Hold{{Class: sink.Permanent, Err: errors.New("missing")}}}} {
			r, saved := start(t, s, nil)
			if err := r.Do(t.Context()); !errors.Is(err, errLost) || slices.Contains(*saved, "100 100 true") || (*saved)[len(*saved)-1] != " 0 false" {
				t.Errorf("got %v after saving %q, want %v", err, *saved, errLost)
			}
		}
	})
}

// TestRunStops: it stops in good order, goes on after that, and gives up where Kafka
// refuses a record.
func TestRunStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &slow{}
		r, saved := start(t, s, nil)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(3*time.Second, cancel)
		if err := r.Do(ctx); !errors.Is(err, ErrInterrupted) {
			t.Fatal(err)
		}
		last := (*saved)[len(*saved)-1]
		var at string
		_, _ = fmt.Sscan(last, &at)
		if last != fmt.Sprintf("%d %d false", len(s.sent), len(s.sent)) || len(s.sent) > 50 {
			t.Errorf("%d sent, saved %q", len(s.sent), last)
		}
		before := s.sent
		s = &slow{}
		r, saved = start(t, s, func(r *Run) { r.From, r.Events = Place{"out", at}, int64(len(before)) })
		must.OK(t, r.Do(t.Context()))
		if diff := cmp.Diff(100, len(before)+len(s.sent)); diff != "" || (*saved)[len(*saved)-1] != "100 100 true" {
			t.Errorf("in both %s, saved %q", diff, *saved)
		}

		refused := errors.New("too large")
		s = &slow{holds: []sink.Hold{{Class: sink.Poison, Since: time.Now(), Err: refused}}}
		r, _ = start(t, s, nil)
		if err := r.Do(t.Context()); !errors.Is(err, refused) {
			t.Errorf("a refused record: %v", err)
		}
	})
}
