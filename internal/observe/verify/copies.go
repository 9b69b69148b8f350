package verify

import (
	"context"
	"slices"
	"sync"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Whoever may write to a topic can give a record the id of an event, the header of a replay, and any time. So a further
// record of an event has to say what the row says, whatever else explains it. And a replay has to be one that the database knows.

// More flags of a record's entry. They take the highest bits.
const (
	claimed    uint16 = 1 << 15 // its header names a replay that is not known
	otherValue uint16 = 1 << 13 // the row has a right record, and this one differs
	otherKey   uint16 = 2 << 13
	otherTopic uint16 = 3 << 13

	_ = otherValue - gone<<1 // does not compile if the other flags reach these
)

// wrong says how a record differs from its row; empty: it does not, or a replay has mended it.
func (e *entry) wrong() Kind {
	return [...]Kind{"", Changed, WrongKey, WrongTopic}[e.flags&otherTopic/otherValue]
}

// knownRuns are the replays that the database has noted.
type knownRuns struct {
	mu    sync.Mutex
	names map[string]bool
}

// checkRun marks a replayed record whose run is not known. A run is noted before it sends, but it may be newer than
// the last answer. So the database is asked again, once for the records that came together: asked says that it was.
func (r *comparison) checkRun(ctx context.Context, e *entry, s *dedup.Record, asked *bool) (err error) {
	run := string(header(s.Headers, dedup.ReplayHeader))
	if slices.Contains(r.Trusted, run) {
		return nil
	}
	r.runs.mu.Lock()
	defer r.runs.mu.Unlock()
	if !r.runs.names[run] && !*asked {
		*asked = true
		r.runs.names, err = checkpoint.ReplayRuns(ctx, r.Conn)
	}
	if !r.runs.names[run] {
		e.flags |= claimed
	}
	return err
}

// takeClaimed takes the records of replays that are not known, so that none stands for its event. lookUp names them.
func (r *comparison) takeClaimed(records []entry, taken []bool, rowInside bool) error {
	for i, rec := range records {
		if taken[i] = rec.flags&claimed != 0; taken[i] && (rowInside || rec.flags&inside != 0) {
			if rowInside {
				rec.flags |= copied
			}
			if err := r.extra.add(rec); err != nil {
				return err
			}
		}
	}
	return nil
}

// compareCopies is for a row that has a right record. It looks for others that say what no row with their id says.
// Only the right copy of a known replay mends one, and only if it comes later. It gives the places of the mended ones in records.
func (r *comparison) compareCopies(row *entry, rows, records []entry) (mended []int) {
	doubted := false
	for i := range records {
		rec := &records[i]
		how := differs(row, rec, rows)
		switch {
		case how == 0:
		case slices.ContainsFunc(records, func(e entry) bool { return e.replayed() && e.topic == row.topic && row.says(e) && e.after(rec) }):
			if mended = append(mended, i); row.flags&inside != 0 {
				r.report.Mended++
			}
		case rec.flags&replay == 0:
			rec.flags = rec.flags&^otherTopic | how // lookUp decides: it may be of another event, which the database has lost
		case doubted:
		case how == otherKey:
			r.doubt(WrongKey, row, rec)
			doubted = true
		default:
			r.doubt(Changed, row, rec)
			doubted = true
		}
	}
	return mended
}

// differs gives the flag for a record that has the id of the row, and belongs to none of the rows; else 0.
func differs(row, rec *entry, rows []entry) uint16 {
	switch {
	case rec.topic != row.topic:
		// A replay may go to any topic. An id that is no UUID may be that of another table's event.
		if rec.flags&replay != 0 || row.slice != 0 || slices.ContainsFunc(rows, func(e entry) bool { return e.topic == rec.topic }) {
			return 0
		}
		return otherTopic
	case slices.ContainsFunc(rows, rec.says):
		return 0
	case rec.key != row.key:
		return otherKey
	}
	return otherValue
}

// repeats says that record i says the same as one that stands for its event.
func repeats(records []entry, taken []bool, i int) bool {
	for j := range records {
		if j != i && records[j].standsFor(&records[i], taken[j] || j < i) && records[j].says(records[i]) {
			return true
		}
	}
	return false
}

// replayed says that a known replay has published the record.
func (e entry) replayed() bool { return e.flags&(replay|claimed) == replay }

func (e *entry) says(other entry) bool { return e.key == other.key && e.value == other.value }

// after says that a replayed record came later than another one. Between partitions only the times of replayed records tell.
func (e *entry) after(other *entry) bool {
	if e.at>>heapShift == other.at>>heapShift {
		return e.at > other.at
	}
	return other.flags&replay == 0 || e.gap >= other.gap
}
