package client

import (
	"context"
	"net"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestNoTimeToFindOurs: another cluster responds, and the context ends before our brokers can. That does not
// prove that our cluster is down.
func TestNoTimeToFindOurs(t *testing.T) {
	t.Parallel()
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c, err := New(Options{Brokers: []string{"broker:9092"}, Timing: &Timing{Foreign: 0}, Dial: hang})
	must.OK(t, err)
	must.OK(t, c.checkCluster(t.Context(), "ours"))
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		if err := c.checkCluster(over, "theirs"); err == nil || c.acceptedCluster() != "ours" || !c.identity.foreignSince.IsZero() {
			t.Errorf("checkCluster() = %v, cluster %q, another one since %v", err, c.acceptedCluster(), c.identity.foreignSince)
		}
	}
}
