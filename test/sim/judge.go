package sim

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// keyEvent is an event with its commit time.
type keyEvent struct {
	*row
	at time.Time
}

// judge reads what is in Kafka when everything is over, and compares it with
// what was committed.
func (w *world) judge() {
	pg, c := w.postgres, w.cluster
	pg.mu.Lock()
	defer pg.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	known := maps.Clone(pg.forgotten)
	keys := map[[2]string][]keyEvent{} // by commit
	pg.events(func(t *committed, e *row) {
		key := [2]string{e.Topic, e.Aggregate}
		known[e.ID] = e
		keys[key] = append(keys[key], keyEvent{e, t.at})
		if pg.isTracked(t, e) {
			return
		}
		if pg.isExcusedLoss(t, e) {
			w.judged.excusedLosses++
		} else {
			w.failEvent("lost", e.ID, "%s is not in Kafka, in quarantine or in a gap", e.ID)
		}
	})
	for id, list := range c.copies {
		for _, have := range list {
			w.judgeCopy(have, known[id])
		}
	}
	for _, events := range keys {
		w.judgeOrder(events)
		w.judgeLast(events)
	}
}

// judgeCopy demands that a record is the event e, as an operator wants it.
func (w *world) judgeCopy(have *copyOf, e *row) {
	id, f := have.id, w.postgres.fate(have.id)
	replaced := f.replaced && have.value == replacement(id)
	switch {
	case e == nil:
		w.failEvent("uncommitted", id, "%s is in Kafka and was never committed", id)
	case have.key != e.Aggregate || have.topic != e.Topic || have.value != e.payload() && !replaced:
		w.failEvent("I8", id, "%s is in Kafka as %s %s %q, and was committed as %s %s %q", id, have.topic, have.key, have.value, e.Topic, e.Aggregate, e.payload())
	case f.undone || have.order < f.decidedAt || have.late:
	case f.discarded:
		w.failEvent("decision", id, "%s was published after an operator had discarded it", id)
	case f.replaced && !replaced:
		w.failEvent("decision", id, "%s was published as it was, after an operator had replaced it", id)
	}
}

// judgeOrder demands that the events of a key are in Kafka once, and in commit order. An event that may come late
// is exempt, and so are those committed before its backfill ended, which are repeated after it.
func (w *world) judgeOrder(events []keyEvent) {
	var before *copyOf
	var exemptUntil time.Time
	firstRepeat := w.cluster.firstRepeat(events)
	// The guarantees allow repeats after any restore. The relay avoids most of those of a single one.
	once := w.plan.protected() && w.postgres.restores < 2 && !w.postgres.repeating[[2]string{events[0].Topic, events[0].Aggregate}]
	for _, e := range events {
		list, f := w.cluster.copies[e.ID], w.postgres.fate(e.ID)
		if len(list) > 0 || f.discarded || f.undone { // otherwise it never came
			exemptUntil = later(exemptUntil, f.lateUntil(w.mustWait(e.Topic)))
		}
		once = once && !f.mayRepeat
		if len(list) == 0 {
			continue
		}
		exempt := !e.at.After(exemptUntil)
		w.judged.count(exempt, once)
		if len(list) > 1 && once && !exempt && !w.cluster.untold[e.ID] {
			w.judgeRepeats(list, firstRepeat)
		}
		if before == nil || before.order < list[0].order {
			before = list[0]
		} else if !exempt {
			w.failEvent("order", e.ID, "%s of %s was written before %s", e.ID, e.Aggregate, before.id)
		}
	}
}

// judgeLast demands that the newest event of a key is the last one that was written
// for it: consumers of a compacted topic see nothing else in the end.
func (w *world) judgeLast(events []keyEvent) {
	w.judged.keys++
	var newest, last *copyOf
	for _, e := range events {
		list, f := w.cluster.copies[e.ID], w.postgres.fate(e.ID)
		if f.cutShort || f.undone || f.discarded && f.mayRepeat {
			return // an operator has cut the repetition short
		}
		for _, c := range list {
			if newest = c; last == nil || c.order > last.order {
				last = c
			}
		}
	}
	w.judged.lastChecked++
	if last != nil && last.id != newest.id && !w.mayBeLast(last, newest) {
		w.failEvent("last", last.id, "%s is the last of %s in %s, and %s is newer", last.id, last.key, last.topic, newest.id)
	}
}

func where(list []*copyOf) string {
	var b strings.Builder
	for _, c := range list {
		fmt.Fprintf(&b, "[%s/%d %d by %s, late=%t]", c.topic, c.partition, c.offset, c.by, c.late)
	}
	return b.String()
}

// history is the trace of the event that a failure is about, with what was done
// to the servers; without a failure, the whole trace.
func (w *world) history(f failure) string {
	var b strings.Builder
	w.mu.Lock()
	list := slices.Clone(w.trace)
	w.mu.Unlock()
	list = slices.DeleteFunc(list, func(e entry) bool {
		return f.rule != "" && routine.MatchString(e.text) && (f.event == "" || !strings.Contains(e.text, f.event))
	})
	if f.rule != "" && len(list) > 300 {
		b.WriteString("\t…\n")
		list = list[len(list)-300:]
	}
	for _, e := range list {
		fmt.Fprintf(&b, "\t%12v %-10s %s\n", e.at, e.who, e.text)
	}
	return b.String()
}

// routine entries are shown only for the event that a failure is about.
var routine = regexp.MustCompile(`^(commit |append |quarantine of |refuse .* code=10$)`)
