package sim

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
)

// world is one run of a plan, inside a bubble.
type world struct {
	plan      *plan
	began     time.Time
	cluster   *cluster
	postgres  *postgres
	disturbed atomic.Bool // see calm
	tasks     sync.WaitGroup
	judged    tally

	mu       sync.Mutex
	trace    []entry
	failures []failure
	running  map[string]*instance // by place: "a", "b"
	wanted   map[string]bool
	paused   int // steps that let no process start
	all      []*instance
	over     chan struct{}
	armed    []trap
	sprung   []trap
}

// entry of the history.
type entry struct {
	at        time.Duration
	who, text string
}

// failure is a broken invariant.
type failure struct {
	rule, text string
	event      string // empty: it is about none
}

func (f failure) String() string { return f.rule + ": " + f.text }

func (w *world) log(who, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.mu.Lock()
	w.trace = append(w.trace, entry{time.Since(w.began), who, text})
	w.mu.Unlock()
}

func (w *world) fail(rule, format string, args ...any) { w.failEvent(rule, "", format, args...) }

func (w *world) failEvent(rule, event, format string, args ...any) {
	f := failure{rule, fmt.Sprintf(format, args...), event}
	w.log("judge", "%s", f)
	w.mu.Lock()
	w.failures = append(w.failures, f)
	w.mu.Unlock()
}

func (w *world) spawn(f func()) {
	w.tasks.Add(1)
	go func() {
		defer w.tasks.Done()
		f()
	}()
}

// run plays a plan and judges it. It must be called inside a bubble.
func run(p *plan) *world {
	w := &world{plan: p, began: time.Now(), running: map[string]*instance{}, wanted: map[string]bool{}, over: make(chan struct{})}
	w.cluster = newCluster(w, p.Brokers)
	w.cluster.maxBatch, w.cluster.create = p.MaxBatch, p.Partitions
	w.cluster.denied.transactionalID, w.cluster.denied.fetch = p.NoFence, p.NoTail
	w.postgres = newPostgres(w)
	w.postgres.noTables, w.postgres.forgetful = p.NoTables, p.Forgetful
	if p.Polls {
		w.postgres.cursor = &cursor{position: 1, end: 1}
	}
	for i, topic := range p.Topics {
		if i%2 == 0 { // the others are made on demand
			w.cluster.with(func() { w.cluster.grow(topic, p.Partitions) })
		}
	}
	w.install()
	w.write()
	var faults sync.WaitGroup
	for _, s := range p.Steps {
		faults.Add(1)
		w.spawn(func() {
			defer faults.Done()
			time.Sleep(s.At)
			w.log("schedule", "%v", s)
			w.play(s)
		})
	}
	if p.Backlog != nil {
		for events, s := range p.Backlog.Faults {
			faults.Go(func() { w.playAfter(events, s) })
		}
	}
	faults.Wait()
	if n := len(p.Transactions); n > 0 {
		if rest := p.Transactions[n-1].At + time.Second - time.Since(w.began); rest > 0 {
			time.Sleep(rest)
		}
	}
	w.log("schedule", "faults are over")
	w.settle()
	w.finish()
	w.judge()
	return w
}

// install starts the first relay.
func (w *world) install() {
	pg := w.postgres
	if w.plan.Incidents {
		w.spawn(w.watchReadiness)
	}
	switch {
	case w.plan.Snapshot > 0:
		pg.replicationSlot, pg.snapshotDone = replicationSlot{gone: slot.ErrNotFound}, false
		resume := w.pause(true)
		w.spawn(func() {
			if w.plan.SlotAt > 0 {
				time.Sleep(w.plan.SlotAt)
				pg.with(func() {
					pg.replicationSlot = replicationSlot{confirmed: pg.end, saved: pg.end}
					pg.begin(pg.end)
				})
			}
			time.Sleep(w.plan.Snapshot - w.plan.SlotAt)
			resume()
		})
	case w.plan.Polls:
		pg.with(func() { pg.begin(0) })
	case w.plan.Incidents:
		pg.with(func() { pg.begin(pg.confirmed) })
	}
	w.want("a", true)
}

