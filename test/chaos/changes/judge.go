package changes

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// kind is a way in which a round can fail.
type kind string

const (
	missing    kind = "missing without a gap"
	disordered kind = "doubled or reordered without a finding"
	delayed    kind = "untouched tables waited too long"
	stuck      kind = "operator stuck"
	invented   kind = "record that nobody committed"
	disturbed  kind = "replicas disturbed each other"
	aborted    kind = "round aborted"
)

var kinds = []kind{missing, disordered, delayed, stuck, invented, disturbed, aborted}

// event is a row that the application has committed.
type event struct {
	value     string // the payload, which is unique in a round
	key       string
	tenant    string
	xid       uint64
	lsn       uint64 // at or before its commit
	committed time.Time
}

// record is a record of the topic.
type record struct {
	key, value string
	seen       time.Time
}

// gap is a row of walpost.gap that is open or was given up. Any other gap claims that nothing is missing.
type gap struct {
	tenants []string // nil: all
	fromXID uint64
	toLSN   uint64
}

func (g gap) covers(e event) bool {
	return (g.tenants == nil || slices.Contains(g.tenants, e.tenant)) && g.fromXID <= e.xid && e.lsn <= g.toLSN
}

// period is a span of time, which may be an instant.
type period struct{ from, to time.Time }

// history is what happened in a round.
type history struct {
	events  []event  // those of a key in commit order
	records []record // those of a key in the topic's order
	gaps    []gap
	// warnings are the periods between two healthy states in which a finding said that events may repeat or be reordered.
	warnings []period
	// closedAfterKill are the tenants that left the selection, or lost a mapped column, between a kill without exact offsets and
	// the next start. That relay cannot see that their ids are unique, so it repeats the events that were in flight.
	closedAfterKill []string
	// interruptions are the outages of all tables, and the instants at which a person gave cause for another backfill.
	interruptions []period
	ended         time.Time
	// unfinished is set if the round was cut short, so that an absent event may merely be waiting.
	unfinished bool
}

// verdict is the result of a round.
type verdict struct {
	failures    map[kind]string
	events      int
	inGaps      int // missing events that a gap covers
	warned      int // doubled or reordered records that a finding or closedAfterKill covers
	longestWait time.Duration
}

func (v verdict) String() string {
	return fmt.Sprintf("%d events, %d missing with a gap, %d doubled or reordered with a finding, longest wait %.1f s",
		v.events, v.inGaps, v.warned, v.longestWait.Seconds())
}

// judge compares the records with the events. An untouched table's event may wait for mayWait.
func (h *history) judge(mayWait time.Duration) verdict {
	v := verdict{failures: map[kind]string{}, events: len(h.events)}
	found := map[kind][]string{}
	position := map[string]int{}
	for i, e := range h.events {
		position[e.value] = i
	}
	arrival := map[string]time.Time{}
	newest := map[string]int{}
	for _, r := range h.records {
		i, committed := position[r.value]
		if !committed || h.events[i].key != r.key {
			found[invented] = append(found[invented], fmt.Sprintf("%q with key %q", r.value, r.key))
			continue
		}
		_, doubled := arrival[r.value]
		if !doubled {
			arrival[r.value] = r.seen
		}
		switch {
		case !doubled && i >= newest[r.key]:
			newest[r.key] = i
		case slices.ContainsFunc(h.warnings, func(p period) bool { return !r.seen.Before(p.from) && !r.seen.After(p.to) }):
			v.warned++
		case doubled && slices.Contains(h.closedAfterKill, h.events[i].tenant):
			v.warned++
		case doubled:
			found[disordered] = append(found[disordered], r.value+" doubled")
		default:
			found[disordered] = append(found[disordered], r.value+" late")
		}
	}
	for _, e := range h.events {
		seen, arrived := arrival[e.value]
		switch {
		case arrived:
		case h.unfinished:
			seen = h.ended
		case slices.ContainsFunc(h.gaps, func(g gap) bool { return g.covers(e) }):
			v.inGaps++
			continue
		default:
			found[missing] = append(found[missing], e.value)
			continue
		}
		if e.tenant != untouched {
			continue
		}
		wait := h.longestStretch(e.committed, h.firstProgress(position[e.value], arrival, seen))
		v.longestWait = max(v.longestWait, wait)
		if wait > mayWait {
			found[delayed] = append(found[delayed], fmt.Sprintf("%s for %.1f s", e.value, wait.Seconds()))
		}
	}
	for k, list := range found {
		v.failures[k] = fmt.Sprintf("%d, such as %s", len(list), strings.Join(list[:min(len(list), 4)], ", "))
	}
	return v
}

// firstProgress returns when event i or a later one of its key first arrived, at the latest seen. A stream that
// continues ahead of a backfill breaks the order, but no longer waits.
func (h *history) firstProgress(i int, arrival map[string]time.Time, seen time.Time) time.Time {
	for _, e := range h.events[i:] {
		if at, arrived := arrival[e.value]; arrived && e.key == h.events[i].key && at.Before(seen) {
			seen = at
		}
	}
	return seen
}

// longestStretch returns the longest time between from and to that has no interruption.
func (h *history) longestStretch(from, to time.Time) time.Duration {
	var longest time.Duration
	for _, p := range slices.SortedFunc(slices.Values(h.interruptions), func(a, b period) int { return a.from.Compare(b.from) }) {
		if p.to.After(from) && p.from.Before(to) {
			longest = max(longest, p.from.Sub(from))
			from = p.to
		}
	}
	return max(longest, to.Sub(from))
}
