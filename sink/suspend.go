package sink

import (
	"fmt"
	"net"
	"time"
)

// errSuspended fails a request whose connection was still being opened when the sink was suspended.
var errSuspended = fmt.Errorf("%s: %w", suspended, net.ErrClosed)

// SendUntil suspends a sink without a fence from deadline on: it then starts no Produce request, not even a retry. The
// caller may have a successor by then, and Kafka would accept old records after the successor's newer ones. The sink
// keeps its records and its producer, and requests in flight are settled. The zero time ends the suspension.
func (k *Kafka) SendUntil(deadline time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if deadline.IsZero() {
		k.sendUntil.Store(nil)
	} else {
		k.sendUntil.Store(&deadline)
	}
	k.brokers.wakeSenders()
}

// AwaitsPermission reports whether the sink has records that it sends only until the deadline of SendUntil.
func (k *Kafka) AwaitsPermission() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.buffer.records > 0 && k.session.fenceOff != "" && k.sendUntil.Load() != nil
}

// isSuspended reports whether no request may start. The mutex is held.
func (k *Kafka) isSuspended() bool {
	deadline := k.sendUntil.Load()
	return deadline != nil && k.session.fenceOff != "" && !time.Now().Before(*deadline)
}

// checkSuspended returns errSuspended if no request may start. It takes the mutex only if there is a deadline.
func (k *Kafka) checkSuspended() error {
	if k.sendUntil.Load() == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.isSuspended() {
		return errSuspended
	}
	return nil
}
