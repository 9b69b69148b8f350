package silence

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestDataRestartsNestedTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer, cancel := WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		inner, cancel := WithTimeout(outer, time.Minute)
		defer cancel()
		ctx, cancel := context.WithCancel(inner)
		defer cancel()
		var l Listener
		defer l.Add(ctx)()
		began := time.Now()
		for range 3 {
			time.Sleep(9 * time.Second)
			l.Restart()
		}
		<-ctx.Done()
		if took := time.Since(began); took != 37*time.Second || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("after %v: %v", took, ctx.Err())
		}
	})
}

func TestCancelIsNoTimeout(t *testing.T) {
	ctx, cancel := WithTimeout(t.Context(), time.Hour)
	cancel()
	<-ctx.Done()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error(ctx.Err())
	}
}
