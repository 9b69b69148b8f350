package contract

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestRebuildRecipes runs both recipes for rebuilding a read model from docs/recipes.md, each after a sweep.
func TestRebuildRecipes(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	t.Run("own mapping and Go", func(t *testing.T) {
		t.Parallel()
		newArena(t, named(t, "Go").prepare(t)).checkRebuilds()
	})
	t.Run("connector and SQL", func(t *testing.T) {
		t.Parallel()
		a := newArena(t, named(t, "Node.js").prepare(t))
		a.useConnector()
		a.checkRebuilds()
		a.checkResumedReplay()
	})
}

func (a *arena) checkRebuilds() {
	relay := a.walpost("run", "--admin-listen", "127.0.0.1:0")
	a.depositEverywhere(relay, 3)
	a.catchUp()

	a.sweepAndSpoilView()
	a.runRecipe("Rebuilding a read model")
	a.resetOffsets("Rebuilding a read model")
	a.catchUp()

	a.sweepAndSpoilView()
	a.expireRecords()
	a.depositEverywhere(relay, 1) // these events are in both topics
	a.runRecipe("Rebuilding a read model")
	a.resetOffsets("Rebuilding a read model")
	rebuild := *a
	rebuild.topic = a.topic + ".rebuild"
	testkit.CreateTopic(a.t, a.brokers, rebuild.topic, partitions)
	a.runRecipe("If only the outbox has every event")
	rebuild.catchUp()
	a.depositEverywhere(relay, 1) // these are only in the live topic
	a.catchUp()
}

// checkResumedReplay interrupts a replay. Its continuation must add the type without being given the flag.
func (a *arena) checkResumedReplay() {
	target := a.name + ".resumed"
	testkit.CreateTopic(a.t, a.brokers, target, 1)
	replay := a.walpost("replay", "--in-topic", a.topic, "--to-topic", target, "--keep-aggregate-type", "--rate", "1")
	must.OK(a.t, replay.await("it publishes", func() bool { return topic.Has(a.t.Context(), a.brokers, target, 1) }))
	must.OK(a.t, replay.Signal(syscall.SIGINT))
	replay.must(1)
	a.walpost("replay", "--rate", "0", "--resume", a.lines(`select run from walpost.replay where finished_at is null`)[0]).must(0)
	typed := 0
	for _, r := range testkit.ReadAll(a.t, a.brokers, target) {
		if value, _ := r.Header("aggregate_type"); string(value) == a.topic {
			typed++
		}
	}
	if want := a.number(`select count(*) from outbox_events`); typed != want {
		a.t.Errorf("%d of %d records have the original type", typed, want)
	}
}

// useConnector makes walpost read a connector's file, whose records have neither a type nor a time in their headers.
func (a *arena) useConnector() {
	db := a.db.Config()
	file := filepath.Join(a.t.TempDir(), "connector.properties")
	must.OK(a.t, os.WriteFile(file, fmt.Appendf(nil, `name=bank
connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix=bank
plugin.name=pgoutput
slot.name=%[1]s
publication.name=%[1]s
publication.autocreate.mode=disabled
database.hostname=%s
database.port=%d
database.user=%s
database.password=%s
database.dbname=%s
snapshot.mode=no_data
table.include.list=public.outbox_events
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.by.field=aggregate_type
transforms.outbox.route.topic.replacement=%[1]s.${routedByValue}
transforms.outbox.table.field.event.id=event_id
transforms.outbox.table.field.event.key=aggregate_id
transforms.outbox.table.fields.additional.placement=aggregate_version:header:aggregateVersion
`, a.name, db.Host, db.Port, db.User, db.Password, db.Database), 0o600))
	a.source = []string{"--debezium", file}
}

// depositEverywhere writes events that are 40 days old for each account, and waits for their records.
// The first two accounts have no versions, so a floor would park their events.
func (a *arena) depositEverywhere(relay *process, rounds int) {
	want := len(a.records()) + rounds*accounts
	for range rounds {
		a.exec(`with changed as (update account set balance = balance + 1, version = version + 1 returning *)
			insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
			select gen_random_uuid(), 'account', id, case when id > 'acct-1' then version end, 'Deposited', $1, now() - interval '40 days'
			  from changed`, oneDeposit)
	}
	must.OK(a.t, relay.await("it publishes", func() bool { return len(a.records()) >= want }))
}

// catchUp consumes the topic with the sweep turned off, and requires a correct view and no parked event.
func (a *arena) catchUp() {
	a.t.Helper()
	consumer := a.consumeWith("SWEEP_SECONDS=0")
	must.OK(a.t, consumer.await("all offsets are committed", a.allCommitted))
	must.OK(a.t, consumer.stop())
	a.requireLines(`select reason from consumer_health`)
	must.OK(a.t, a.checkView())
}

// sweepAndSpoilView raises the floor, and makes the view wrong.
func (a *arena) sweepAndSpoilView() {
	a.exec(`call sweep_consumer($1, interval '30 days')`, a.name)
	a.requireLines(`select consumer from consumer_floors where floor > now() - interval '31 days'`, a.name)
	a.exec(`update account_view set balance = -1`)
}

// expireRecords deletes all records of the topic, as its retention would.
func (a *arena) expireRecords() {
	expired := kmsg.DeleteRecordsRequestTopic{Topic: a.topic}
	for p := range int32(partitions) {
		expired.Partitions = append(expired.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: -1})
	}
	request := kmsg.NewPtrDeleteRecordsRequest()
	request.Topics = append(request.Topics, expired)
	response, err := request.RequestWith(a.t.Context(), a.kafka)
	must.OK(a.t, err)
	for _, p := range response.Topics[0].Partitions {
		must.OK(a.t, kerr.ErrorForCode(p.ErrorCode))
	}
}
