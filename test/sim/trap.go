package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// moment of a statement.
type moment string

const (
	before     moment = "has not reached the server"
	carriedOut moment = "is carried out, and not answered"
	answered   moment = "is answered"
)

// trap kills a process at a moment of a statement.
type trap struct {
	call string
	at   moment
}

// traps are the moments around what becomes durable of an event that is set aside: that it
// is kept, that the slot passes it, that it is being released, and that it is published.
var traps = []trap{
	{"keep", before}, {"keep", carriedOut}, {"keep", answered}, {"confirm", carriedOut},
	{"release", before}, {"release", carriedOut}, {"release", answered},
	{"published", before}, {"published", carriedOut}, {"published", answered},
	{"unreleased", before}, {"unreleased", carriedOut}, {"orphans", carriedOut},
}

// gapTraps are the moments around what becomes durable of a gap and its backfill.
var gapTraps = []trap{
	{"note a gap", before}, {"note a gap", carriedOut}, {"note an advanced slot", before}, {"note an advanced slot", carriedOut},
	{"request a refill", carriedOut}, {"read rows", answered}, {"note how far the refill is", before},
	{"close the gaps", before}, {"close the gaps", carriedOut},
}

func (w *world) arm(t trap) {
	w.mu.Lock()
	w.armed = append(w.armed, t)
	w.mu.Unlock()
}

// trapped kills a process that has come to the place of a trap.
func (w *world) trapped(i *instance, call string, at moment) bool {
	w.mu.Lock()
	armed := slices.Contains(w.armed, trap{call, at})
	w.mu.Unlock()
	if armed {
		w.postgres.with(func() { armed = w.replaceable() })
	}
	if !armed {
		return false
	}
	w.mu.Lock()
	n := slices.Index(w.armed, trap{call, at})
	if n >= 0 {
		w.armed = slices.Delete(w.armed, n, n+1)
		w.sprung = append(w.sprung, trap{call, at})
	}
	w.mu.Unlock()
	if n < 0 {
		return false
	}
	w.log(i.name, "killed when %q %s", call, at)
	i.killed()
	return true
}

// large says whether an event is refused while a topic has a low limit.
func large(e *copyOf) bool { return strings.Count(e.value, "0") >= 300 }

// drawRefusals makes a plan in which events are refused, topics denied, and the relay killed
// at every moment of setting aside and releasing.
func drawRefusals(seed uint64) *plan {
	p := draw(seed)
	r := rand.New(rand.NewPCG(seed, 0x71))
	p.Quarantine, p.NoTables = true, false
	span := p.Transactions[len(p.Transactions)-1].At
	at := func() time.Duration { return time.Duration(r.Int64N(int64(span) + 1)) }
	for range 1 + r.IntN(3) {
		p.Steps = append(p.Steps, step{At: at(), For: time.Duration(1+r.IntN(15)) * time.Second, Kind: "refuse"})
	}
	for range r.IntN(3) {
		p.Steps = append(p.Steps, step{At: at(), For: time.Duration(2+r.IntN(20)) * time.Second, Kind: "deny", N: r.IntN(4)})
	}
	for range 1 + r.IntN(4) {
		p.Steps = append(p.Steps, step{At: at(), Kind: "trap", N: r.IntN(len(traps))})
	}
	for range r.IntN(4) {
		p.Steps = append(p.Steps, step{At: at(), Kind: "retry"})
	}
	for range r.IntN(4) { // longer than what waits for a partition is kept in memory
		p.Steps = append(p.Steps, step{At: at(), For: time.Duration(3+r.IntN(15)) * time.Second, Kind: []string{"offline", "offline", "short", "stall"}[r.IntN(4)], N: r.IntN(100)})
	}
	slices.SortStableFunc(p.Steps, func(a, b step) int { return int(a.At - b.At) })
	return p
}
