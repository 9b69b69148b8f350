package outbox

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"
)

// failure is the history of an unfinished event, over all calls of Process.
type failure struct {
	since     time.Time // the first failure; zero if there was none
	attempts  int       // errors of the handler that count towards parking
	outages   int       // errors of the handler that are an Outage
	conflicts int       // conflicts in the handler or its commit
	gapSince  time.Time // when DeferGaps began to wait
	touched   time.Time
}

// failures holds the history of the unfinished events. The zero value is empty.
type failures struct {
	mu      sync.Mutex
	events  map[uuid.UUID]failure
	pruneAt int
}

// Once there are minPruned entries, those that were not touched for staleFailure are dropped.
// Their partitions have moved to other processes.
const (
	minPruned    = 10_000
	staleFailure = time.Hour
)

// add records a failure, which count adds to one of the counters, and returns the event's history.
func (fs *failures) add(id uuid.UUID, now time.Time, count func(*failure)) failure {
	return fs.update(id, now, func(f *failure) {
		f.since = cmp.Or(f.since, now)
		count(f)
	})
}

// addGap records that the event met a version gap, and returns how long it has waited.
func (fs *failures) addGap(id uuid.UUID, now time.Time) time.Duration {
	f := fs.update(id, now, func(f *failure) { f.gapSince = cmp.Or(f.gapSince, now) })
	return now.Sub(f.gapSince)
}

func (fs *failures) update(id uuid.UUID, now time.Time, change func(*failure)) failure {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.events == nil {
		fs.events = map[uuid.UUID]failure{}
	}
	f := fs.events[id]
	f.touched = now
	change(&f)
	fs.events[id] = f
	if len(fs.events) > max(fs.pruneAt, minPruned) {
		maps.DeleteFunc(fs.events, func(_ uuid.UUID, f failure) bool { return now.Sub(f.touched) > staleFailure })
		fs.pruneAt = 2 * len(fs.events)
	}
	return f
}

func (fs *failures) get(id uuid.UUID) failure {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.events[id]
}

func (fs *failures) forget(id uuid.UUID) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.events, id)
}
