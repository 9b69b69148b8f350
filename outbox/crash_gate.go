package outbox

import (
	"context"
	"sync"
	"time"
)

const (
	// maxConcurrentHold is how long one event can keep the other aggregates waiting under ConsumerOptions.Concurrent.
	maxConcurrentHold = 5 * time.Second
	// holdPerCrash lengthens that for each crash that an event was part of, so that a slow
	// event can finish before a neighbor crashes the process again.
	holdPerCrash = time.Minute
)

// gate lets a suspected event run alone, so that a crash is counted against that event only. It is a read-write lock
// whose waits and holds end with their context, so an abandoned handler blocks nobody. The zero value is open.
type gate struct {
	// maxHold ends a hold although its handler is still running. 0 is no limit.
	maxHold time.Duration

	mu       sync.Mutex
	inside   int
	suspects int           // those that wait or are inside, and keep all others out
	changed  chan struct{} // closed when a count falls; nil while nobody waits
}

// gatePass is a hold on the gate. The zero value holds nothing.
type gatePass struct {
	alone  bool
	leave  func()
	expiry *time.Timer // nil if the hold has no limit
}

// extend gives a limited hold more time, if its event was running in earlier crashes.
func (p gatePass) extend(crashes int) {
	if p.expiry != nil && crashes > 0 {
		p.expiry.Reset(time.Duration(crashes) * holdPerCrash)
	}
}

func (p gatePass) release() {
	if p.expiry != nil {
		p.expiry.Stop()
	}
	if p.leave != nil {
		p.leave()
	}
}

// enter waits until the caller may run, either alone or beside others that are not suspected.
func (g *gate) enter(ctx context.Context, alone bool) (gatePass, error) {
	g.mu.Lock()
	if alone {
		g.suspects++
	}
	for alone && g.inside > 0 || !alone && g.suspects > 0 {
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			g.leave(alone, false)
			return gatePass{}, context.Cause(ctx)
		}
		g.mu.Lock()
	}
	g.inside++
	g.mu.Unlock()
	stop := context.AfterFunc(ctx, func() { g.leave(alone, true) })
	pass := gatePass{alone: alone, leave: func() {
		if stop() {
			g.leave(alone, true)
		}
	}}
	if g.maxHold > 0 {
		pass.expiry = time.AfterFunc(g.maxHold, pass.leave)
	}
	return pass, nil
}

func (g *gate) leave(alone, entered bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if alone {
		g.suspects--
	}
	if entered {
		g.inside--
	}
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}
