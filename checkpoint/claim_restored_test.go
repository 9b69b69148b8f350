package checkpoint_test

import (
	"errors"
	"net"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestI9ClaimsAfterARestore takes the epoch back while the server is replaced, as a restore does.
func TestI9ClaimsAfterARestore(t *testing.T) {
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	ctx, dsn := t.Context(), server.DSN("postgres")
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	restart := func(s *checkpoint.Store) {
		must.OK(t, server.Restart(ctx, pgserver.Fast))
		s.Close(ctx)
	}
	old := newStore(t, dsn, "orders")
	claim(t, old, "old")
	must.OK(t, old.NoteGap(ctx, checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMissing}))
	testkit.Exec(t, dsn, "update walpost.gap set requested_at = now()")
	filled := gaps(t, old)

	restart(old)
	must.OK(t, old.WaitedInVain(ctx, []string{})) // the claim outlives a restart
	if err := old.Refilled(ctx, filled, filledResult); !errors.Is(err, net.ErrClosed) || len(gaps(t, old)) != 1 {
		t.Fatalf("a backfill from before the restart: %v, open gaps %v", err, gaps(t, old))
	}

	must.OK(t, old.Keep(ctx, []checkpoint.Quarantined{waits("a1", "refused")}))
	testkit.Exec(t, dsn, "update walpost.quarantine set state = 'published'", "delete from walpost.quarantine")
	restart(old)
	must.OK(t, old.Save(ctx, checkpoint.Checkpoint{SystemID: "7000", LSN: 0x300}, false))
	if c := load(t, old); c.LSN != 0 {
		t.Errorf("the checkpoint is at %s, beyond a quarantine entry that the database lacks", c.LSN)
	}

	testkit.Exec(t, dsn, "update walpost.checkpoint set epoch = 0, owner = ''")
	restart(old)
	next := newStore(t, dsn, "orders")
	claimed, err := next.Claim(ctx, checkpoint.Checkpoint{}, "next")
	if err != nil || claimed.Epoch != 1 {
		t.Fatalf("claimed %+v, %v; want the epoch of the old claim", claimed, err)
	}
	if err := old.WaitedInVain(ctx, []string{}); !errors.Is(err, checkpoint.ErrTakenOver) {
		t.Errorf("a write under the forgotten claim: %v", err)
	}
	must.OK(t, next.Refilled(ctx, filled, filledResult))
	if open := gaps(t, next); len(open) > 0 {
		t.Errorf("open gaps %v", open)
	}
}
