package retention

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
)

// Rows from before the slot stay while a snapshot is asked for and not delivered, whether init has seen them or not.
func TestOlderRowsWaitForTheSnapshot(t *testing.T) {
	t.Parallel()
	var s Sweeper
	s.Slot, s.Initial = "walpost", true
	for note, wait := range map[checkpoint.Snapshot]bool{checkpoint.SnapshotNone: true, checkpoint.SnapshotUndecided: true, checkpoint.SnapshotDelivered: false} {
		if why, _ := s.unproven(&checkpoint.Publisher{Slot: s.Slot, Snapshot: note, Knows: true, Began: true, PublishedBefore: "9"}); (why != "") != wait {
			t.Errorf("%s: %q", note, why)
		}
	}
}
