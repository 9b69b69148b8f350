package sink

import (
	"fmt"
	"net"
	"time"
)

// errSuspended fails a request whose connection was still being opened when the sink was suspended.
var errSuspended = fmt.Errorf("%s: %w", suspended, net.ErrClosed)

// permission says until when a sink without a fence may start requests. After that the caller may have a successor, and
// Kafka would accept old records after the successor's newer ones. The zero value has no limit.
type permission struct {
	deadline time.Time
	held     func() time.Time // see SendWhileHeld; may be nil
}

// isDue reports whether the deadline decides, because nothing else vouches for the caller.
func (p *permission) isDue() bool {
	if p.held == nil {
		return !p.deadline.IsZero()
	}
	until := p.held()
	return !until.IsZero() && !time.Now().Before(until)
}

// SendUntil suspends a sink without a fence from deadline on: it then starts no Produce request, not even a retry. The
// sink keeps its records and its producer, and requests in flight are settled. The zero time ends the suspension.
func (k *Kafka) SendUntil(deadline time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.permission = permission{deadline: deadline}
	k.brokers.wakeSenders()
}

// SendWhileHeld is SendUntil with a deadline that moves. held is called with the sink's mutex held.
func (k *Kafka) SendWhileHeld(held func() time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.permission = permission{held: held}
	k.brokers.wakeSenders()
}

// ExtendUntil lets the sink send until deadline, although the time of SendWhileHeld has passed.
func (k *Kafka) ExtendUntil(deadline time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.permission.deadline = deadline
	k.brokers.wakeSenders()
}

// AwaitsPermission reports whether the sink has records that it sends only until the deadline of SendUntil or ExtendUntil.
func (k *Kafka) AwaitsPermission() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.buffer.records > 0 && k.session.fenceOff != "" && k.permission.isDue()
}

// isSuspended reports whether no request may start. The mutex is held.
func (k *Kafka) isSuspended() bool {
	return k.session.fenceOff != "" && k.permission.isDue() && !time.Now().Before(k.permission.deadline)
}

// checkSuspended returns errSuspended if no request may start.
func (k *Kafka) checkSuspended() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.isSuspended() {
		return errSuspended
	}
	return nil
}