// pause kills or stops all processes, and lets none start until resume is called.
func (w *world) pause(kill bool) (resume func()) {
	w.mu.Lock()
	w.paused++
	w.mu.Unlock()
	for _, i := range w.live() {
		if kill {
			i.killed()
		} else {
			i.stop()
		}
	}
	return func() {
		w.mu.Lock()
		w.paused--
		w.mu.Unlock()
		w.launch("a")
		w.launch("b")
	}
}

// write commits the plan's transactions at their times, later when the server
// takes none.
func (w *world) write() {
	w.spawn(func() {
		for i := range w.plan.Transactions {
			t := &w.plan.Transactions[i]
			if wait := t.At - time.Since(w.began); wait > 0 {
				time.Sleep(wait)
			}
			for !w.postgres.write(t) {
				select {
				case <-time.After(200 * time.Millisecond):
				case <-w.over:
					return
				}
			}
		}
	})
}

// want says whether a process is to run at a place. As long as it is, another one is started there when one
// has ended, as an orchestrator does.
func (w *world) want(place string, on bool) {
	w.mu.Lock()
	w.wanted[place] = on
	_, runs := w.running[place]
	w.mu.Unlock()
	if on && !runs {
		w.launch(place)
	}
}

func (w *world) launch(place string) {
	w.mu.Lock()
	if !w.wanted[place] || w.paused > 0 || w.running[place] != nil {
		w.mu.Unlock()
		return
	}
	name := fmt.Sprintf("%s%d", place, len(w.all))
	w.all = append(w.all, nil)
	at := len(w.all) - 1
	w.mu.Unlock()
	i := w.start(name)
	w.mu.Lock()
	w.all[at] = i
	w.running[place] = i
	w.mu.Unlock()
	w.spawn(func() {
		<-i.ended
		time.Sleep(300 * time.Millisecond)
		if i.err != nil && relay.NeedsDecision(i.err) {
			time.Sleep(1500 * time.Millisecond) // an orchestrator backs off
		}
		w.mu.Lock()
		if w.running[place] == i {
			delete(w.running, place)
		}
		w.mu.Unlock()
		select {
		case <-w.over:
		default:
			w.launch(place)
		}
	})
}

// abandon leaves a process to itself and starts another in its place.
func (w *world) abandon(place string) {
	w.mu.Lock()
	delete(w.running, place)
	w.mu.Unlock()
	w.launch(place)
}

// at is the process at a place; nil when none runs.
func (w *world) at(place string) *instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running[place]
}

// live processes, also abandoned ones.
func (w *world) live() []*instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.all), func(i *instance) bool { return i == nil || i.isDead() })
}

// patience is how long a healthy system may take to deliver what is left:
// permanent failures are tried again once a minute.
const patience = 5 * time.Minute

// settle waits until everything is delivered and confirmed.
func (w *world) settle() {
	w.want("a", true)
	w.want("b", false)
	if i := w.at("b"); i != nil {
		i.stop()
	}
	w.mu.Lock()
	w.armed = nil
	w.mu.Unlock()
	// First the relay alone has to account for each event. Then an operator deals with the gaps.
	pg := w.postgres
	pg.operate(func() {
		if pg.snapshotDone {
			w.initSlot()
		}
	})
	if !w.await("everything delivered and confirmed, or in a gap", patience, w.missing) {
		return
	}
	asked := map[int64]bool{}
	if !w.await("all gaps closed", patience, func() string { return cmp.Or(w.closeGaps(asked), w.missing()) }) {
		return
	}
	// I4: what others write is confirmed, too.
	w.postgres.foreign(1 << 20)
	var end = w.postgres.position()
	w.await("the idle outbox confirmed", time.Minute, func() string {
		w.postgres.mu.Lock()
		defer w.postgres.mu.Unlock()
		if w.postgres.passed() < end {
			return fmt.Sprintf("I4: the slot stays at %v, the WAL was at %v", w.postgres.passed(), end)
		}
		return ""
	})
}

