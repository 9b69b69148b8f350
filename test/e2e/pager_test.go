package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// awaitFinding waits until the gauge has a finding.
func (r *relay) awaitFinding(code health.Code, alert health.Alert) {
	r.t.Helper()
	series := regexp.MustCompile(fmt.Sprintf(`walpost_finding\{.*code="%s",severity="%s".*\} 1`, code, alert))
	testkit.Await(r.t, series.String(), func() bool {
		_, body, _ := r.get("/metrics")
		return series.Match(body)
	})
}

func TestSwitchToCompactionPages(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	o.awaitRoutingRecorded("events are kept in " + o.topic("order"))
	alterTopic(t, o.brokers, o.topic("order"), "cleanup.policy", "compact")
	o.shows(r, situation{code: health.TopicCompacted})
	r.stop()
	r = o.start() // the next survey would be in an hour
	r.awaitFinding(health.TopicCompacted, health.Page)
	r.stop()
	intended := "--topics-lossy=" + o.prefix + ".*"
	o.shows(o.start(intended), situation{code: diagnose.OK}, intended)
}

func TestDSNFileHasNewAddress(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	dir := t.TempDir()
	file := filepath.Join(dir, "dsn")
	must.OK(t, os.WriteFile(file, []byte("user=relay host="+dir), 0o600)) // no server has its socket there
	fromFile := *o
	fromFile.dsn = ""
	r := fromFile.start("--dsn-file", file)
	r.awaitReason(health.PostgresUnreachable.String())
	must.OK(t, os.WriteFile(file, []byte(o.dsn), 0o600))
	r.awaitFinding(health.DSNChanged, health.Page)
	verdict := func(want health.Code) {
		t.Helper()
		out, _, _ := o.run("status", "--admin-listen", r.Admin(), "-o", "json")
		if !regexp.MustCompile(`"verdict":\s*\{\s*"code":\s*"` + want.String()).MatchString(out) {
			t.Errorf("want %s: %s", want, out)
		}
	}
	verdict(health.DSNChanged)
	o.publishTen()
	verdict(health.StandbyRelay)
}

// TestConnectorKeyChange checks that a key's bytes count, whichever kind of configuration gives them.
func TestConnectorKeyChange(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.must("init")
	jsonKey := func(schemas string) map[string]string {
		return with("key.converter", "org.apache.kafka.connect.json.JsonConverter", "key.converter.schemas.enable", schemas)
	}
	publish := func(r *relay, recorded string) {
		r.awaitReady()
		o.debeziumRows(1, 1, 1)
		r.awaitPublished(1)
		o.awaitRoutingRecorded(recorded)
		r.stop()
	}
	publish(o.runDebezium(o.connectorFiles(jsonKey("true"))), "the key of "+o.table)
	publish(o.runDebezium(o.connectorFiles(jsonKey("false"))), `"<aggregateid>"`)
	publish(o.start(), "<aggregateid>")
	publish(o.runDebezium(o.connectorFiles(with())), "org.apache.kafka.connect.storage.StringConverter") // the same records
	changes := query[[]string](o, `select array(select unnest(plan) from walpost.operator_log where outcome = 'routing changed' order by id)`)
	if len(changes) != 2 || !strings.HasSuffix(changes[1], `"<aggregateid>" to <aggregateid>`) {
		t.Errorf("%q", changes)
	}
}

func TestRestoredSizeLimit(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.must("init")
	r := o.runDebezium(o.connectorFiles(with()))
	r.awaitReady()
	o.debeziumRows(1, 1, 1)
	r.awaitPublished(1)
	alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "3000")
	o.exec(`insert into out (aggregatetype, aggregateid, type, payload) select 'order', 'a', 'Created', json_agg(md5(n::text)) from generate_series(1, 500) n`)
	o.awaitQuarantined("refused", 1)
	alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "1000000")
	testkit.Await(t, "status to advise only a retry", func() bool {
		stdout, _, _ := o.run("status", "--admin-listen", r.Admin())
		return strings.Contains(stdout, "Next: walpost quarantine retry")
	})
}
