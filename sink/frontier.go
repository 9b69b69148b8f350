package sink

import "github.com/walpost/walpost/internal/kafka/dedup"

// frontier finds the transaction after which no record of the deduplication scan can come again. In a backlog that is
// long before ReplayOver. Records do not name their transactions, and a partition need not be in commit order, so it
// takes one of two proofs:
//
//   - Every scanned record has come again.
//   - Kafka lacks more consecutive events than a predecessor can have had in flight. Predecessors submitted the same
//     stream in the same order, so none got any further. This is the proof where the offsets are not exact: some
//     scanned records then never come again.
//
// There is no proof if the scan was incomplete, found lost records or found an event twice, if the relay looks for
// events that only Kafka has, or if scanned records may come again much later, as those of a snapshot, a backfill or
// another reader do. The stored offsets then wait for ReplayOver, and a restart before it scans the whole backlog.
//
// The zero value proves nothing. The sink's mutex guards it.
type frontier struct {
	seeking  bool   // a proof is still possible
	inFlight int64  // see Recovery.InFlightBytes
	missing  int64  // bytes of the events that Kafka lacked since the last one that it had
	end      uint64 // all scanned records have a Tag.Commit below it; 0 until that is proven
}

func newFrontier(r *Recovery, tail *dedup.Tail, compare bool) frontier {
	if r.Rows || compare || tail.Incomplete() != "" || len(tail.Lost) > 0 || tail.Index.RepeatedKeys() > 0 {
		return frontier{}
	}
	if r.hasUnknownProducers() {
		return frontier{seeking: true}
	}
	return frontier{seeking: true, inFlight: r.InFlightBytes}
}

// countMissing counts a record that the scan has not found. An empty buffer admits a record of any size, so
// one record counts as one buffer at most.
func (f *frontier) countMissing(r *Record) {
	if r.content().HasID() { // the scan finds no others
		f.missing += min(int64(bodySize(r)), f.inFlight)
	}
}

// seek looks for a proof before a record is submitted. Records are matched out of order if they wait for their topics,
// but none that was matched so far is newer than commit.
func (f *frontier) seek(m *dedup.Matcher, commit uint64) {
	switch {
	case m.GaveUp():
		f.seeking = false
	case m.Index().Len() == 0, f.missing > 2*f.inFlight: // huge records have a second buffer to themselves
		f.seeking = false
		f.end = commit + 1
	}
}
