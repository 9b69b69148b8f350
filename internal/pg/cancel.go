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
var cancelGate sync.RWMutex

// FinishCancels waits briefly for the open cancel requests, and blocks later ones. Call it just before the process exits.
func FinishCancels() {
	finished := make(chan struct{})
	go func() {
		cancelGate.Lock()
		close(finished)
	}()
	select {
	case <-finished:
	case <-time.After(cancelWait):
	}
}

// dialPooled lets a cancel request hold the gate. It recognizes a login by the checks that Connect has put into the context.
func dialPooled(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := dial(ctx, network, address)
	if err != nil || ctx.Value(firstQueryKey{}) != nil {
		return conn, err
	}
	cancelGate.RLock()
	return cancelConn{conn, sync.OnceFunc(cancelGate.RUnlock)}, nil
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
