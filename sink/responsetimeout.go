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

// ask calls f, which fails when there is no response in time.
func (a *responseTimeout) ask(ctx context.Context, f func(context.Context) error) error {
	call, cancel := context.WithTimeout(ctx, a.allowed())
	defer cancel()
	began := time.Now()
	err := f(call)
	switch {
	case ctx.Err() != nil:
	case err == nil:
		a.noteResponse(time.Since(began))
	case call.Err() != nil, errors.Is(err, os.ErrDeadlineExceeded): // the latter while a connection was set up
		a.noteTimeout()
	}
	return err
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
	a.limit = min(2*a.limit, a.most)
}

// noteResponse notes how long a response took. If none was slow lately, the missing ones were lost,
// and the limit goes back to least. Only a quick response shows that: a new connection with TLS and SASL needs
// many responses within the limit. The limit only doubles, because a change can make all connections anew.
func (a *responseTimeout) noteResponse(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case took > a.least:
		a.slow = time.Now()
		for a.limit < min(2*took, a.most) {
			a.limit = min(2*a.limit, a.most)
		}
	case took < a.least/quickShare && time.Since(a.slow) > slowFor:
		a.limit = a.least
	}
}
