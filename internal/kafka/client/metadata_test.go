package client

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReachReportsTheCause: after its timeout Reach returns the most specific recent failure, or that there was none.
func TestReachReportsTheCause(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		failures []error // of the first connections; later ones hang
		reason   string
		pending  bool
	}{
		"no response":                     {nil, ReasonConnection, true},
		"refused":                         {[]error{syscall.ECONNREFUSED}, ReasonRefused, false},
		"one disconnect hides no refusal": {[]error{syscall.ECONNREFUSED, io.EOF}, ReasonRefused, false},
		"a second disconnect does":        {[]error{syscall.ECONNREFUSED, io.EOF, io.EOF}, ReasonConnection, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var dials atomic.Int32
				c, err := New(Options{Brokers: []string{"broker:9092"}, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					// kafka-go dials once for its metadata cache before the first request.
					if i := max(int(dials.Add(1))-2, 0); i < len(test.failures) {
						return nil, test.failures[i]
					}
					<-ctx.Done()
					return nil, ctx.Err()
				}})
				must.OK(t, err)
				_, err = c.Reach(t.Context(), time.Second)
				if e, ok := errors.AsType[*Error](err); !ok || e.Verdict.Reason != test.reason || e.Pending != test.pending {
					t.Errorf("Reach() = %#v, want reason %s and Pending %t", err, test.reason, test.pending)
				}
				c.CloseIdle()
				time.Sleep(time.Minute) // lets the abandoned dials time out
			})
		})
	}
}
