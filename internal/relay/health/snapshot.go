package health

// SnapshotState is the state of the initial snapshot. It is empty if none is due.
type SnapshotState string

// The states of an initial snapshot that is not delivered yet.
const (
	SnapshotOwed    SnapshotState = "owed"
	SnapshotRunning SnapshotState = "running"
)

// Snapshotting returns the finding for the instance's initial snapshot, or nil if it runs none.
func (l *Instance) Snapshotting() *Finding {
	if l.SnapshotRows == nil {
		return nil
	}
	return new(snapshotFinding(" (" + Plural(int64(*l.SnapshotRows), "row") + " read)"))
}

// snapshotFinding describes a running initial snapshot. progress may be empty.
func snapshotFinding(progress string) Finding {
	f := finding(Snapshot, "the initial snapshot is running"+progress+", and newer events wait for it",
		"no action is needed: the relay streams once the snapshot is delivered")
	f.Cause += progress
	return f
}
