package source

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
)

// TestI9VerifyBesideALostSlot: that is a gap, also before a relay has noted it.
func TestI9VerifyBesideALostSlot(t *testing.T) {
	t.Parallel()
	ours := &checkpoint.Checkpoint{SystemID: "7", LSN: 0x100, Publication: "p"}
	with := func(status string) slot.Info {
		return slot.Info{Exists: true, SlotType: "logical", Plugin: "pgoutput", Database: "d", WALStatus: status}
	}
	for name, c := range map[string]struct {
		info slot.Info
		left *checkpoint.Checkpoint
		want string
	}{
		"sound":                      {with("reserved"), ours, ""},
		"lost":                       {with("lost"), ours, checkpoint.SlotLost},
		"lost, without a checkpoint": {with("lost"), nil, checkpoint.SlotLost},
		"gone":                       {slot.Info{}, ours, checkpoint.SlotMissing},
		"never there":                {slot.Info{}, nil, ""},
		"on a standby":               {slot.Info{InRecovery: true}, ours, ""},
		"dropped by an operator":     {slot.Info{}, &checkpoint.Checkpoint{SystemID: "7", LSN: 0x100}, ""},
	} {
		got := ""
		if gap := gapOfSlot(&c.info, c.left, "d"); gap != nil {
			got = gap.Reason
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestInspectPolled: where a relay polls, the server is not asked for a slot. It may refuse to tell where its WAL ends.
func TestInspectPolled(t *testing.T) {
	t.Parallel()
	cfg := &config.Config{Source: config.SourcePoll}
	cfg.Postgres.Slot = "orders.poll"
	if info, err := Of(cfg).Inspect(t.Context(), nil); err != nil || info.Name != "orders.poll" || info.Exists {
		t.Errorf("got %+v, %v", info, err)
	}
}
