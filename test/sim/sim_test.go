package sim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/race"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heap is small, and each process that starts allocates its buffers
	testkit.Main(m)
}

var (
	flagSeed      = flag.Uint64("sim.seed", 0, "the first seed; with a single schedule its history is printed")
	flagSchedules = flag.Int("sim.schedules", 0, "how many seeds from the first on; 0: as many as the tests take")
	flagSay       = flag.Bool("sim.say", false, "print every seed before it is played: a panic or a hang does not say which it was")
	flagFaults    = flag.String("sim.faults", "", "do not avoid these open faults: names with commas between them, or all")
	flagLog       = flag.Bool("sim.log", false, "print the whole history, with the relays' logs")
	flagFailures  = flag.Int64("sim.failures", 5, "print the history of so many failed schedules; the others are only counted")
	flagShrink    = flag.Bool("sim.shrink", true, "cut a failing schedule down")
)

// bubble runs a plan in virtual time.
func bubble(t *testing.T, p *plan) (w *world) {
	if *flagSay {
		fmt.Fprintln(os.Stderr, "seed", p.Seed)
	}
	p.Log, p.Avoid = *flagLog, slices.DeleteFunc(slices.Clone(openFaults), func(f openFault) bool {
		return *flagFaults == "all" || slices.Contains(strings.Split(*flagFaults, ","), string(f))
	})
	synctest.Test(t, func(*testing.T) { w = run(p) })
	return w
}

func TestSchedules(t *testing.T) {
	t.Parallel()
	schedules(t, "TestSchedules", 90, draw)
}

// TestRefusals: events are refused and set aside, topics denied, and the relay is killed
// around every moment at which something of that becomes durable.
func TestRefusals(t *testing.T) {
	t.Parallel()
	schedules(t, "TestRefusals", 60, drawRefusals)
}

// TestIncidents: slots, topics, clusters and the end of the WAL are lost, and operators recover, give up, discard and replace.
func TestIncidents(t *testing.T) {
	t.Parallel()
	schedules(t, "TestIncidents", incidentSeeds, drawIncidents)
}

const incidentSeeds = 90

// TestPolling: the relay reads a cursor instead of a slot, under the faults that do not need a slot.
func TestPolling(t *testing.T) {
	t.Parallel()
	schedules(t, "TestPolling", 30, drawPolling)
}

// TestBacklog: the relay is interrupted twice in a backlog that is larger than the deduplication scan's limit.
func TestBacklog(t *testing.T) {
	t.Parallel()
	schedules(t, "TestBacklog", 8, drawBacklog)
}

// TestSnapshot: an initial snapshot that is larger than that limit is interrupted three times.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	schedules(t, "TestSnapshot", 12, drawSnapshot)
}

// TestManySeeds plays many more seeds, which is enough for a kill at every trap.
func TestManySeeds(t *testing.T) {
	tier.Long(t, tier.Chaos)
	t.Parallel()
	schedules(t, "TestSchedules", 1000, draw)
	schedules(t, "TestFar", 400, drawFar)
	schedules(t, "TestPolling", 600, drawPolling)
	schedules(t, "TestBacklog", 100, drawBacklog)
	schedules(t, "TestSnapshot", 200, drawSnapshot)
	sprung := schedules(t, "TestRefusals", 600, drawRefusals)
	maps.Copy(sprung, schedules(t, "TestIncidents", 600, drawIncidents))
	for _, trap := range slices.Concat(traps, gapTraps) {
		if sprung[trap] == 0 && !race.Enabled && *flagSchedules == 0 {
			t.Errorf("nothing was killed when %q %s", trap.call, trap.at)
		}
	}
	t.Logf("killed: %v", sprung)
}

// schedules plays the plans of that many seeds, and counts the traps in which a process was
// killed.
func schedules(t *testing.T, name string, n int, draw func(seed uint64) *plan) map[trap]int {
	if race.Enabled {
		n = 40
	}
	if testing.Short() {
		n = min(n, 20)
	}
	if *flagSchedules > 0 {
		n = *flagSchedules
	}
	var next, failed atomic.Int64
	var workers sync.WaitGroup
	began := time.Now()
	var virtual atomic.Int64
	var mu sync.Mutex
	sprung := map[trap]int{}
	var total summary
	for range runtime.GOMAXPROCS(0) {
		workers.Add(1)
		go func() {
			defer workers.Done()
			for {
				i := next.Add(1) - 1
				if i >= int64(n) {
					return
				}
				p := draw(*flagSeed + uint64(i))
				w := bubble(t, p)
				virtual.Add(int64(w.trace[len(w.trace)-1].at))
				mu.Lock()
				for _, trap := range w.sprung {
					sprung[trap]++
				}
				total.add(w)
				mu.Unlock()
				if len(w.failures) > 0 {
					t.Fail()
					if failed.Add(1) <= *flagFailures {
						report(t, name, p, w)
					}
				} else if n == 1 && testing.Verbose() {
					t.Logf("%s", w.history(failure{}))
				}
			}
		}()
	}
	workers.Wait()
	t.Logf("%v of virtual time in %v\n%s", time.Duration(virtual.Load()), time.Since(began), &total)
	return sprung
}

// report prints what is wrong, the smallest schedule that shows it, and the
// history of the event.
func report(t *testing.T, name string, p *plan, w *world) {
	t.Helper()
	first := w.failures[0]
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d broken; again with: go test ./test/sim -run %s -sim.seed %d -sim.schedules 1 -sim.faults=%s\n", p.Seed, len(w.failures), name, p.Seed, *flagFaults)
	for i, f := range w.failures {
		if i < 5 {
			fmt.Fprintf(&b, "  %s\n", f)
		}
	}
	if *flagShrink {
		last := w
		smallest := shrink(p, first.rule, func(q *plan) []failure {
			x := bubble(t, q)
			for _, f := range x.failures {
				if f.rule == first.rule {
					last = x
					break
				}
			}
			return x.failures
		}, 3)
		p, w = smallest, last
		for _, f := range w.failures {
			if f.rule == first.rule {
				first = f
				break
			}
		}
	}
	fmt.Fprintf(&b, "plan: %d brokers, %d partitions, topics %v, max batch %d, limit %d, batches of %d, forgetful=%v, no tables=%v fence=%v tail=%v, large table=%v, snapshot at %v, round trip %v, expiry %v\n",
		p.Brokers, p.Partitions, p.Topics, p.MaxBatch, p.LimitBytes, p.BatchBytes, p.Forgetful, p.NoTables, p.NoFence, p.NoTail, p.LargeTable, p.Snapshot, p.RoundTrip, p.Expiry)
	for _, s := range p.Steps {
		fmt.Fprintf(&b, "  %v\n", s)
	}
	for i := range p.Transactions {
		tx := &p.Transactions[i]
		fmt.Fprintf(&b, "  at %v: %d events, aborted=%v foreign=%d\n", tx.At, len(tx.Events), tx.Aborted, tx.Foreign)
	}
	shown := first
	if *flagLog {
		shown = failure{} // all of it
	}
	fmt.Fprintf(&b, "%s\n%s", first, w.history(shown))
	t.Error(b.String())
}
