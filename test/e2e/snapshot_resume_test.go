package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSnapshotResumes: a connector's snapshot of a table with random keys is killed in its second chunk. The next relay
// neither reads the first chunk again nor remembers it.
func TestSnapshotResumes(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const rows = 20_100
	o := connectorOutbox(t, rows)
	o.exec(`insert into out (aggregatetype, aggregateid, type, payload) values ('late', 'a', 'Created', '{"n": 1}')`)
	connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "initial"})
	r := o.runDebezium(connector, worker, "--quarantine=false")
	r.awaitReason("topic_missing")
	o.awaitCount("order", rows)
	r.kill()
	if report, _, _ := o.run("status", "-o", "json"); !strings.Contains(report, `"rows": 20000`) || !strings.Contains(report, `"total_rows": 20101`) {
		t.Errorf("status lacks the progress:\n%s", report)
	}
	o.debeziumRows(rows+1, 10, 97)

	r = o.runDebezium(connector, worker, "--quarantine=false")
	r.await("the rest of the first attempt's rows", func(s admin.Status) bool {
		return s.Received == 101 && s.SnapshotRows != nil && *s.SnapshotRows == rows+1 && s.SnapshotTotal == rows+1
	})
	o.createTopic("late")
	r.awaitStream()
	o.awaitConfirmed()
	testkit.Await(t, "a cleared progress", func() bool { return query[bool](o, "select snapshot_progress is null from walpost.checkpoint") })
	r.stop()
	if log := r.logText(); strings.Count(log, `"known_events":100,`) != 2 {
		t.Errorf("both scans should remember only the interrupted chunk:\n%s", log)
	}
	o.noRepeats("order", rows+10)
	o.noRepeats("late", 1)
}
