package contract

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// faultsSQL sets up the failures that only COMMIT would notice. audit() meets a duplicate key at two events, and a balance
// above 9 violates a deferred constraint. Every handler violates the reference to audit until its last statement,
// so constraints must be deferred again after each probe.
const faultsSQL = `
create table audit (id text, events bigint, primary key (id, events));
insert into audit values ('caught', 1), ('caught-later', 2);
create procedure audit() language sql as
  'insert into audit select id, events from account_view where xmin = pg_current_xact_id()::xid';
create table allowed (balance bigint primary key);
insert into allowed select generate_series(1, 9);
alter table account_view
  add foreign key (id, events) references audit deferrable initially deferred,
  add foreign key (balance) references allowed deferrable initially deferred`

// staticMember lets a test fence Spring's consumer, which appends "-0" to the id. The other examples ignore it.
const staticMember = `SPRING_APPLICATION_JSON={"spring.kafka.consumer.properties.group.instance.id": "static"}`

// TestExamplesLoseNoEffect takes one process of each consumer through a missing topic, errors that its handler catches,
// deferred constraints and a tombstone. The broker creates topics on demand, as Kafka does by default.
func TestExamplesLoseNoEffect(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{
		AutoCreateTopics: true,
		Authorizer:       true,
		Settings:         map[string]string{"super.users": "", "allow.everyone.if.no.acl.found": "true"},
	})
	t.Run("Go billing", func(t *testing.T) {
		t.Parallel()
		checkBilling(t, cluster)
	})
	for _, e := range examples {
		if e.writeOnly {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			handler := carelessHandlers[e.name]
			a := newArenaOn(t, handler.build(t, e.prepare(t)), cluster.Addr(), "--create-table")
			a.exec(faultsSQL)
			consumer := a.consumeWith("SWEEP_SECONDS=1", staticMember)
			a.checkMissingTopic(consumer)
			a.checkHiddenFailures(consumer, handler.failing)
			a.checkTombstone(consumer)
			if handler.declaresOutage {
				a.checkDeclaredOutage(consumer)
			}
			if e.name == "Spring JDBC" {
				a.checkACLDenial(consumer)
				a.checkFencing(consumer)
			}
		})
	}
}

// checkMissingTopic requires that the consumer neither exits nor creates its topic, and then creates the topic.
func (a *arena) checkMissingTopic(consumer *process) {
	must.OK(a.t, consumer.await("it reports the missing topic", func() bool {
		return a.example.name == "Go" || strings.Contains(consumer.output(), a.topic) // franz-go waits silently
	}))
	for range 2 { // a second lies between two sweeps, in which the broker would create the topic
		a.exec(`delete from consumer_floors`)
		must.OK(a.t, consumer.await("it sweeps", func() bool { return a.number(`select count(*) from consumer_floors`) == 1 }))
	}
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &a.topic}}}
	metadata, err := request.RequestWith(a.t.Context(), a.kafka)
	must.OK(a.t, err)
	if metadata.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		a.t.Fatal("the consumer has created the topic")
	}
	testkit.CreateTopic(a.t, a.brokers, a.topic, partitions)
}

