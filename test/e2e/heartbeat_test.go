package e2e

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestHeartbeatQuery checks that only the active relay runs the query, and that its repeated failure is a finding.
func TestHeartbeatQuery(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.exec(`create table beat (instance text default current_setting('application_name'))`)
	testkit.CreateTopic(t, o.brokers, "__debezium-heartbeat."+o.prefix, 1)
	connector, worker := o.connectorFiles(with("topic.prefix", o.prefix, "heartbeat.interval.ms", "200", "heartbeat.action.query", "insert into beat default values"))
	active := o.runDebezium(connector, worker)
	active.awaitStream()
	standby := o.runDebezium(connector, worker)
	standby.await("the standby", func(s admin.Status) bool { return s.StandbyReady })
	o.exec(`delete from beat`)
	testkit.Await(t, "ten heartbeats", func() bool { return query[int](o, `select count(*) from beat`) >= 10 })
	instances := func() int { return query[int](o, `select count(distinct instance) from beat`) }
	if n := instances(); n != 1 {
		t.Fatalf("%d instances run the query", n)
	}
	active.stop()
	testkit.Await(t, "the successor's heartbeat", func() bool { return instances() == 2 })

	o.exec(`drop table beat`)
	standby.await("the finding", func(s admin.Status) bool { return s.Ready && slices.Contains(s.Codes(), health.JobFailed) })
}
