package comparecmd

import (
	"slices"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

const (
	// windowBytes limits the memory of the events that wait for a verdict.
	windowBytes = 32 << 20
	// grace is how long after its commit an event waits for an equal record, before another one counts as its own.
	grace = 3 * time.Second
)

// Result is the outcome of a comparison.
type Result struct {
	Compared    int64            `json:"compared"` // equal, varied or different
	Equal       int64            `json:"equal"`
	Varied      int64            `json:"varied"`      // they differ only in what varies between Debezium's own runs
	Pending     int64            `json:"pending"`     // Debezium has neither published nor confirmed them
	Unpublished int64            `json:"unpublished"` // neither side publishes them
	Topics      map[string]int64 `json:"topics"`      // the equal records
	Differences []*Difference    `json:"differences"`
	Notes       []*Difference    `json:"notes"`

	wording wording
}

// Different returns the number of events that fail the comparison.
func (r *Result) Different() int64 { return r.Compared - r.Equal - r.Varied }

// window pairs the events that have no verdict yet with Debezium's records.
type window struct {
	events     []*expected // in commit order
	bytes      int
	offsets    map[dedup.Partition]int64 // after each partition's last paired record
	confirmed  uint64                    // Debezium's position
	now        time.Time                 // PostgreSQL's clock when confirmed was read
	lastPaired uint64                    // the newest commit with a paired event
	result     Result
}

func newWindow() *window {
	return &window{offsets: map[dedup.Partition]int64{}, result: Result{Topics: map[string]int64{}, Differences: []*Difference{}, Notes: []*Difference{}}}
}

func (w *window) add(e *expected) {
	w.events = append(w.events, e)
	w.bytes += e.memory()
}

func (w *window) isOverdue(e *expected) bool { return w.now.Sub(e.committed) > grace }

// settle removes the events that have a verdict. The topics must have been read to their ends.
func (w *window) settle() {
	events := w.events
	lastPaired := w.lastPaired
	w.events = nil
	w.bytes = 0
	for _, e := range events {
		missing := e.sought && w.isOverdue(e)
		switch {
		case e.isEqual(), e.pair != nil && w.isOverdue(e):
			w.countPair(e)
		case missing && e.withheld == nil && e.commit < w.confirmed:
			w.count(e, nowhere(e), newDifference("absent", "confirmed, but no record was found", "a record"))
		case missing && e.withheld != nil && (e.commit < w.confirmed || e.commit <= lastPaired), missing && e.unselected:
			if e.isRejected() {
				w.countBlocked(e)
			} else if !e.unselected {
				w.result.Unpublished++
			}
		default:
			e.sought = true
			w.add(e)
		}
	}
}

// finish returns the result, with the pairs that are certain although their round was cut short.
func (w *window) finish() *Result {
	for _, e := range w.events {
		switch {
		case e.isEqual(), e.pair != nil && e.id != "" && e.row == nil:
			w.countPair(e)
		case e.isRejected() && e.row == nil:
			w.countBlocked(e)
		case !e.unselected:
			w.result.Pending++
		}
	}
	return &w.result
}

// nowhere is the place of an event without a record.
func nowhere(e *expected) Place { return Place{Topic: e.topic, Partition: -1, Offset: -1} }

// countBlocked counts a rejected row that has no record.
func (w *window) countBlocked(e *expected) {
	w.count(e, nowhere(e), newDifference("blocked", "no record was found", "quarantines the event, which blocks its aggregate: "+e.withheld.Example.Walpost))
}

func (w *window) countPair(e *expected) {
	if e.unselected && e.isEqual() { // another connector's record shows nothing about this one's progress
		w.list(e, e.pair.Place, e.withheld)
		return
	}
	if e.isEqual() || e.id != "" && e.isPairedInTopic() { // other pairs are too uncertain to skip the records before them
		p := dedup.Partition{Topic: e.topic, Number: e.pair.Partition}
		w.offsets[p] = max(w.offsets[p], e.pair.Offset+1)
	}
	w.lastPaired = max(w.lastPaired, e.commit)
	w.count(e, e.pair.Place, e.pair.differences...)
}

// count adds a verdict to the result.
func (w *window) count(e *expected, at Place, differences ...*Difference) {
	r := &w.result
	r.Compared++
	if len(differences) == 0 || areNotes(differences) && e.variation == (variation{}) {
		r.Equal++
		r.Topics[e.topic]++
	} else if areNotes(differences) {
		r.Varied++
	}
	for _, d := range differences {
		w.list(e, at, d)
	}
}

// list adds a difference or a note to the result. The first event of each kind becomes its example.
func (w *window) list(e *expected, at Place, d *Difference) {
	list := &w.result.Differences
	if d.Explanation != "" {
		list = &w.result.Notes
	}
	i := slices.IndexFunc(*list, func(known *Difference) bool {
		return known.Kind == d.Kind && known.Header == d.Header && known.unpaired == d.unpaired
	})
	if i < 0 {
		i = len(*list)
		d.Example.EventID = e.id
		d.Example.Place = at
		*list = append(*list, d)
	}
	listed := (*list)[i]
	listed.Count++
	listed.fixes = slices.DeleteFunc(listed.fixes, func(fix string) bool { return !slices.Contains(d.fixes, fix) })
}
