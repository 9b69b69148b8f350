package snapshot

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// firstStartReader returns the reader of a connector that has created its publication, and has no slot yet.
func firstStartReader(t *testing.T) (*Reader, *pgx.Conn) {
	t.Helper()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, "create publication p")
	r := &Reader{Config: &config.Config{}, Log: zap.NewNop(), Outbox: &tables.Outbox{}}
	r.Config.Postgres.Slot = testkit.Unique("first")
	r.Config.Postgres.Publication = "p"
	r.Outbox.Connector = true
	r.Hosts = pg.NewHosts(conn.Config(), r.Config.Postgres.Slot, "walpost/test")
	must.OK(t, r.firstStart().Begin(t.Context(), conn))
	return r, conn
}

// TestI6SlotWithoutTables checks that a connector without walpost's tables gets a slot only at its first start.
func TestI6SlotWithoutTables(t *testing.T) {
	t.Parallel()
	r, conn := firstStartReader(t)
	check := func(when string, want error) {
		t.Helper()
		for _, mode := range []string{modeNoData, modeInitial, modeAlways, "when_needed", modeAsked, modeNone} {
			what, err := r.choose(t.Context(), conn, mode, &slot.Info{}, left{snapshot: checkpoint.SnapshotUnknown})
			if !errors.Is(err, want) || err == nil && what == planNothing {
				t.Errorf("%s, mode %s: %v, %v", when, mode, what, err)
			}
		}
	}
	check("at the first start", nil)
	if err := r.finishFirstStart(t.Context(), conn, &slot.Info{Exists: true, Active: true}); !errors.Is(err, catalog.ErrInUse) {
		t.Errorf("while another replica creates the slot: %v", err)
	}
	check("after that replica has failed", nil)
	must.OK(t, r.finishFirstStart(t.Context(), conn, &slot.Info{Exists: true}))
	check("after the slot has existed", slot.ErrNotFound)
	testkit.ExecOn(t, conn, "select pg_create_physical_replication_slot('"+r.Config.Postgres.Slot+"', temporary => true)")
	check("when another replica has just created the slot", catalog.ErrInUse)
}

// TestI6NoteThatCannotBeRemoved checks that a role which does not own the publication needs an operator.
func TestI6NoteThatCannotBeRemoved(t *testing.T) {
	t.Parallel()
	r, conn := firstStartReader(t)
	role := testkit.Unique("reader")
	testkit.ExecOn(t, conn, "create role "+role+"; set role "+role)
	if err := r.firstStart().End(t.Context(), conn); !errors.Is(err, catalog.ErrPublication) {
		t.Errorf("got %v", err)
	}
}

// TestPeerBetweenSnapshotAndStream checks that a replica gives another one time to acquire the slot after its snapshot.
func TestPeerBetweenSnapshotAndStream(t *testing.T) {
	t.Parallel()
	r, conn := firstStartReader(t)
	check := func(when string, want error) {
		t.Helper()
		for _, forbidden := range []bool{false, true} {
			stored := left{snapshot: checkpoint.SnapshotUnknown, forbidden: forbidden}
			if _, err := r.choose(t.Context(), conn, modeInitial, &slot.Info{Exists: true}, stored); !errors.Is(err, want) {
				t.Errorf("%s, forbidden %t: got %v, want %v", when, forbidden, err, want)
			}
		}
	}
	check("without a peer", catalog.ErrUnfit)

	peer := testkit.Connect(t, conn.Config().ConnString())
	_, err := peer.Exec(t.Context(), "select pg_advisory_lock("+slot.SnapshotLockSQL+")", r.Config.Postgres.Slot)
	must.OK(t, err)
	check("during the peer's snapshot", catalog.ErrInUse)

	testkit.ExecOn(t, peer, "select pg_advisory_unlock_all()")
	check("just after the peer's snapshot", catalog.ErrInUse)

	r.peerSeen = r.peerSeen.Add(-streamStartTime)
	check("when the peer has not started its stream in time", catalog.ErrUnfit)
}
