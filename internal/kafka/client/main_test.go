package client

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"go.uber.org/goleak"

	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newClient returns a client for a fake cluster, with short backoffs.
func newClient(t *testing.T, cluster *kfake.Cluster) *Client {
	t.Helper()
	timing := DefaultTiming()
	timing.RetryMin, timing.RetryMax = time.Millisecond, 10*time.Millisecond
	c, err := New(Options{Brokers: cluster.ListenAddrs(), ClientID: "test", Timing: &timing, Dial: fakekafka.Dial})
	must.OK(t, err)
	t.Cleanup(c.CloseIdle)
	return c
}
