package tablescan

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestSnapshotAwaitsReplay checks that a standby that lags behind its primary gives no snapshot.
func TestSnapshotAwaitsReplay(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	primary := slottest.Connect(t, srv.DSN("postgres"))
	slottest.Exec(t, primary, "create table events (id int)")
	standby, err := srv.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, standby.Close()) })
	slottest.Exec(t, slottest.Connect(t, standby.DSN("postgres")), "select pg_wal_replay_pause()")
	slottest.Exec(t, primary, "insert into events values (1)")

	_, err = snapshotOf(t, standby.DSN("postgres"), func(o *SnapshotOptions) {
		o.Primary = primary.Config()
		o.Wait = time.Second
	}, "events")
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout of the wait for replay", err)
	}
}
