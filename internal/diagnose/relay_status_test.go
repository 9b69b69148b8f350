package diagnose

import (
	"testing"

	"github.com/walpost/walpost/slot"
)

// TestStatusAsksTheRightInstance: one of another server is not asked, though its slot has the same name.
func TestStatusAsksTheRightInstance(t *testing.T) {
	t.Parallel()
	ours, theirs := "7000", "7001"
	here := &slot.Info{Name: "s", SystemID: ours, Active: true, HolderApplication: "walpost/s/abc"}
	for name, c := range map[string]struct {
		s    Status
		want bool
	}{
		"it has the slot":               {Status{Instance: "abc", Slot: OwnSlot{Slot: Slot{Name: "s", SystemID: &ours}, Streaming: true}}, true},
		"it waits":                      {Status{Instance: "def", Slot: OwnSlot{Slot: Slot{Name: "s", SystemID: &ours}}}, true},
		"it has not begun":              {Status{Instance: "def", Slot: OwnSlot{Slot: Slot{Name: "s"}}}, true},
		"of another server":             {Status{Instance: "def", Slot: OwnSlot{Slot: Slot{Name: "s", SystemID: &theirs}}}, false},
		"another one has the slot here": {Status{Instance: "def", Slot: OwnSlot{Slot: Slot{Name: "s", SystemID: &ours}, Streaming: true}}, false},
	} {
		if got := c.s.Relays(here); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
