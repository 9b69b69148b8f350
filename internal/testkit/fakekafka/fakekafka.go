// Package fakekafka runs tests against an in-memory Kafka cluster in virtual time.
package fakekafka

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// Virtual runs a test in a synctest bubble, in parallel with other tests. The
// bubble's clock advances only while all its goroutines are blocked, so the load
// of the machine cannot make a timer expire. Every test that calls NewCluster
// needs it. A bubble cannot have subtests: use RunVirtual for each of them.
func Virtual(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		// A bubble starts in the year 2000, but tests compare its clock with times taken outside.
		time.Sleep(time.Until(now))
		// The clock stops when the test returns. Let abandoned requests time out before that.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// RunVirtual is t.Run for a subtest in virtual time.
func RunVirtual(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Virtual(t, test) })
}

// Fake clusters listen in memory, because a goroutine that waits for a socket
// stops the clock of its bubble. Ports are unique in the process, so that no
// test reaches another test's cluster.
var (
	virtualNetwork kfake.VirtualNetwork
	virtualPorts   atomic.Uint32
)

// Listen listens on the next port, whatever address is requested.
func Listen(network, _ string) (net.Listener, error) {
	return virtualNetwork.Listen(network, fmt.Sprintf("localhost:%d", 1024+virtualPorts.Add(1)%64000))
}

// Dial connects to a fake broker. Without a listener it fails as TCP does.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := virtualNetwork.DialContext(ctx, network, addr)
	switch {
	case err == nil:
		return virtualConn{Conn: conn, remote: kafka.TCP(addr)}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	default:
		return nil, ConnectionRefused(network)
	}
}

// virtualConn reports the broker's address, which the client puts in its errors.
type virtualConn struct {
	net.Conn
	remote net.Addr
}

func (c virtualConn) RemoteAddr() net.Addr { return c.remote }

// ConnectionRefused is the error of a TCP dial to a port without a listener.
func ConnectionRefused(network string) error {
	return &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
}

// NewCluster starts a cluster that Dial reaches. It is closed when the test ends.
func NewCluster(t testing.TB, opts ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.ListenFn(Listen)}, opts...)...)
	must.OK(t, err)
	t.Cleanup(c.Close)
	return c
}
