package stored

import "time"

// TableUnfit is the quarantine reason of a row whose table did not fit the mapping when the row was written.
const TableUnfit = "table_unfit"

// CommitTime returns quarantine.committed_at for an event whose timestamp the application chose. Equal values in
// committed_at and record_time mean that it chose none, so a chosen time that equals the commit time adds a microsecond.
func CommitTime(committed, chosen time.Time) time.Time {
	if chosen.Equal(committed) {
		return committed.Add(time.Microsecond)
	}
	return committed
}

// TimeWasChosen reports whether the application chose a quarantined event's timestamp.
func TimeWasChosen(recordTime, committedAt time.Time) bool { return !recordTime.Equal(committedAt) }

// SameCommitTime reports whether committed_at can be that of a transaction that committed at a time.
func SameCommitTime(committedAt, committed time.Time) bool {
	return committedAt.Sub(committed).Abs() <= time.Microsecond
}

// UnplacedOrdinal returns quarantine.ordinal for an event that is stored without its position. It still tells equal
// events apart. Its high bit keeps it from the ordinals that other events without a position take from their ids.
func UnplacedOrdinal(commit uint64, ordinal uint32) uint32 { return 1<<31 | (uint32(commit) + ordinal) }
