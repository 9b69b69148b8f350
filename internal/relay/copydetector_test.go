package relay

import (
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// TestTransactionalIDOfACursor: two databases of one server can have cursors of one name. Their relays must not end each other.
func TestTransactionalIDOfACursor(t *testing.T) {
	t.Parallel()
	id := func(name, database, installation string) string {
		return TransactionalID("7000", name, &checkpoint.Checkpoint{DatabaseID: database, Installation: installation})
	}
	if shop, billing := id("walpost.poll", "a", ""), id("walpost.poll", "b", ""); shop == billing || shop != id("walpost.poll", "a", "") || shop == id("walpost.poll", "a", "copy") {
		t.Errorf("shop %q, billing %q, a copy of shop %q", shop, billing, id("walpost.poll", "a", "copy"))
	}
	if got := id("walpost", "a", ""); got != "walpost-7000-walpost" { // a different id would not fence the relay that an upgrade replaces
		t.Errorf("of a slot: %q", got)
	}
}

type leavingDetector struct {
	CopyDetector
	left bool
}

func (d *leavingDetector) Leave() { d.left = true }

// TestCopySeesRelayDuringAMigration: the relay of a copy that starts between two sessions has to see this one.
func TestCopySeesRelayDuringAMigration(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{&pg.Error{Err: slot.ErrAltered}: false, slot.ErrClosed: true, nil: true} {
		d := &leavingDetector{}
		(&copyCheck{env: &env{opt: Options{CopyDetector: d}}}).sessionEnded(err)
		if d.left != want {
			t.Errorf("after %v it has left the group: %t", err, d.left)
		}
	}
}

func TestCloneJudge(t *testing.T) {
	t.Parallel()
	promoted := OtherRelay{Server: "old", Serving: true, Promoted: true}
	var judge CloneJudge
	for _, step := range []struct {
		second int64
		other  OtherRelay
		final  bool
	}{
		{0, promoted, false}, {45, promoted, false}, {46, promoted, true},
		{50, OtherRelay{}, false},
		{100, OtherRelay{Server: "silent"}, false},
		{101, OtherRelay{Server: "original", Serving: true}, true},
	} {
		final, err := judge.Judge(time.Unix(step.second, 0), step.other)
		if final != step.final || NeedsDecision(err) != final || (err == nil) != (step.other.Server == "") {
			t.Errorf("%+v: got %t, %v", step, final, err)
		}
	}
}
