package retention

import (
	"iter"
	"slices"
	"time"
)

const (
	// spanBlocks is the size of a span. A table of 10 GB has 10,000 spans, which take about 1 MB.
	spanBlocks = 128
	// maxRetry is the largest number of sweeps between two visits to expired rows that had to stay.
	maxRetry = 12
	// maxUnvisited is the longest time between two visits to a span. That visit finds backdated rows.
	maxUnvisited = 24 * time.Hour
)

// Schedule remembers between sweeps when each range of blocks is next due. It decides only where a sweep looks, never
// what it may delete, so an error in it can only delay a deletion. In the zero value, everything is due.
type Schedule struct {
	sweeps int
	tables map[uint32]*tableState // by OID
}

// moment identifies one sweep. Its times are the server's.
type moment struct {
	sweep  int
	now    time.Time
	cutoff time.Time // older rows have expired
}

// begin starts a sweep of these tables. It forgets other tables, and those whose time column has changed.
func (s *Schedule) begin(tables []Table, now time.Time, keep time.Duration) moment {
	known := s.tables
	s.tables = make(map[uint32]*tableState, len(tables))
	for _, t := range tables {
		state := known[t.Def.OID]
		if state == nil || state.written != t.Written {
			state = &tableState{written: t.Written}
		}
		s.tables[t.Def.OID] = state
	}
	s.sweeps++
	return moment{sweep: s.sweeps, now: now, cutoff: now.Add(-keep)}
}

// tableState is what earlier sweeps have learned about a table.
type tableState struct {
	written        string // Table.Written
	heaps          []*heap
	listed         time.Time // when heaps was last updated
	previous       *Result   // nil: the last sweep failed, or there was none
	obstacle       string    // what blocked the last rule, and its gap
	backdatedUntil int       // the sweep until which backdated rows are expected
}

// heap is a leaf with its spans.
type heap struct {
	leaf
	spans []span
}

// span describes spanBlocks blocks as of the last visit.
type span struct {
	contents
	visited time.Time
	retryAt int  // the sweep that tries the expired rows again; zero: there are none
	tries   int  // visits in a row that have deleted nothing and left expired rows
	changed bool // it probably has new rows
}

// contents counts the rows of some blocks.
type contents struct {
	young          Count
	expired        map[Kept]Count // includes undated rows
	minXID, maxXID int64          // see xidAtAge
}

// add counts rows that have the same fate.
func (c *contents) add(fate Kept, rows Count, minXID, maxXID int64) {
	if c.isEmpty() {
		c.minXID, c.maxXID = minXID, maxXID
	}
	c.minXID, c.maxXID = min(c.minXID, minXID), max(c.maxXID, maxXID)
	if fate == Young {
		c.young.plus(rows)
		return
	}
	if c.expired == nil {
		c.expired = make(map[Kept]Count)
	}
	rows.plus(c.expired[fate])
	c.expired[fate] = rows
}

// all yields the count of each fate that has rows.
func (c *contents) all(yield func(Kept, Count) bool) {
	for fate, rows := range c.expired {
		if !yield(fate, rows) {
			return
		}
	}
	if c.young.Rows > 0 {
		yield(Young, c.young)
	}
}

func (c *contents) isEmpty() bool { return c.young.Rows == 0 && len(c.expired) == 0 }

func (c *contents) countExpired() (n int64) {
	for _, rows := range c.expired {
		n += rows.Rows
	}
	return n
}

// isStale reports whether the span may have expired rows that no visit has seen.
func (s *span) isStale(at moment) bool {
	return s.visited.Before(at.cutoff) || at.now.Sub(s.visited) >= maxUnvisited
}

// isDue reports whether the span may have rows to delete.
func (s *span) isDue(at moment) bool {
	return s.isStale(at) || s.young.Rows > 0 && s.young.Oldest.Before(at.cutoff) || s.retryAt != 0 && s.retryAt <= at.sweep
}

// recordVisit stores the rows that a visit has left. Rows that only wait for the relay are tried again soon.
func (s *span) recordVisit(at moment, left contents, deleted bool) {
	tries := s.tries
	if deleted {
		tries = 0
	}
	*s = span{contents: left, visited: at.now}
	switch {
	case left.expired[deletable].Rows > 0: // after a plan, or a concurrent update
		s.retryAt = at.sweep + 1
	case left.expired[Unpublished].Rows > 0, left.expired[Last].Rows > 0:
		s.retryAt, s.tries = at.sweep+min(1<<min(tries, maxRetry), maxRetry), tries+1
	case len(left.expired) > 0:
		s.retryAt = at.sweep + maxRetry
	}
}

// recordCount stores a count, which does not say why expired rows stay. If there are any, the span becomes due.
func (s *span) recordCount(at moment, found contents) {
	if len(found.expired) == 0 {
		s.recordVisit(at, found, false)
		return
	}
	s.minXID, s.maxXID, s.retryAt = found.minXID, found.maxXID, at.sweep
	s.changed, s.tries = false, 0
}

// mayBeDropped reports whether the heap is an expired partition without a row that is known to stay.
func (h *heap) mayBeDropped(at moment) bool {
	return h.Over && h.Ours && !slices.ContainsFunc(h.spans, func(s span) bool { return !s.isEmpty() && !s.isDue(at) })
}

// update adapts the state to the table's current leaves. A leaf with a new file starts without visits.
func (t *tableState) update(at moment, leaves []leaf) {
	known := make(map[string]*heap, len(t.heaps))
	for _, h := range t.heaps {
		known[h.File] = h
	}
	t.heaps = make([]*heap, len(leaves))
	for i, l := range leaves {
		h, n := known[l.File], int((l.Blocks+spanBlocks-1)/spanBlocks)
		if h == nil {
			h = &heap{leaf: l, spans: make([]span, n)}
		}
		h.spans = h.spans[:min(n, len(h.spans))]
		if l.Blocks != h.Blocks || l.Inserted != h.Inserted {
			for j := range h.spans {
				if s := &h.spans[j]; j == len(h.spans)-1 || s.isEmpty() && at.sweep <= t.backdatedUntil {
					s.changed = true
				}
			}
		}
		for len(h.spans) < n {
			h.spans = append(h.spans, span{visited: t.listed, changed: true})
		}
		h.leaf, t.heaps[i] = l, h
	}
	t.listed = at.now
}

// location is a span with its position.
type location struct {
	*span
	leaf  *leaf
	block int64 // the first
}

// locations yields the spans of some heaps.
func locations(heaps ...*heap) iter.Seq[location] {
	return func(yield func(location) bool) {
		for _, h := range heaps {
			for i := range h.spans {
				if !yield(location{&h.spans[i], &h.leaf, int64(i) * spanBlocks}) {
					return
				}
			}
		}
	}
}

// isDue reports whether the table may have rows to delete or a partition to drop.
func (t *tableState) isDue(at moment) bool {
	return slices.ContainsFunc(t.heaps, func(h *heap) bool {
		return h.mayBeDropped(at) || slices.ContainsFunc(h.spans, func(s span) bool { return s.isDue(at) })
	})
}

// recordObstacle makes all expired rows due when a blockage or a gap has begun or ended.
func (t *tableState) recordObstacle(at moment, obstacle string) {
	if obstacle == t.obstacle {
		return
	}
	t.obstacle = obstacle
	for l := range locations(t.heaps...) {
		l.retryAt, l.tries = min(l.retryAt, at.sweep), 0
	}
}
