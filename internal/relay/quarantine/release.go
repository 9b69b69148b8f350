package quarantine

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// release is one attempt to publish entries that the store has marked. It is one transaction of the tracker.
type release struct {
	// The publisher sets these before the release is in flight.
	groups  []checkpoint.Group
	entries []checkpoint.Quarantined
	ids     []int64 // the entries that take part: those with a record, and rows that need none
	bytes   int64   // the stored size of those entries
	tx      uint32

	unsettled atomic.Int64  // records that are neither acknowledged nor stored again
	settled   chan struct{} // signalled when none is left

	// The Writer sets these, and the publisher reads them once the release is settled.
	refusedKeys  map[string]bool // by keyName
	topicRefused bool            // the topic refuses every record
}

// outcome is the result of releasing some groups.
type outcome struct {
	ok          bool            // no group has to wait for a retry
	refusedKeys map[string]bool // the keys with an event that was refused again, by keyName
}

func newRelease(groups []checkpoint.Group, entries []checkpoint.Quarantined) *release {
	return &release{groups: groups, entries: entries, settled: make(chan struct{}, 1), refusedKeys: map[string]bool{}}
}

// owns reports whether tx is the transaction of the release, which may be nil.
func (r *release) owns(tx uint32) bool { return r != nil && tx != 0 && tx == r.tx }

func (r *release) settle(events int) {
	if r != nil && r.unsettled.Add(-int64(events)) == 0 {
		r.settled <- struct{}{}
	}
}

// refuseAgain records that a released event was refused, and turns its new entry into an update of the previous one.
// It returns the delay before the next retry, or zero for none.
func (r *release) refuseAgain(entry, previous *checkpoint.Quarantined) time.Duration {
	entry.ID = previous.ID
	entry.Committed = previous.Committed
	if !previous.Row { // the store already has the record
		entry.Value = nil
		entry.Headers = nil
	}
	delay := retryIn(entry.Reason, previous.Attempts+1)
	if entry.Reason == sink.NoSuchPartition && previous.Reason == entry.Reason {
		delay = recheckDelay // an operator may have added the partition, and the sink does not know it yet
	}
	key := keyName(entry.Topic, entry.Key)
	if entry.State == checkpoint.StateBehind && !r.refusedKeys[key] {
		// The event was not refused itself: its topic accepts nothing. But a key's first entry must block the others.
		entry.State = checkpoint.StateRefused
		delay = cmp.Or(delay, recheckDelay)
	}
	r.refusedKeys[key] = true
	r.topicRefused = r.topicRefused || entry.State == checkpoint.StateTopic
	return delay
}

// outcome returns the result of a settled release. A topic continues even if single keys were refused.
func (r *release) outcome() outcome {
	topicContinues := r.groups[0].All && !r.topicRefused
	return outcome{ok: len(r.refusedKeys) == 0 || topicContinues, refusedKeys: r.refusedKeys}
}
