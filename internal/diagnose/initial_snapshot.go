package diagnose

import (
	"fmt"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
)

// SnapshotState is the state of the initial snapshot. It is empty if none is due.
type SnapshotState string

// The states of an initial snapshot that is not delivered yet.
const (
	SnapshotOwed    SnapshotState = "owed"
	SnapshotRunning SnapshotState = "running"
)

// SnapshotProgress is how far the initial snapshot is.
type SnapshotProgress struct {
	Rows  uint64 `json:"rows"`
	Total uint64 `json:"total_rows,omitempty"` // zero: not known
}

// String returns the rows, and their share of the total if that is known.
func (p SnapshotProgress) String() string {
	rows := words.Plural(int64(p.Rows), "row")
	if p.Total == 0 {
		return rows
	}
	return fmt.Sprintf("%d%%, %s", 100*p.Rows/p.Total, rows)
}

// snapshotFinding describes a running initial snapshot. progress may be empty.
func snapshotFinding(progress string) health.Finding {
	f := health.NewFinding(health.InitialSnapshot, "the initial snapshot is running"+progress+", and newer events wait for it",
		"no action is needed: the relay streams once the snapshot is delivered")
	f.Cause += progress
	return f
}
