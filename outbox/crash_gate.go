package outbox

import (
	"context"
	"sync"
)

// gate lets a suspected event run alone, so that a crash is counted against that event only. It is a read-write lock
// whose waits and holds end with their context, so an abandoned handler blocks nobody. The zero value is open.
type gate struct {
	mu       sync.Mutex
	inside   int
	suspects int           // those that wait or are inside, and keep all others out
	changed  chan struct{} // closed when a count falls; nil while nobody waits
}

// gatePass is a hold on the gate. The zero value holds nothing.
type gatePass struct {
	alone bool
	leave func()
}

func (p gatePass) release() {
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
	return gatePass{alone, func() {
		if stop() {
			g.leave(alone, true)
		}
	}}, nil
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
