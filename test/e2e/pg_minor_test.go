package e2e

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// unfixed is a release before 17.5. It does not tell open transactions of a change of the publication. A session
// that decodes one passes over the table from then on.
const unfixed = "17.4"

// changeAround takes the table out of the publication and puts it back, and gives a transaction that was open
// then and has written event n.
func (o *outbox) changeAround(n int) pgx.Tx {
	o.t.Helper()
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	open, err := testkit.Connect(o.t, o.dsn).Begin(o.t.Context())
	must.OK(o.t, err)
	o.insertIn(open, newEvent("order", "1", n))
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	return open
}

// TestI9OldMinorWhileAway: the publication was changed during a transaction while no relay ran. The next relay is
// killed when the slot is behind events that the server has passed over.
func TestI9OldMinorWhileAway(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Release: unfixed})
	o.publishTen().stop()
	must.OK(t, o.changeAround(11).Commit(t.Context()))
	r := o.start()
	r.awaitReason("gap")
	o.insertMany("order", 12, 3, 3)
	o.awaitConfirmed()
	r.kill()
	r = o.start("--poll-interval", "1s")
	o.heals(r, "publication_changed")
	o.insertMany("order", 15, 3, 3)
	o.awaitConfirmed()
	r.awaitReady()
	for _, command := range []string{"status", "init"} {
		if _, stderr, code := o.run(command); code != 0 || !strings.Contains(stderr, "upgrade PostgreSQL to 17.6") {
			t.Errorf("%s: exit %d\n%s", command, code, stderr)
		}
	}
	r.stop()
	if ids := o.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are missing", len(ids))
	}
}

// TestI9OldMinorWithoutSelect: the relay runs, and may not read the table. Events flow again by themselves, and
// the gap stays open until an operator has mended that.
func TestI9OldMinorWithoutSelect(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Release: unfixed})
	for _, sql := range []string{
		`create role relay login replication`, `grant usage on schema walpost to relay`,
		`grant select, insert, update, delete on all tables in schema walpost to relay`,
	} {
		o.exec(sql)
	}
	limited := o.withParam("user", "relay")
	r := limited.publishTen("--poll-interval", "1s")
	r.awaitReady()
	open := o.changeAround(11)
	r.awaitReason("gap")
	must.OK(t, open.Commit(t.Context()))
	n := 11
	testkit.Await(t, "an event from the stream", func() bool {
		n++
		o.insertMany("order", n, 1, 3)
		return len(o.read("order")) > 10
	})
	o.wantGap(r, "publication_changed")
	o.exec(`grant select on ` + o.table + ` to relay`)
	o.recovers(r, n)
	r.stop()
}

// TestI9OldMinorGivenUp: an operator gives the gap up while the transaction is open. What the server passes over
// later is a gap again, and is published.
func TestI9OldMinorGivenUp(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Release: unfixed})
	r := o.publishTen("--poll-interval", "1s")
	r.awaitReady()
	open := o.changeAround(11)
	o.wantGap(r, "publication_changed")
	o.must("recover", "--give-up", "nothing was written")
	r.awaitReady()
	must.OK(t, open.Commit(t.Context()))
	o.insertMany("order", 12, 3, 3)
	testkit.Await(t, "all events", func() bool { return len(o.missing("order")) == 0 })
	r.awaitReady()
	r.stop()
}
