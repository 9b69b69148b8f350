package sim

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay"
)

// link is an instance's network to one side. Held, nothing arrives.
type link struct {
	dead   atomic.Bool
	mu     sync.Mutex
	held   int
	free   chan struct{} // closed when held becomes 0, or at death
	freeAt time.Time
}

func (l *link) releasedAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.freeAt
}

func (l *link) isHeld() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held > 0
}

func (l *link) hold() {
	l.mu.Lock()
	if l.held++; l.held == 1 {
		l.free = make(chan struct{})
	}
	l.mu.Unlock()
}

func (l *link) release() (now bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == 0 {
		return false
	}
	if l.held--; l.held == 0 {
		close(l.free)
		l.freeAt = time.Now()
	}
	return l.held == 0
}

func (l *link) kill() {
	l.dead.Store(true)
	for l.isHeld() {
		l.release()
	}
}

// reach waits while the link is held. A dead process reaches nothing.
func (l *link) reach(ctx context.Context) error {
	for {
		l.mu.Lock()
		held, free := l.held > 0, l.free
		l.mu.Unlock()
		if l.dead.Load() {
			return net.ErrClosed
		}
		if !held {
			return nil
		}
		select {
		case <-free:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// instance is one process: a relay with its sink. It has no other state, so
// what ends it leaves nothing behind.
type instance struct {
	world    *world
	name     string
	postgres link
	kafka    link
	sent     pglogrepl.LSN // to any of its sessions; guarded by the server
	shutdown func()
	stream   atomic.Pointer[relay.Stream] // the newest, or nil

	relay *relay.Relay
	stop  context.CancelFunc
	kill  context.CancelFunc
	ended chan struct{}
	err   error
}

func (i *instance) isDead() bool { return i.postgres.dead.Load() }

// start runs a new process.
func (w *world) start(name string) *instance {
	i := &instance{world: w, name: name, ended: make(chan struct{})}
	var err error
	if i.relay, err = relay.New(i.options()); err != nil {
		panic(err)
	}
	intake, stop := context.WithCancel(context.Background())
	hard, kill := context.WithCancel(context.Background())
	i.stop, i.kill = stop, kill
	w.postgres.with(func() { w.postgres.instances = append(w.postgres.instances, i) })
	w.log(name, "started")
	w.spawn(func() {
		defer close(i.ended)
		i.err = i.relay.Run(intake, hard)
		w.log(name, "ended: %v", i.err)
		i.die()
		stop()
		kill()
	})
	return i
}

// die takes the process off the network. What it had sent is still on its way.
func (i *instance) die() {
	i.postgres.kill()
	i.kafka.kill()
	w := i.world
	w.cluster.each(i, func(c *conn) {
		c.hold(false)
		_ = c.Close()
	})
	w.postgres.with(func() {
		if s := w.postgres.active; s != nil && s.who == i {
			w.postgres.active = nil
		}
	})
}

// killed is SIGKILL.
func (i *instance) killed() {
	i.world.log(i.name, "killed")
	i.die()
	i.kill()
	i.stop()
}

// hold stops its network to one side or both.
func (i *instance) hold(pg, kafka bool) {
	w := i.world
	w.log(i.name, "held: postgres=%v kafka=%v", pg, kafka)
	if kafka {
		i.kafka.hold()
		w.cluster.each(i, func(c *conn) { c.hold(true) })
	}
	if pg {
		i.postgres.hold()
		w.spawn(func() {
			time.Sleep(walSenderTimeout)
			w.postgres.with(func() {
				if s := w.postgres.active; s != nil && s.who == i && i.postgres.isHeld() {
					w.log("postgres", "%s timed out", i.name)
					w.postgres.active = nil
				}
			})
		})
	}
}

func (i *instance) release(pg, kafka bool) {
	w := i.world
	w.log(i.name, "released: postgres=%v kafka=%v", pg, kafka)
	if kafka && i.kafka.release() {
		w.cluster.each(i, func(c *conn) { c.hold(false) })
	}
	if pg && i.postgres.release() {
		w.postgres.with(func() {
			if s := w.postgres.active; s != nil && s.who == i && s.closing {
				w.postgres.active = nil // the end of the connection arrives
			}
		})
	}
}
