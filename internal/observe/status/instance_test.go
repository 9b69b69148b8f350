package status

import (
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/slot"
)

// TestStatusAsksTheRightInstance: one of another server is not asked, though its slot has the same name.
func TestStatusAsksTheRightInstance(t *testing.T) {
	t.Parallel()
	ours, theirs := "7000", "7001"
	here := &slot.Info{Name: "s", SystemID: ours, Active: true, HolderApplication: "walpost/s/abc"}
	for name, c := range map[string]struct {
		s    admin.Status
		want bool
	}{
		"it has the slot":               {admin.Status{Instance: "abc", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}, Streaming: true}}, true},
		"it waits":                      {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}}}, true},
		"it has not begun":              {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s"}}}, true},
		"of another server":             {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &theirs}}}, false},
		"another one has the slot here": {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}, Streaming: true}}, false},
	} {
		if got := Relays(&c.s, here); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
