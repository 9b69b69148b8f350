package sink

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// responseTimeout is how long a broker may take for a response. It grows when a broker is slow.
// Otherwise a broker that needs more time would get the same request for ever.
type responseTimeout struct {
	mu          sync.Mutex
	least, most time.Duration
	limit       time.Duration
	slow        time.Time // when a response last took more than least
	missed      time.Time // when a response last did not come in time
	grew        time.Time // when the limit was last found too low for a broker that is slow
}

const (
	// timeoutGrowth is how much more than configured a broker may be given.
	timeoutGrowth = 12
	// quickShare: a response is quick within this share of the configured time.
	quickShare = 12
	// slowFor is how long a broker that was slow, or is gone, is given more time.
	slowFor = 10 * time.Minute
)

func newResponseTimeout(least time.Duration) *responseTimeout {
	return &responseTimeout{least: least, most: timeoutGrowth * least, limit: least}
}

// ask calls f, which makes one request. It fails when there is no response in time.
func (a *responseTimeout) ask(ctx context.Context, f func(context.Context) error) error {
	began := time.Now()
	err := a.request(ctx, f)
	if err == nil {
		a.noteIfQuick(time.Since(began))
	}
	return err
}

type timeoutKey struct{}

// askSeveral is ask for an f that makes several requests. Each has a limit of its own, see limitRequest. One limit for all
// would end the last request to a slow broker each time, and close its connection. The next try would need a login on top.
func (a *responseTimeout) askSeveral(ctx context.Context, f func(context.Context) error) error {
	began := time.Now()
	err := f(context.WithValue(ctx, timeoutKey{}, a))
	if err == nil {
		a.noteIfQuick(time.Since(began))
	}
	return err
}

// limitRequest calls f, which makes one request. Within askSeveral it gives the request its limit.
func limitRequest(ctx context.Context, f func(context.Context) error) error {
	if a, ok := ctx.Value(timeoutKey{}).(*responseTimeout); ok {
		return a.request(ctx, f)
	}
	return f(ctx)
}

func (a *responseTimeout) request(ctx context.Context, f func(context.Context) error) error {
	call, cancel := context.WithTimeout(ctx, a.allowed())
	defer cancel()
	began := time.Now()
	err := f(call)
	switch {
	case ctx.Err() != nil:
	case err == nil:
		a.noteIfSlow(time.Since(began))
	case call.Err() != nil, errors.Is(err, os.ErrDeadlineExceeded): // the latter while a connection was set up
		a.noteTimeout()
	}
	return err
}

// grewSince says that a slow broker was given too little time since then, and gets more now.
func (a *responseTimeout) grewSince(then time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.grew.After(then)
}

func (a *responseTimeout) allowed() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.slow) > slowFor && time.Since(a.missed) > slowFor {
		a.limit = a.least
	}
	return a.limit
}

func (a *responseTimeout) noteTimeout() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.missed = time.Now()
	if a.limit < a.most && time.Since(a.slow) <= slowFor {
		a.grew = a.missed
	}
	a.limit = min(2*a.limit, a.most)
}

// noteIfSlow raises the limit if a response took more than least. The limit only doubles, because a change can make all connections anew.
func (a *responseTimeout) noteIfSlow(took time.Duration) {
	if took <= a.least {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.slow = time.Now()
	for a.limit < min(2*took, a.most) {
		a.limit = min(2*a.limit, a.most)
	}
}

// noteIfQuick sets the limit back to least if no response was slow lately: the missing ones were lost.
// Only a quick response shows that: a new connection with TLS and SASL needs many responses within the limit.
func (a *responseTimeout) noteIfQuick(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if took < a.least/quickShare && time.Since(a.slow) > slowFor {
		a.limit = a.least
	}
}
