package pg

import (
	"errors"
	"strings"
	"testing"
)

func TestOtherHoldersWithAFailedStandby(t *testing.T) {
	t.Parallel()
	failed := found{target: target{address: "a"}, server: &Server{Started: "a", InRecovery: true}, slot: idle, err: errors.New("cancelled")}
	usable := found{target: target{address: "b"}, server: &Server{Started: "b", InRecovery: true}, slot: active}
	if got := otherHolders([]found{failed}); got != nil {
		t.Errorf("alone: got %q, want none", got)
	}
	if got := otherHolders([]found{failed, usable}); len(got) != 1 || got[0] != "a" {
		t.Errorf("beside a usable standby: got %q, want a", got)
	}
}

// TestChooseStandby: among standbys the one with the slot is read. Where none has it, and one does not
// answer, nothing is read.
func TestChooseStandby(t *testing.T) {
	t.Parallel()
	on := func(name string, has holding, at uint64) found {
		return found{target: target{address: name}, server: &Server{Address: name, Started: name, InRecovery: true}, slot: has, at: at}
	}
	primary := on("primary", absent, 0)
	primary.server.InRecovery, primary.err = false, errors.New("no standby")
	promoted := on("promoted", idle, 30)
	promoted.server.InRecovery, promoted.err = false, errors.New("no standby")
	silent := found{target: target{address: "silent"}, err: errors.New("refused")}
	for name, test := range map[string]struct {
		list []found
		want string
		away bool
	}{
		"no slot yet":             {[]found{primary, on("a", absent, 0), on("b", absent, 0)}, "a", false},
		"the second one has it":   {[]found{primary, on("a", absent, 0), on("b", idle, 10)}, "b", false},
		"it may be on another":    {[]found{primary, on("a", absent, 0), silent}, "a", true},
		"the other may be away":   {[]found{on("a", idle, 10), silent}, "a", false},
		"one of two is read":      {[]found{on("a", idle, 20), on("b", active, 10)}, "b", false},
		"one of two is further":   {[]found{on("a", idle, 10), on("b", idle, 20)}, "b", false},
		"one of two is lost":      {[]found{on("a", lost, 20), on("b", idle, 10)}, "b", false},
		"its server was promoted": {[]found{on("a", absent, 0), promoted}, "promoted", false},
		"and another was made":    {[]found{promoted, on("a", idle, 10)}, "a", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			best, err := choose(test.list, Server{})
			if err != nil || best == nil || best.target.address != test.want {
				t.Errorf("chose %+v, %v; want %s", best, err, test.want)
			}
			if err := away(test.list, "orders"); errors.Is(err, ErrSlotAway) != test.away || test.away && (!strings.Contains(err.Error(), "silent") || !IsPassing(err)) {
				t.Errorf("away: %v", err)
			}
		})
	}
}
