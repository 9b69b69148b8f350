package e2e

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// startRealDebezium starts Debezium with the connector's file; the test is skipped
// where there is no Java, or no way to get the jars.
func (o *outbox) startRealDebezium(connector, dir string) *debezium.Process {
	o.t.Helper()
	p := o.runRealDebezium(connector, dir, "1000")
	must.OK(o.t, p.AwaitStreaming(testkit.Context(o.t)))
	return p
}

// load writes rows from n0 on, until stop, which gives the number of the last.
func (o *outbox) load(n0 int) (stop func() (last int)) {
	o.t.Helper()
	conn := testkit.Connect(o.t, o.dsn)
	ctx, cancel := context.WithCancel(o.t.Context())
	var writer sync.WaitGroup
	n := n0
	writer.Go(func() {
		for ctx.Err() == nil {
			_, err := conn.Exec(o.t.Context(), `insert into `+o.table+` (aggregatetype, aggregateid, type, payload)
				select 'order', (n % 97)::text, 'Created', json_build_object('n', n) from generate_series($1::int, $1 + 9) n`, n)
			if err != nil {
				o.t.Error(err)
				return
			}
			n += 10
		}
	})
	stopped := sync.OnceFunc(func() { cancel(); writer.Wait() })
	o.t.Cleanup(stopped)
	return func() int { stopped(); return n - 1 }
}

// TestSwapWithDebezium: under load, a real Debezium is killed, walpost takes its
// slot over and is killed itself, and hands the slot back.
func TestSwapWithDebezium(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	connector, worker := o.connectorFiles(nil)
	dir := t.TempDir()
	p := o.startRealDebezium(connector, dir)
	offsets := "--offset-file=" + filepath.Join(dir, "offsets")

	stop := o.load(1)
	o.awaitUnderWay("order", 5_000)
	must.OK(t, p.Kill(testkit.Context(t)))
	o.awaitSlotFree()
	byDebezium := len(o.read("order"))
	// What Debezium has written is compared as well. It has yet to publish the newest rows.
	stdout, stderr, code := o.runPlain("verify", "--debezium", connector, "--worker", worker, "--dsn", o.dsn, "--brokers", strings.Join(o.brokers, ","), "--settle", "0s", "-o", "json")
	var proof verified
	if err := json.Unmarshal([]byte(stdout), &proof); err != nil || code != 3 || proof.Events < byDebezium || len(proof.Counts) != 1 || proof.Counts["pending"] == 0 {
		t.Errorf("verify: exit code %d, %v: %s%s", code, err, stdout, stderr)
	}
	stdout, stderr, code = o.runPlain("debezium", "takeover", connector, "--worker", worker, "--plan", "-o", "json", offsets)
	var plan struct {
		Result string
		Stored struct{ State, Text string } `json:"stored_offset"`
	}
	if err := json.Unmarshal([]byte(stdout), &plan); err != nil || code != 0 || plan.Stored.State != "agrees" && plan.Stored.State != "ahead" {
		t.Errorf("exit code %d, %v: %s%s", code, err, stdout, stderr)
	}
	t.Logf("Debezium published %d; its offset: %s", byDebezium, plan.Stored.Text)

	r := o.takeover(connector, worker, "--settle", "1s", offsets)
	o.awaitUnderWay("order", byDebezium+2_000)
	r.kill()
	r = o.runDebezium(connector, worker)
	o.awaitUnderWay("order", byDebezium+4_000)
	last := stop()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", last)

	// The stored offset is older than the slot now, and Debezium would fail for it.
	must.OK(t, os.Remove(filepath.Join(dir, "offsets")))
	must.OK(t, p.StartAgain(testkit.Context(t)))
	must.OK(t, p.AwaitStreaming(testkit.Context(t)))
	stop = o.load(last + 1)
	o.awaitUnderWay("order", last+3_000)
	last = stop()
	o.awaitCount("order", last)
	repeats := checkNumbers(t, o.read("order"), last)
	t.Logf("handed back: %d repeats of %d", repeats, last)
}
