package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// unfinishedSnapshot is what a Debezium leaves that was killed while it published
// the rows that were there: rows 1 to published are in Kafka, and its slot exists,
// from which nothing was read yet. After the slot are 100 rows more.
func unfinishedSnapshot(t *testing.T, rows, published int) (o *outbox, connector, worker string) {
	t.Helper()
	o = connectorOutbox(t, rows)
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	o.publishAs("order", 1, published)
	o.debeziumRows(rows+1, 100, 97)
	connector, worker = o.connectorFiles(map[string]string{"snapshot.mode": "initial"})
	return o, connector, worker
}

const asked = "cannot determine whether Debezium has published the rows that predate the slot"

// TestTakeoverOfAnUnfinishedSnapshot: the plan, the takeover and the run ask for a
// decision. The snapshot that was chosen goes on after a kill, whatever command
// comes next, and sends only what Kafka lacks.
func TestTakeoverOfAnUnfinishedSnapshot(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const rows, published = 30_000, 7_000
	o, connector, worker := unfinishedSnapshot(t, rows, published)
	for _, args := range [][]string{{"--plan"}, {}} {
		args = append([]string{"debezium", "takeover", connector, "--worker", worker}, args...)
		if _, stderr, code := o.runPlain(args...); code != 4 || !strings.Contains(stderr, asked) ||
			!strings.Contains(stderr, "--snapshot initial to publish the rows missing") || !strings.Contains(stderr, "the alternative (--snapshot none)") {
			t.Errorf("%v: exit code %d, %s", args, code, stderr)
		}
	}
	o.runDebezium(connector, worker).wantExit(4, asked, "--snapshot none")

	r := o.takeover(connector, worker, "--settle", "0s", "--snapshot", "initial")
	o.awaitUnderWay("order", published+rows/3)
	r.kill()
	connector, worker = o.connectorFiles(nil) // snapshot.mode=no_data
	r = o.runDebezium(connector, worker)
	r.awaitStream()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", rows+100)

	r = o.runDebezium(connector, worker, "--snapshot", "initial")
	r.awaitSaid("no snapshot: the rows older than the slot were already delivered")
	r.awaitSaid("update walpost.checkpoint set snapshot = 'none'")
	r.awaitStream()
	r.stop()
	o.noRepeats("order", rows+100)
}

// TestSnapshotAfterTakeover: the rows were taken to be published, and are not.
// With a checkpoint that a takeover left, --snapshot initial does its work.
func TestSnapshotAfterTakeover(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const rows, published = 10_000, 3_000
	o, connector, worker := unfinishedSnapshot(t, rows, published)
	r := o.takeover(connector, worker, "--settle", "0s", "--snapshot", "none")
	r.awaitStream()
	o.awaitConfirmed()
	r.stop()
	o.awaitSlotFree()
	if n := len(o.read("order")); n != published+100 {
		t.Errorf("%d records, want those of the stream alone, %d", n, published+100)
	}
	r = o.runDebezium(connector, worker) // the takeover has decided about the rows: no snapshot is made
	r.awaitStream()
	r.stop()
	o.awaitSlotFree()
	r = o.runDebezium(connector, worker, "--snapshot", "initial")
	r.awaitStream()
	o.debeziumRows(rows+101, 100, 97)
	o.awaitConfirmed()
	r.stop()
	o.wantOlderLater(rows+200, rows+1, rows+100)
}

// wantOlderLater verifies events 1 to count, where those from first to last were in
// Kafka before older ones of their aggregates came: they alone come again, so that the
// newest event of every aggregate is its last record.
func (o *outbox) wantOlderLater(count, first, last int) {
	o.t.Helper()
	seen, newest, end := map[int]int{}, map[string]int{}, map[string]int{}
	for _, rec := range o.read("order") {
		n, key := number(o.t, rec), string(rec.Key)
		seen[n]++
		newest[key], end[key] = max(newest[key], n), n
	}
	for n := 1; n <= count; n++ {
		if seen[n] < 1 || seen[n] > 2 || seen[n] == 2 && (n < first || n > last) {
			o.t.Errorf("event %d came %d times", n, seen[n])
		}
	}
	for key, n := range newest {
		if end[key] != n {
			o.t.Errorf("the last record of %s is event %d, the newest is %d", key, end[key], n)
		}
	}
}

// TestSnapshotBesideASlot: init made the slot, and the relay has used it. The rows
// from before it come when they are asked for.
func TestSnapshotBesideASlot(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := beforeSlot(t, testkit.Postgres(t, kafkaMajor).NewDB(t), 1000)
	o.must("init")
	for turn, flags := range [][]string{nil, {"--snapshot", "initial"}, {"--snapshot", "initial"}} {
		r := o.start(flags...)
		r.awaitStream()
		o.insertMany("order", 1001+100*turn, 100, 97)
		o.awaitConfirmed()
		r.stop()
		o.awaitSlotFree()
	}
	o.wantOlderLater(1300, 1001, 1100)
}

// TestTakeoverOfARealSnapshot: a real Debezium is killed while it publishes the
// rows that are there.
func TestTakeoverOfARealSnapshot(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	const rows = 100_000
	o := connectorOutbox(t, rows)
	connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "initial"})
	for name, flush := range map[string]string{"no position stored": "60000", "a position of the snapshot stored": "200"} {
		dir := t.TempDir()
		p := o.runRealDebezium(connector, dir, flush)
		before := len(o.read("order"))
		o.awaitUnderWay("order", before+rows/5)
		if flush == "200" {
			testkit.Await(t, "a stored position", func() bool { return fileSize(filepath.Join(dir, "offsets")) > 100 })
		}
		must.OK(t, p.Kill(testkit.Context(t)))
		o.awaitSlotFree()
		stdout, stderr, code := o.runPlain("debezium", "takeover", connector, "--worker", worker, "--plan", "--offset-file", filepath.Join(dir, "offsets"))
		if code != 4 || !strings.Contains(stderr, "--snapshot initial to publish the rows missing") {
			t.Errorf("%s: exit code %d: %s%s", name, code, stdout, stderr)
		}
		t.Logf("%s: %s", name, stderr)
	}
	there := map[int]int{}
	for _, rec := range o.read("order") {
		there[number(t, rec)]++
	}
	t.Logf("Debezium has published %d of %d rows", len(there), rows)
	r := o.takeover(connector, worker, "--settle", "1s", "--snapshot", "initial")
	r.awaitStream()
	o.debeziumRows(rows+1, 100, 97)
	o.awaitConfirmed()
	r.stop()
	seen := map[int]int{}
	for _, rec := range o.read("order") {
		seen[number(t, rec)]++
	}
	for n := 1; n <= rows+100; n++ {
		if seen[n] != max(1, there[n]) {
			t.Fatalf("event %d came %d times, %d of them from Debezium", n, seen[n], there[n])
		}
	}
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}
