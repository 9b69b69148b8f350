package sink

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
)

// virtual runs a test in a synctest bubble, in parallel with other tests. The
// bubble's clock advances only while all its goroutines are blocked, so the load
// of the machine cannot make a timer expire. Every test that calls newCluster
// needs it. A bubble cannot have subtests: use runVirtual for each of them.
func virtual(t *testing.T, test func(*testing.T)) {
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

// runVirtual is t.Run for a subtest in virtual time.
func runVirtual(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { virtual(t, test) })
}

// Fake clusters listen in memory, because a goroutine that waits for a socket
// stops the clock of its bubble. Ports are unique in the process, so that no
// test reaches another test's cluster.
var (
	virtualNetwork kfake.VirtualNetwork
	virtualPorts   atomic.Uint32
)

// listenVirtual listens on the next port, whatever address is requested.
func listenVirtual(network, _ string) (net.Listener, error) {
	return virtualNetwork.Listen(network, fmt.Sprintf("localhost:%d", 1024+virtualPorts.Add(1)%64000))
}

// dialVirtual connects to a fake broker. Without a listener it fails as TCP does.
func dialVirtual(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := virtualNetwork.DialContext(ctx, network, addr)
	switch {
	case err == nil:
		return virtualConn{Conn: conn, remote: kafka.TCP(addr)}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	default:
		return nil, connectionRefused(network)
	}
}

// virtualConn reports the broker's address, which the sink puts in its errors.
type virtualConn struct {
	net.Conn
	remote net.Addr
}

func (c virtualConn) RemoteAddr() net.Addr { return c.remote }

func connectionRefused(network string) error {
	return &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
}
