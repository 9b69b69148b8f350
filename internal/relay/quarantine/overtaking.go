package quarantine

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// waitingKeys has the IDs of each key's open entries, oldest first, whose rows a backfill has not read yet.
type waitingKeys map[checkpoint.KeyName][]int64

// newWaitingKeys groups the open entries of tables by key, except those that were found in Kafka. found is sorted.
func newWaitingKeys(open []checkpoint.Unpublished, found []int64) waitingKeys {
	keys := waitingKeys{}
	for _, e := range open {
		if _, published := slices.BinarySearch(found, e.ID); !published && !e.NoTable {
			keys[e.Key] = append(keys[e.Key], e.ID)
		}
	}
	return keys
}

// BlockIfOvertaking blocks the key of a backfill's row if the row follows an entry that the table has not yielded,
// usually because the entry's own row is deleted. The key's remaining rows are then quarantined behind that entry.
func (x *Index) BlockIfOvertaking(r *sink.Record) {
	if len(x.unread) == 0 || x.reuse.Affects(r) {
		return
	}
	key := checkpoint.NameOf(r.Topic, r.Key)
	unread := x.unread[key]
	if len(unread) == 0 {
		return
	}
	switch id := x.arrivals.snapshot().openAtStart[digest(r, false)]; {
	case id == unread[0]:
		x.unread[key] = unread[1:]
	case id > unread[0]:
		delete(x.unread, key)
		x.sink.Hold(sink.Group{Topic: r.Topic, Key: r.Key})
	}
}
