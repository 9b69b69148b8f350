package diagnose

import (
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestAwaitedTableExplainsMissingFirstSlot(t *testing.T) {
	t.Parallel()
	for hadSlot, want := range map[bool]health.Code{false: health.TableUnfit, true: health.SlotMissing} {
		f := &Facts{
			Source: SlotSource{}, Slot: &slot.Info{}, HadSlot: hadSlot, SlotErr: slot.ErrNotFound, PublicationErr: catalog.ErrTable,
			Waiters: []Waiter{{ID: "a", Kind: ForStart, Fault: health.NewFinding(health.TableUnfit, "no table", "create it")}},
		}
		if found := f.findings(); found[0].Code != want || found.has(health.SlotMissing) != hadSlot {
			t.Errorf("had a slot: %t: got %v, want %s first", hadSlot, found, want)
		}
	}
}

func TestSecondReplicaShowsObstacleOfRecovery(t *testing.T) {
	t.Parallel()
	obstacle := health.NewFinding(health.SlotMissing, "a transaction is open", "end it")
	f := &Facts{
		Source: SlotSource{}, Slot: &slot.Info{}, HadSlot: true, Relay: &Status{},
		Waiters: []Waiter{
			{ID: "a", Kind: ForNewSlot, Fault: health.NewFinding(health.SlotMissing, "no slot", "wait")},
			{ID: "b", Kind: ForObstacle, Fault: obstacle},
		},
	}
	f.Relay.Instance = "a"
	f.Relay.State = string(health.Holding)
	f.Relay.Reason = new(health.SlotMissing.String())
	if found := f.reported(); len(found) != 1 || found[0].Hint.String() != obstacle.Hint.String() {
		t.Errorf("got %v, want only %v", found, obstacle)
	}
}
