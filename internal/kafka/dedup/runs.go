package dedup

import "github.com/walpost/walpost/internal/kafka/codec"

// run is a sequence of records that one producer session wrote to one partition.
type run struct {
	partition Partition
	producer  codec.Producer
	own       bool // the producer belongs to this installation
}

// runID numbers the runs of a scan from 1, in the order of their offsets within each partition. Zero is no run.
type runID uint32

// runs tells in which order the records of different producer sessions were written.
//
// The records of one session are never compared. A session writes a key's events in the best order that is known, whereas a
// backfill reads them from a table whose order can be approximate.
type runs struct {
	list  []run
	mixed bool // there is more than one session
}

// add returns the run of the next scanned record.
func (r *runs) add(next run) runID {
	if n := len(r.list); n == 0 || r.list[n-1] != next {
		r.list = append(r.list, next)
		r.mixed = r.mixed || next.producer != r.list[0].producer
	}
	return runID(len(r.list))
}

// isOwn reports whether this installation wrote a run. That is assumed if there is no run.
func (r *runs) isOwn(id runID) bool { return id == 0 || r.list[id-1].own }

// precedes reports whether run a is known to be from an earlier session than run b. A key has runs in several
// partitions if its topic has grown, and then only the epochs of one producer show their order.
func (r *runs) precedes(a, b runID) bool {
	if a == 0 || b == 0 {
		return false
	}
	first, second := r.list[a-1], r.list[b-1]
	if first.partition == second.partition {
		return first.producer != second.producer && a < b
	}
	return first.producer.ID == second.producer.ID && first.producer.Epoch < second.producer.Epoch
}

// later returns the run that was scanned last, unless that one precedes the known one.
func (r *runs) later(known, scanned runID) runID {
	if r.precedes(scanned, known) {
		return known
	}
	return scanned
}
