package dedup

import (
	"slices"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// run is a sequence of records that one producer session wrote to one partition.
type run struct {
	partition Partition
	producer  codec.Producer
	own       bool // the producer belongs to this installation
	anonymous bool // any session may have written each record, so each has a runID of its own
}

// runID numbers the runs of a scan from 1, in the order of their offsets within each partition. Zero is no run.
type runID uint32

// runs tells in which order the records of different producer sessions were written.
//
// The records of one session are never compared. A session writes a key's events in the best order that is known, whereas a
// backfill reads them from a table whose order can be approximate.
type runs struct {
	list  []run
	ends  []runID // the last id of each run in list
	mixed bool    // there may be more than one session
}

// add returns the run of the next scanned record.
func (r *runs) add(next run) runID {
	last := len(r.list) - 1
	switch {
	case last < 0:
		r.list, r.ends = []run{next}, []runID{1}
	case r.list[last] != next:
		r.list, r.ends = append(r.list, next), append(r.ends, r.ends[last]+1)
	case next.anonymous:
		r.ends[last]++
	}
	r.mixed = r.mixed || next.anonymous || next.producer != r.list[0].producer
	return r.ends[len(r.ends)-1]
}

func (r *runs) get(id runID) run {
	at, _ := slices.BinarySearch(r.ends, id)
	return r.list[at]
}

// isOwn reports whether this installation wrote a run. That is assumed if there is no run.
func (r *runs) isOwn(id runID) bool { return id == 0 || r.get(id).own }

// precedes reports whether run a is known to be from an earlier session than run b. A key has runs in several
// partitions if its topic has grown, and then only the epochs of one producer show their order.
func (r *runs) precedes(a, b runID) bool {
	if a == 0 || b == 0 {
		return false
	}
	first, second := r.get(a), r.get(b)
	if first.partition == second.partition {
		return (first.anonymous || first.producer != second.producer) && a < b
	}
	return first.producer.ID == second.producer.ID && first.producer.Epoch < second.producer.Epoch
}