// closeGaps runs "walpost recover" once for each gap, and gives up those that stay open all the same. It says what is left.
func (w *world) closeGaps(asked map[int64]bool) (left string) {
	pg := w.postgres
	pg.operate(func() {
		open := pg.openGapRows()
		if len(open) == 0 {
			return
		}
		left = fmt.Sprintf("gap %d is open: %s", open[0].ID, open[0].Reason)
		switch {
		case w.plan.Polls: // nothing backfills, and "walpost replay" is not simulated
			pg.giveUp()
		case slices.ContainsFunc(open, func(g *gapRow) bool { return !g.Requested && (!asked[g.ID] || !g.Backfill.Ended()) }):
			for _, g := range open {
				asked[g.ID] = true
			}
			pg.recover()
		case !slices.ContainsFunc(open, func(g *gapRow) bool { return g.Requested }):
			for _, g := range open {
				if !pg.mayStayOpen(g) {
					w.fail("give-up", "gap %d (%s) stays open, though the table has all its rows: %s", g.ID, g.Reason, g.Backfill.Error)
				}
			}
			pg.giveUp()
		}
	})
	return left
}

// emptyQuarantine retries what is in quarantine, and discards what newer events have passed. It says how many events were there.
func (w *world) emptyQuarantine() (left int) {
	pg := w.postgres
	pg.operate(func() {
		for _, k := range pg.quarantine {
			if k.open() && !pg.waits(k.Topic) {
				left++
			}
			if k.overtaken() && k.changeable() {
				pg.decide(k, true)
			}
		}
		pg.retry()
	})
	return left
}

// missing says what is not accounted for or not confirmed.
func (w *world) missing() (left string) {
	if n := w.emptyQuarantine(); n > 0 {
		time.Sleep(2 * time.Second)
		return fmt.Sprintf("%d events are in quarantine", n)
	}
	pg := w.postgres
	pg.mu.Lock()
	defer pg.mu.Unlock()
	w.cluster.mu.Lock()
	defer w.cluster.mu.Unlock()
	if want := w.committedTransactions(); pg.written < want {
		return fmt.Sprintf("%d of %d transactions are committed", pg.written, want)
	}
	pg.events(func(t *committed, e *row) {
		if left == "" && !pg.accountedFor(t, e) {
			left = e.ID + " is not in Kafka, in quarantine or in a gap"
		}
	})
	if n := len(pg.wal); left == "" && n > 0 && pg.passed() < pg.wal[n-1].end {
		return fmt.Sprintf("the slot stays at %v, the last transaction ends at %v", pg.passed(), pg.wal[n-1].end)
	}
	return left
}

func (w *world) committedTransactions() (n int) {
	for i := range w.plan.Transactions {
		if !w.plan.Transactions[i].Aborted {
			n++
		}
	}
	return n
}

func (w *world) await(what string, most time.Duration, open func() string) (inTime bool) {
	began := time.Now()
	for {
		left := open()
		if left == "" {
			return true
		}
		if time.Since(began) > most {
			for _, i := range w.live() {
				s := i.relay.Snapshot()
				w.log(i.name, "state %v reason %q: %s", s.State, s.Reason, s.Detail)
			}
			w.fail("lost", "not in %v: %s: %s", most, what, left)
			return false
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// finish stops the relay in good order, lets another one look for something to
// do, and ends everything.
func (w *world) finish() {
	w.want("a", false)
	clean := w.at("a")
	if clean != nil {
		clean.stop()
		select {
		case <-clean.ended:
		case <-time.After(time.Minute):
			w.fail("stop", "%s does not stop", clean.name)
		}
	}
	for w.at("a") != nil {
		time.Sleep(100 * time.Millisecond)
	}
	w.want("a", true)
	time.Sleep(5 * time.Second)
	close(w.over)
	w.want("a", false)
	for _, i := range w.live() {
		i.killed()
	}
	w.mu.Lock()
	all := slices.Clone(w.all)
	w.mu.Unlock()
	for _, i := range all {
		<-i.ended
	}
	w.cluster.closeAll()
	w.tasks.Wait()
}
