package comparecmd

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// orderScope identifies the records that have an order among each other: those of one key in one partition.
type orderScope struct {
	partition dedup.Partition
	key       uint64 // its hash
}

// position is where a paired event is in the stream and in the old relay's partition.
type position struct {
	number int
	commit uint64
	offset int64
}

// recordOrder has the settled pairs of each scope, in the stream's order.
type recordOrder map[orderScope][]position

// add notes an event's pair, and returns a difference or a note if the old relay has published it in another order.
// Pairs settle in any order, so it compares the event with both its neighbors. That finds every scope and every
// transaction that is out of order, since a transaction's events are adjacent.
func (o recordOrder) add(e *expected) []*Difference {
	otherKey := slices.ContainsFunc(e.pair.differences, func(d *Difference) bool { return d.Kind == "key" })
	if otherKey || len(e.record.Key) == 0 || e.evidence() < byID { // a weaker pair may have another event's record
		return nil
	}
	scope := orderScope{dedup.Partition{Topic: e.pair.Topic, Number: e.pair.Partition}, maphash.Bytes(seed, e.record.Key)}
	own := position{e.number, e.commit, e.pair.Offset}
	settled := o[scope]
	i, _ := slices.BinarySearchFunc(settled, own, func(a, b position) int { return cmp.Compare(a.number, b.number) })
	var found []*Difference
	for _, neighbor := range settled[max(i-1, 0):min(i+1, len(settled))] {
		if (own.number < neighbor.number) == (own.offset < neighbor.offset) {
			continue
		}
		if own.commit == neighbor.commit {
			found = []*Difference{orderDifference("order", own, neighbor)}
			break
		}
		found = []*Difference{orderDifference("commit_order", own, neighbor)}
	}
	o[scope] = slices.Insert(settled, i, own)
	return found
}

// orderDifference describes two events that the old relay has published in reverse order.
func orderDifference(kind string, own, other position) *Difference {
	const before, after = "before the record at offset %d", "after the record at offset %d"
	if own.number < other.number {
		return newDifference(kind, fmt.Sprintf(after, other.offset), fmt.Sprintf(before, other.offset))
	}
	return newDifference(kind, fmt.Sprintf(before, other.offset), fmt.Sprintf(after, other.offset))
}
