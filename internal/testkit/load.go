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
// on one core. A test takes its seat in withServers first, so the two limits cannot deadlock.
var (
	withServers = newLimit("servers", min(5*runtime.NumCPU(), 24))
	withBrokers = newLimit("brokers", min(runtime.NumCPU()+1, 6))
)

// unlimited is the default of -test.parallel under Main. Go's own limit must not bind: a test that
// waits for a seat would keep the subtests of a seated test from running.
const unlimited = 1000

// limit gives each test at most one seat, which its subtests share.
type limit struct {
	seats  *proc.Seats
	mu     sync.Mutex
	seated map[string]bool // by test name
}

func newLimit(name string, count int) *limit {
	return &limit{seats: proc.NewSeats(name, count), seated: map[string]bool{}}
}

// enter waits until the test has a seat, which is freed when the test ends.
func (l *limit) enter(t testing.TB) {
	t.Helper()
	if !l.claim(t.Name()) {
		return
	}
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.seated, t.Name())
	})
	began := time.Now()
	seat, err := l.seats.Take(t.Context())
	must.OK(t, err)
	t.Cleanup(seat.Unlock)
	if waited := time.Since(began); waited > time.Second {
		t.Logf("testkit: waited %.1f s for other tests", waited.Seconds())
	}
}

// claim notes the test, and reports whether it needs a seat of its own.
func (l *limit) claim(test string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for other := range l.seated {
		if strings.HasPrefix(test+"/", other+"/") {
			return false
		}
	}
	l.seated[test] = true
	return true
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
	NeedServers(t)
	withBrokers.enter(t)
}
