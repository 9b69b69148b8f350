package contract

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	oneDeposit = `{"amount": 1}`
	viewSQL    = `select id || ' ' || events from account_view order by id collate "C"`
	failedSQL  = `select aggregate_id from parked_events
		where reason = 'failed' and error <> '' and resolved_at is null order by aggregate_id collate "C"`
)

// TestExamplesParkRetryAndSweep takes one process of each consumer through an outage, poison events, a fixed handler,
// a sweep, and a record that is not an event. All records are in one partition.
func TestExamplesParkRetryAndSweep(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, e := range examples {
		if e.writeOnly {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			a := newArena(t, e.prepare(t))
			consumer := a.consumeWith("SWEEP_SECONDS=1")
			a.checkOutage(consumer)
			a.checkTypesAndVersions(consumer)
			a.checkParking(consumer)
			a.checkRetries(consumer)
			a.checkSweep(consumer)
			a.checkForeignRecord(consumer)
		})
	}
}

// checkOutage requires that an event is neither parked nor skipped during an outage, and is applied afterwards.
func (a *arena) checkOutage(consumer *process) {
	const attempts = 12 // Spring Kafka's default error handler skips a record after ten
	a.beginOutage()
	a.repeat([]topic.Record{deposit("delayed", 1, oneDeposit)})
	must.OK(a.t, consumer.await("it keeps trying", func() bool {
		return a.committed() > 0 || a.number(`select last_value from attempts`) >= attempts
	}))
	a.exec(atWork)
	must.OK(a.t, consumer.await("the offset is committed", a.allCommitted))
	a.allowParking()
	a.requireLines(`select aggregate_id from parked_events`)
	a.requireLines(viewSQL, "delayed 1")
	a.exec(`delete from account_view`)
}

// checkTypesAndVersions requires that another type is skipped whatever its payload, and that an unknown schema version is parked.
func (a *arena) checkTypesAndVersions(consumer *process) {
	a.deliver(consumer,
		typed(deposit("known", 1, "not JSON"), "Renamed", 2),
		typed(deposit("known", 2, oneDeposit), "Withdrawn", 1),
		typed(deposit("known", 3, oneDeposit), "Deposited", 1),
		typed(deposit("newer", 1, oneDeposit), "Deposited", 2))
	a.requireLines(viewSQL, "known 1")
	a.requireLines(failedSQL, "newer")
	a.exec(`select skip_event(consumer, event_id, 'tested') from parked_events`)
	a.exec(`delete from account_view`)
}

// checkParking sends unreadable payloads, and an event that fails only when its predecessor releases it.
func (a *arena) checkParking(consumer *process) {
	a.exec(`alter table account_view add constraint bug check (id <> 'fixable' or events < 2)`)
	null := deposit("null", 1, "")
	null.Value = nil
	binary := deposit("binary", 1, "\x00\xff")
	binary.Headers = append(binary.Headers, topic.Header{Key: "schema", Value: []byte{0, 0xff}}, topic.Header{Key: "absent"})
	a.deliver(consumer, null, binary,
		deposit("quoted", 0, `"a deposit"`), deposit("huge", 1, `{"amount": 1e30}`),
		deposit("fixable", 2, oneDeposit), deposit("fixable", 1, oneDeposit), deposit("fixable", 3, oneDeposit),
		deposit("good", 1, oneDeposit))
	a.requireLines(viewSQL, "fixable 1", "good 1")
	a.requireLines(failedSQL, "binary", "fixable", "huge", "null", "quoted")
	a.requireLines(`select aggregate_id from parked_events
		where value = '\x00ff' and headers @> '[{"k": "schema", "v": "AP8="}, {"k": "absent", "v": null}]'`, "binary")
}

