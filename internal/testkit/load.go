package testkit

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// The load is limited for the whole machine, because "go test" runs several packages at once, and
// an overloaded broker misses its own heartbeats. Tests with servers mostly wait, so several fit
// on one core.
var (
	withServers = newLimit("servers", min(3*runtime.NumCPU(), 24))
	withBrokers = newLimit("brokers", min(runtime.NumCPU()+1, 6))
)

// unlimited is the default of -test.parallel under Main. Go's own limit must not bind: a test that
// waits for a seat would keep the subtests of a seated test from running.
const unlimited = 1000

// limit gives each test at most one seat, which its subtests share.
type limit struct {
	seats  *proc.Seats
	mu     sync.Mutex
	seated map[string]*proc.Lock // by test name; nil while the test waits
}

func newLimit(name string, count int) *limit {
	return &limit{seats: proc.NewSeats(name, count), seated: map[string]*proc.Lock{}}
}

// enter waits until the test has a seat, which is freed when the test ends.
func (l *limit) enter(t testing.TB) {
	t.Helper()
	if l.has(t) {
		return
	}
	l.set(t, nil)
	t.Cleanup(func() { l.leave(t) })
	began := time.Now()
	seat, err := l.seats.Take(t.Context())
	must.OK(t, err)
	l.set(t, seat)
	if waited := time.Since(began); waited > time.Second {
		t.Logf("testkit: waited %.1f s for other tests", waited.Seconds())
	}
}

// has reports whether the test or one of its parents has a seat.
func (l *limit) has(t testing.TB) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for other := range l.seated {
		if strings.HasPrefix(t.Name()+"/", other+"/") {
			return true
		}
	}
	return false
}

func (l *limit) set(t testing.TB, seat *proc.Lock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seated[t.Name()] = seat
}

// leave frees the test's own seat, if it has one.
func (l *limit) leave(t testing.TB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seat := l.seated[t.Name()]; seat != nil {
		seat.Unlock()
	}
	delete(l.seated, t.Name())
}

// NeedServers skips the test under -short, and otherwise waits until the machine has room for one
// more test with servers. Everything here that hands out a server calls it; a test that starts its
// servers in another way calls it first.
func NeedServers(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	needMain(t)
	withServers.enter(t)
}

// NeedBrokers is NeedServers for a test that starts JVMs of its own.
func NeedBrokers(t testing.TB) {
	t.Helper()
	if !testing.Short() && !withBrokers.has(t) {
		withServers.leave(t) // whoever has a broker's seat may be waiting for this one
		withBrokers.enter(t)
	}
	NeedServers(t)
}
