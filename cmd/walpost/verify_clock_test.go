package main

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestVerifyByTheServersClock checks that the window ends by the clock that gave the rows their times.
// By this machine's clock, verify would leave out the last two hours and pass.
func TestVerifyByTheServersClock(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	must.OK(t, err)
	t.Cleanup(cluster.Close)
	env := []string{"WALPOST_DSN=" + r.cfg.ConnString(), "WALPOST_BROKERS=" + cluster.ListenAddrs()[0], "WALPOST_ADMIN_LISTEN=off"}
	if got := execute(t, env, "init", "--create-table"); got.code != 0 {
		t.Fatalf("init: exit %d\n%s", got.code, got.stderr)
	}
	r.exec("alter function pg_catalog.clock_timestamp() rename to true_clock",
		"create function pg_catalog.clock_timestamp() returns timestamptz language sql return pg_catalog.true_clock() + interval '2 hours'")

	got := execute(t, env, "verify", "--wait", "0s", "-o", "json")
	var report struct{ To time.Time }
	if err := json.Unmarshal([]byte(got.stdout), &report); err != nil {
		t.Fatalf("verify: exit %d, %v\n%s", got.code, err, got.stderr)
	}
	if !report.To.After(time.Now().Add(time.Hour)) {
		t.Errorf("the window ends at %v, not by the server's clock", report.To)
	}
}
