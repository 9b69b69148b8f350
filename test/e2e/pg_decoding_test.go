package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestI9DecodingStandbyPromotedUnderTheRelay: the stream goes on through the promotion. If the old primary is stopped, nothing
// is missing, also for the next session. If the application still writes there, the relay says so.
func TestI9DecodingStandbyPromotedUnderTheRelay(t *testing.T) {
	t.Parallel()
	for _, old := range []string{"stopped", "in use"} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			o, there, primary, standby := onStandby(t, 17)
			there.must("init", "--create-table")
			r := there.start("--poll-interval", "1s")
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			if old == "stopped" {
				must.OK(t, primary.Stop(t.Context(), pgserver.Fast))
			}
			must.OK(t, standby.Promote(t.Context()))
			now := o.at(standby)
			now.insertMany("order", 11, 10, 3)
			r.awaitPublished(20)
			if old == "in use" {
				o.insertMany("order", 101, 10, 3)
				r.awaitReason("two_primaries")
				there.says(3, "the old primary at "+primary.Addr(), "status")
				there.says(3, "the old primary at "+primary.Addr(), "drain")
				return
			}
			now.awaitConfirmed()
			r.awaitSaid("was promoted")
			must.OK(t, standby.Restart(t.Context(), pgserver.Fast))
			now.reconnect()
			now.insertMany("order", 21, 10, 3)
			r.awaitPublished(30)
			r.awaitReady()
			r.stop()
			if n := query[int](now, `select count(*) from walpost.gap`); n != 0 {
				t.Errorf("%d gaps were noted", n)
			}
			now.noRepeats("order", 30)
		})
	}
}

// TestDecodingStandbyGoneForGood: only the primary is left. The hints lead to it.
func TestDecodingStandbyGoneForGood(t *testing.T) {
	t.Parallel()
	o, there, primary, standby := onStandby(t, 17)
	there.must("init", "--create-table")
	r := there.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	must.OK(t, standby.Kill9(t.Context()))
	o.insertMany("order", 11, 10, 3)
	const way = "take target_session_attrs out of --dsn"
	r.awaitSaid(way)
	if said := there.says(1, way, "status"); !strings.Contains(said, "no answer from "+standby.Addr()+",") {
		t.Errorf("status:\n%s", said)
	}
	r.kill()
	o.viaHosts(primary.Addr()).withParam("target_session_attrs", "standby").says(1, way, "recover")
	o.must("recover", "--offline")
	o.noRepeats("order", 20)
}
