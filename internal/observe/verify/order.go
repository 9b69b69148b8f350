package verify

import (
	"context"
	"math"
)

// keyInTable returns the key under which a row's order is checked. Each table has its own sequence.
func keyInTable(key uint64, topic uint16, table int) uint64 {
	return inTopic(key, topic) + uint64(table)<<32
}

// keyInAggregateType is keyInTable for a record whose row is deleted.
func keyInAggregateType(rec *entry) uint64 {
	return inTopic(rec.key, rec.topic) + uint64(rec.origin)<<16 + 1
}

// checkOrder walks through each key's events in the order of byKey, and reports those that are misplaced. It calls
// examine for batches of absent events that no newer event of their table explains.
func checkOrder(ctx context.Context, db *tableReader, events *sorter, t *tally, examine func([]absentEvent) error) error {
	var sequence keyOrder
	var kept survivor
	var batch []absentEvent
	err := events.drain(func(e *entry) error {
		kept.observe(e)
		switch {
		case !e.is(absent):
			return sequence.check(ctx, db, e, t)
		case kept.explains(e):
			t.settle(compactionLabel(e), "", "")
			return nil
		}
		batch = append(batch, newAbsentEvent(e, kept.id))
		if len(batch) < absentBatchSize {
			return nil
		}
		full := batch
		batch = nil
		return examine(full)
	})
	if err != nil {
		return err
	}
	return examine(batch)
}

// keyOrder is what checkOrder remembers of the current key's records.
type keyOrder struct {
	newest    entry // the newest event so far in the current partition
	firstHome int64 // the lowest order that the relay's stream wrote to the key's own partition
	hasLate   bool  // a late event has been reported
}

// next advances to a record, and returns how it is misplaced, or "".
func (k *keyOrder) next(e *entry) Kind {
	if e.key != k.newest.key {
		*k = keyOrder{newest: *e, firstHome: math.MaxInt64}
	}
	resent := e.is(replayed) || e.gap > 0
	if e.is(inKeyPartition) && !resent {
		k.firstHome = min(k.firstHome, e.order)
	}
	switch {
	case !e.is(inKeyPartition|pinned) && e.order > k.firstHome: // adding partitions moves a key, but only once
		return WrongPartition
	case e.at.container() != k.newest.at.container() || e.order >= k.newest.order:
		k.newest = *e
		return ""
	case resent:
		return Late
	}
	return OutOfOrder
}

// check reports a misplaced record, unless its table's sequence was restarted.
func (k *keyOrder) check(ctx context.Context, db *tableReader, e *entry, t *tally) (err error) {
	kind := k.next(e)
	if kind == "" || !e.is(inWindow) {
		return nil
	}
	restarted := false
	if hasRow := e.origin > 0; hasRow {
		restarted, err = db.sequenceRestarted(ctx, int(e.origin-1))
	}
	switch {
	case err != nil:
		return err
	case restarted:
		t.settle("unordered", "", "")
	case kind == Late:
		t.addLate(findingAt(Late, e.at), !k.hasLate)
		k.hasLate = true
	default:
		t.add(findingAt(kind, e.at))
	}
	return nil
}