// checkHiddenFailures requires that the right event is parked, whether it comes from a record, is released between two
// good events, or is retried. Once the causes are fixed, retries must apply the events.
func (a *arena) checkHiddenFailures(consumer *process, alsoFailing []string) {
	const tooMuch = `{"amount": 50}`
	const failed = `from parked_events where reason = 'failed' and resolved_at is null`
	const makeDue = `update parked_events set next_attempt_at = now(), error = '' where reason = 'failed'`
	records := []topic.Record{
		deposit("caught", 0, oneDeposit),
		deposit("caught-later", 3, oneDeposit), deposit("caught-later", 2, oneDeposit), deposit("caught-later", 1, oneDeposit),
		deposit("deferred", 1, tooMuch),
		deposit("deferred-later", 3, oneDeposit), deposit("deferred-later", 2, tooMuch), deposit("deferred-later", 1, oneDeposit),
		deposit("good", 2, oneDeposit), deposit("good", 1, oneDeposit),
	}
	for _, account := range alsoFailing {
		records = append(records, deposit(account, 1, oneDeposit))
	}
	parked := append([]string{"caught", "caught-later", "deferred", "deferred-later"}, alsoFailing...)
	a.deliver(consumer, records...)
	a.requireLines(failedSQL, parked...)

	a.exec(makeDue)
	must.OK(a.t, consumer.await("every retry fails and backs off", func() bool {
		return a.number(`select count(*) `+failed+` and error <> '' and next_attempt_at > now()`) == len(parked)
	}))
	a.requireLines(viewSQL, "caught-later 1", "deferred-later 1", "good 2")

	a.exec(`delete from audit where (id, events) in (('caught', 1), ('caught-later', 2))`)
	a.exec(`insert into allowed select generate_series(50, 52)`)
	a.exec(makeDue)
	must.OK(a.t, consumer.await("the retries succeed", func() bool {
		return a.number(`select count(*) from parked_events where resolved_at is null`) == len(alsoFailing)
	}))
	a.requireLines(viewSQL, "caught 1", "caught-later 3", "deferred 1", "deferred-later 3", "good 2")
}

// checkTombstone requires that a Kafka tool's tombstone is skipped, and leaves its aggregate's position unchanged.
func (a *arena) checkTombstone(consumer *process) {
	a.deliver(consumer, topic.Record{Key: []byte("good")}, deposit("good", 3, oneDeposit))
	a.requireLines(`select events::text from account_view where id = 'good'`, "3")
	a.requireLines(`select reason from parked_events where aggregate_id = 'good' and resolved_at is null`)
}

// checkDeclaredOutage requires that an event is not parked, however often its handler reports an outage.
func (a *arena) checkDeclaredOutage(consumer *process) {
	a.exec(`create sequence outage`)
	a.deliver(consumer, deposit("outage", 1, oneDeposit))
	a.requireLines(`select events || ' after attempts: ' || last_value from account_view, outage where id = 'outage'`, "1 after attempts: 5")
	a.requireLines(`select reason from parked_events where aggregate_id = 'outage'`)
}

// checkACLDenial denies access to the topic until the consumer has noticed. The same process must then continue.
func (a *arena) checkACLDenial(consumer *process) {
	deny := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: a.topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny,
	}}}
	created, err := deny.RequestWith(a.t.Context(), a.kafka)
	must.OK(a.t, err)
	must.OK(a.t, kerr.ErrorForCode(created.Results[0].ErrorCode))
	must.OK(a.t, consumer.await("it is denied", func() bool {
		return strings.Contains(consumer.output(), "TopicAuthorizationException")
	}))

	allow := kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &a.topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}}}
	deleted, err := allow.RequestWith(a.t.Context(), a.kafka)
	must.OK(a.t, err)
	must.OK(a.t, kerr.ErrorForCode(deleted.Results[0].ErrorCode))
	testkit.Await(a.t, "access to the topic", func() bool { return topic.Has(a.t.Context(), a.brokers, a.topic, 1) })
	a.deliver(consumer, deposit("good", 4, oneDeposit))
	a.requireLines(`select events::text from account_view where id = 'good'`, "4")
}

// checkFencing takes the consumer's instance id. Spring Kafka then stops the listener, so the process must exit.
func (a *arena) checkFencing(consumer *process) {
	rival, err := kgo.NewClient(kgo.SeedBrokers(a.brokers...), kgo.ConsumeTopics(a.topic),
		kgo.ConsumerGroup(a.name), kgo.InstanceID("static-0"), kgo.Balancers(kgo.RangeBalancer()))
	must.OK(a.t, err)
	defer rival.Close()
	consumer.must(1)
}