// checkRetries lets a retry fail and back off, then fixes the handler.
func (a *arena) checkRetries(consumer *process) {
	const fixable = `from parked_events where aggregate_id = 'fixable' and resolved_at is null`
	const makeDue = `update parked_events set next_attempt_at = now() where aggregate_id = 'fixable' and reason = 'failed'`
	attempts := a.number(`select max(attempts) ` + fixable)
	a.exec(makeDue)
	must.OK(a.t, consumer.await("a retry fails and backs off", func() bool {
		return a.number(`select count(*) `+fixable+` and attempts > $1 and next_attempt_at > now()`, attempts) == 1
	}))
	a.exec(`alter table account_view drop constraint bug`)
	a.exec(makeDue)
	must.OK(a.t, consumer.await("a retry succeeds", func() bool { return a.number(`select count(*) `+fixable) == 0 }))
	a.requireLines(viewSQL, "fixable 3", "good 1")
}

// checkSweep ages all ids. Once they are swept, an old event must not be applied, and a new one must.
func (a *arena) checkSweep(consumer *process) {
	a.exec(`update processed_events set processed_at = now() - interval '40 days'`)
	must.OK(a.t, consumer.await("it sweeps", func() bool { return a.number(`select count(*) from processed_events`) == 0 }))
	old := deposit("old", 0, oneDeposit)
	old.Time = old.Time.AddDate(0, 0, -40)
	a.deliver(consumer, append(a.records(), old, deposit("new", 0, oneDeposit))...)
	a.requireLines(viewSQL, "fixable 3", "good 1", "new 1")
	a.requireLines(failedSQL, "binary", "huge", "null", "quoted")
	a.requireLines(`select aggregate_id from parked_events where reason = 'too_old'`, "old")
}

// checkForeignRecord sends a record without headers, at which the consumer must stop.
func (a *arena) checkForeignRecord(consumer *process) {
	offset := len(a.records())
	logged := len(consumer.output())
	a.repeat([]topic.Record{{Value: []byte("hello")}, deposit("later", 1, oneDeposit)})
	consumer.must(1)
	message := consumer.output()[logged:]
	if !strings.Contains(message, a.topic) || !strings.Contains(message, fmt.Sprint("offset ", offset)) {
		a.t.Errorf("the last message does not name the topic and offset %d", offset)
	}
	if got := a.committed(); got != offset {
		a.t.Errorf("offset %d is committed, want %d", got, offset)
	}
	a.requireLines(viewSQL, "fixable 3", "good 1", "new 1")
}

// deposit returns a record as Debezium's usual outbox has it, with a random id and no time header. Version 0 is none.
func deposit(account string, version int, payload string) topic.Record {
	headers := []topic.Header{{Key: "id", Value: []byte(uuid.NewString())}}
	if version > 0 {
		headers = append(headers, topic.Header{Key: "aggregateVersion", Value: []byte(strconv.Itoa(version))})
	}
	return topic.Record{Key: []byte(account), Value: []byte(payload), Headers: headers, Time: time.Now()}
}

// typed adds an event type and a schema version to a record.
func typed(record topic.Record, eventType string, schemaVersion int) topic.Record {
	record.Headers = append(record.Headers,
		topic.Header{Key: "event_type", Value: []byte(eventType)},
		topic.Header{Key: "schema_version", Value: []byte(strconv.Itoa(schemaVersion))})
	return record
}

// consumeWith starts the consumer with further variables. Its output is logged if the test fails.
func (a *arena) consumeWith(env ...string) *process {
	with := *a
	with.example.env = slices.Concat(a.example.env, env)
	consumer := with.start("consume")
	consumer.logIfFailed()
	return consumer
}

// deliver appends records to the topic, and waits until the consumer has committed their offsets.
func (a *arena) deliver(consumer *process, records ...topic.Record) {
	a.t.Helper()
	a.repeat(records)
	must.OK(a.t, consumer.await("all offsets are committed", a.allCommitted))
}

// requireLines ends the test unless the query returns these rows.
func (a *arena) requireLines(sql string, want ...string) {
	a.t.Helper()
	if got := a.lines(sql); !slices.Equal(got, want) {
		a.t.Fatalf("%s (-want +got):\n%s", sql, cmp.Diff(want, got))
	}
}
