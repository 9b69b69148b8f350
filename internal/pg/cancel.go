package pg

import (
	"context"
	"net"
	"sync"
	"time"
)

// cancelWait bounds the time for which an exit waits for cancel requests.
const cancelWait = time.Second

// cancelGate is held by each open cancel request of a connection that may lead to a pooler. pgx sends one in the
// background after an interrupted statement, and PgBouncer 1.18 crashes if its client disconnects too early.
type cancelGate struct{ open sync.RWMutex }

var cancels cancelGate

// FinishCancels waits briefly for the open cancel requests, and blocks later ones. Call it just before the process exits.
func FinishCancels() {
	select {
	case <-cancels.shut():
	case <-time.After(cancelWait):
	}
}

// shut returns a channel that is closed once no request is open.
func (g *cancelGate) shut() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		g.open.Lock()
		close(done)
	}()
	return done
}

// dial lets a cancel request hold the gate. It recognizes a login by the checks that Connect has put into the context.
func (g *cancelGate) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := dial(ctx, network, address)
	if err != nil || ctx.Value(firstQueryKey{}) != nil {
		return conn, err
	}
	g.open.RLock()
	return cancelConn{conn, sync.OnceFunc(g.open.RUnlock)}, nil
}

// cancelConn releases the gate when it is closed.
type cancelConn struct {
	net.Conn
	release func()
}

func (c cancelConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
