package daemon

import (
	"context"
	"crypto/rand"
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/wire"
)

// Endpoint is the admin listener of a process. It shows the current instance, or why there is none.
type Endpoint struct {
	opt     wire.Options
	page    admin.Page
	fail    func(error)
	shares  []string // only the slot or cursor, if there are no shares
	id      string   // names the process while it has no instance
	started time.Time

	server  *admin.Server // nil until Listen, or if admin.listen is off
	stop    context.CancelFunc
	serving errgroup.Group

	mu   sync.Mutex
	view view
}

// view is what an Endpoint shows at one time.
type view struct {
	instance *wire.Instance     // nil between instances
	idle     health.Snapshot    // shown between instances
	waitsFor diagnose.WaitKind  // empty unless idle describes a wait
	guard    *diagnose.WALGuard // of a wait that has a guard, or nil
	earlier  health.Snapshot    // the event counts of the instances that have ended
}

// NewEndpoint returns the endpoint for instances with these options, which must have Metrics. page may be nil. fail is
// called if the listener breaks.
func NewEndpoint(opt wire.Options, page admin.Page, fail func(error)) *Endpoint {
	e := &Endpoint{
		opt: opt, page: page, fail: fail, shares: command.SharesOf(opt.Config),
		id: strings.ToLower(rand.Text()[:8]), started: time.Now(), stop: func() {},
	}
	e.showStart()
	return e
}

// Listen opens the port, unless it is open or turned off. It stays open until Close.
func (e *Endpoint) Listen() (err error) {
	if e.server != nil || e.opt.Config.Admin.Listen == "" {
		return nil
	}
	if e.server, err = e.newServer(); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	e.stop = stop
	e.serving.Go(func() error {
		err := e.server.Run(ctx)
		if err != nil {
			e.fail(err)
		}
		return err
	})
	return nil
}

func (e *Endpoint) newServer() (*admin.Server, error) {
	cfg := e.opt.Config.Admin
	opt := admin.Options{
		Listen: cfg.Listen, TrustLoopback: cfg.TrustLoopback, Log: e.opt.Log, RelayFlags: e.opt.RelayFlags, Page: e.page,
		Metrics: e.opt.Metrics[e.shares[0]], Snapshot: e.snapshot, Live: e.live, WALGuard: e.walGuard,
	}
	if len(e.shares) > 1 {
		opt.Shares = make(map[string]func() health.Snapshot)
		for _, name := range e.shares {
			opt.Shares[name] = func() health.Snapshot { return e.shareSnapshot(name) }
			e.opt.Metrics[name].Observe(opt.Shares[name])
		}
	}
	return admin.New(opt)
}

// Addr returns the address that Listen has opened.
func (e *Endpoint) Addr() string { return e.server.Addr() }

// Close closes the port, and returns the error with which the listener broke, if it did.
func (e *Endpoint) Close() error {
	e.stop()
	return e.serving.Wait()
}

// Attach shows an instance until detach is called, after its end.
func (e *Endpoint) Attach(instance *wire.Instance) (detach func()) {
	e.update(func(v *view) { *v = view{instance: instance, earlier: v.earlier} })
	return func() {
		last := e.snapshot()
		e.update(func(v *view) {
			*v = view{idle: health.Snapshot{State: health.Stopped, Since: time.Now()}, earlier: last}
		})
		for _, m := range e.opt.Metrics {
			m.ClearJobGauges()
		}
	}
}

// showStart shows that an instance is about to start.
func (e *Endpoint) showStart() {
	e.update(func(v *view) {
		v.waitsFor = ""
		v.idle = health.Snapshot{State: health.Starting, Since: time.Now()}
	})
}

// showWait shows why no instance runs. Consecutive waits keep the start time of the first.
func (e *Endpoint) showWait(kind diagnose.WaitKind, reason health.Code, cause error) {
	e.update(func(v *view) {
		v.waitsFor = kind
		v.idle.State = health.Holding
		v.idle.Reason = reason
		v.idle.Detail = cause.Error()
		v.idle.Hint = problem.RemedyOf(cause)
	})
}

// showSlot adds the slot and its gaps to the current wait.
func (e *Endpoint) showSlot(d status.Decision) {
	e.update(func(v *view) {
		v.idle.Slot = d.Slot
		v.idle.SlotAt = time.Now()
		v.idle.Gaps = d.Gaps
	})
}

// showGuard adds the guard's last result to the current wait.
func (e *Endpoint) showGuard(guard *diagnose.WALGuard) {
	e.update(func(v *view) { v.guard = guard })
}

func (e *Endpoint) update(change func(*view)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change(&e.view)
}

// current returns a copy of the view, so that an instance that hangs blocks only its caller.
func (e *Endpoint) current() view {
	e.mu.Lock()
	defer e.mu.Unlock()
	v := e.view
	v.idle.At = time.Now()
	v.idle.StartedAt = e.started
	v.idle.Instance = e.id
	v.idle.SlotName = e.shares[0]
	return v
}

// wait returns the current wait. Its kind is empty if there is none.
func (e *Endpoint) wait() (diagnose.WaitKind, health.Snapshot) {
	v := e.current()
	return v.waitsFor, v.idle
}

// snapshot returns the state of the process, with the event counts of all its instances.
func (e *Endpoint) snapshot() health.Snapshot {
	v := e.current()
	s := v.idle
	if v.instance != nil {
		s = v.instance.Snapshot()
	}
	s.StartedAt = e.started
	s.EventsReceived += v.earlier.EventsReceived
	s.EventsPublished += v.earlier.EventsPublished
	if len(v.earlier.Ignored) > 0 {
		ignored := maps.Clone(v.earlier.Ignored)
		for reason, n := range s.Ignored {
			ignored[reason] += n
		}
		s.Ignored = ignored
	}
	return s
}

func (e *Endpoint) shareSnapshot(name string) health.Snapshot {
	v := e.current()
	if v.instance != nil {
		return v.instance.Shares[name]()
	}
	if name != v.idle.SlotName { // only the first share is inspected
		v.idle.SlotName = name
		v.idle.Gaps = nil
	}
	return v.idle
}

func (e *Endpoint) live() error {
	if instance := e.current().instance; instance != nil {
		return instance.Live()
	}
	return nil
}

func (e *Endpoint) walGuard() *diagnose.WALGuard {
	v := e.current()
	if v.instance != nil && v.instance.WALGuard != nil {
		return v.instance.WALGuard()
	}
	return v.guard
}
