package retry

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	t.Parallel()
	ms := func(list ...int) []time.Duration {
		out := make([]time.Duration, len(list))
		for i, v := range list {
			out[i] = time.Duration(v) * time.Millisecond
		}
		return out
	}
	tests := map[string]struct {
		Backoff
		want []time.Duration
	}{
		"zero value":    {Backoff{}, ms(100, 200, 400, 800, 1600, 3200, 6400, 10000, 10000)},
		"own limits":    {Backoff{Min: 50 * time.Millisecond, Max: 300 * time.Millisecond}, ms(50, 100, 200, 300, 300)},
		"min above max": {Backoff{Min: time.Minute, Max: time.Second}, ms(1000, 1000)},
		"no overflow":   {Backoff{Min: 1 << 62, Max: math.MaxInt64}, []time.Duration{1 << 62, math.MaxInt64, math.MaxInt64}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for round := range 2 {
				for i, want := range test.want {
					if got := test.Next(); got > want || got < want-want/5 {
						t.Errorf("round %d, delay %d: got %v, want %v or up to a fifth less", round, i, got, want)
					}
				}
				test.Reset()
			}
		})
	}
}

func TestJitterStaysInRange(t *testing.T) {
	t.Parallel()
	b := Backoff{Min: time.Second, Max: time.Second}
	for range 1000 {
		if d := b.Next(); d <= 800*time.Millisecond-1 || d > time.Second {
			t.Fatalf("got %v, want 0.8s to 1s", d)
		}
	}
}

func TestWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		if err := Wait(t.Context(), time.Hour); err != nil {
			t.Errorf("got error %v, want none", err)
		}
		if got := time.Since(start); got != time.Hour {
			t.Errorf("waited %v, want 1h", got)
		}
	})
}

func TestWaitEndsWithContext(t *testing.T) {
	t.Parallel()
	stop := errors.New("stop")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		done := make(chan error, 1)
		start := time.Now()
		go func() { done <- Wait(ctx, time.Hour) }()
		synctest.Wait()
		cancel(stop)
		if err := <-done; !errors.Is(err, stop) {
			t.Errorf("got error %v, want the cause", err)
		}
		if got := time.Since(start); got != 0 {
			t.Errorf("waited %v, want no time", got)
		}
		// An ended context wins even where there is nothing to wait for.
		if err := Wait(ctx, 0); !errors.Is(err, stop) {
			t.Errorf("got error %v, want the cause", err)
		}
	})
}

func TestDoubled(t *testing.T) {
	t.Parallel()
	for times, want := range map[int]time.Duration{-1: 3, 0: 3, 1: 6, 2: 12, 3: 20, 1000: 20} {
		if got := Doubled(3, 20, times); got != want {
			t.Errorf("doubled %d times: %d, want %d", times, got, want)
		}
	}
}
