package poll_test

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestReadOnlyByDefault: providers set a database to read-only transactions, as when its disk is almost full. The relay keeps its notes
// all the same. On a standby it can only look.
func TestReadOnlyByDefault(t *testing.T) {
	t.Parallel()
	primary := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	dsn := primary.DSN("postgres")
	initialise(t, dsn, setup.Desired{CreateTables: true})
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, insertSQL, "a", 1)
	testkit.ExecOn(t, db, "alter database postgres set default_transaction_read_only = on")
	standby, err := primary.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() { _ = standby.Close() })
	if _, err := poll.Open(t.Context(), options(t, standby.DSN("postgres"), "writes")); !errors.Is(err, pg.ErrStandby) {
		t.Errorf("a relay on the standby: %v", err)
	}
	looks := options(t, standby.DSN("postgres"), "looks")
	looks.Unmoved = true
	for _, r := range []*reader{read(open(t, looks)), read(open(t, options(t, dsn, "one")))} {
		e := r.await(t)
		if e.version != "1" {
			t.Errorf("got %v", e)
		}
		r.Confirm(e.position + 1)
	}
	testkit.Await(t, "what the cursor says", func() bool {
		var position int
		must.OK(t, db.QueryRow(t.Context(), "select position from walpost.poll_cursor").Scan(&position))
		return position == 2
	})
}
