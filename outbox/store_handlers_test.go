package outbox

import (
	"fmt"
	"testing"
	"time"
)

const (
	oldRelease = `{"Placed": [""]}`
	newRelease = `{"Placed": [""], "Shipped": ["order"]}`

	storeHandlersSQL = `select store_handlers('billing', 'billing', $1)`
	// receiveTypedSQL delivers version $2 of the order a, with the type $3, to an instance with the handlers $1.
	receiveTypedSQL = listRowsSQL + `receive_one('billing', null, 'outbox.event.order', 0, 0, 'a', '{}', '{id,aggregate_version,event_type}',
  array[$2::text::bytea, $2::text::bytea, $3::text::bytea], now(), any_id => true, handlers => $1)`
	retryTypedSQL = listRowsSQL + `retry_one('billing', handlers => $1)`
	failuresSQL   = `select coalesce(string_agg(concat_ws(' ', reason, event_type, events), ', ' order by event_type), '') from consumer_failures`
)

// storeAfter stores the handlers as if the last call had been a pause ago.
func (b *bench) storeAfter(pause time.Duration, handlers string) {
	b.Helper()
	b.exec(`update consumer_groups set handlers_at = now() - make_interval(secs => $1)`, pause.Seconds())
	b.exec(storeHandlersSQL, handlers)
}

// rollBack lets five minutes pass in which only the old release runs.
func (b *bench) rollBack() {
	b.Helper()
	for range 5 {
		b.storeAfter(time.Minute, oldRelease)
	}
}

func TestStoredHandlersExpireOnlyWhileInstancesRun(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const state = `select walpost_type_state('billing', $1, $2)`
	b.exec(storeHandlersSQL, newRelease)
	b.expect("handled", state, "Placed", "invoice")
	b.expect("unknown", state, "Shipped", "invoice")
	b.storeAfter(time.Hour, oldRelease)
	for range 4 {
		b.storeAfter(time.Minute, oldRelease)
	}
	b.expect("handled", state, "Shipped", "order")
	b.storeAfter(time.Minute, oldRelease)
	b.expect("retired", state, "Shipped", "order")
	b.expect("handled", state, "Placed", "order")

	b.exec(`select store_handlers('billing', 'billing', $1, interval '1 hour')`, newRelease)
	b.rollBack()
	b.expect("handled", state, "Shipped", "order")

	b.exec(`update consumer_groups set handlers = '{"Shipped": {"order": -86399}}'`)
	b.storeAfter(time.Minute, `{}`)
	b.expect("{}", `select handlers::text from consumer_groups`)
}

func TestMalformedHandlersAreRefused(t *testing.T) {
	t.Parallel()
	b := setup(t)
	for _, handlers := range []string{`["Placed"]`, `{"Placed": "order"}`, `{"Placed": [null]}`, `null`} {
		b.expectState("22023", storeHandlersSQL, handlers)
		b.expectState("22023", receiveTypedSQL, handlers, "1", "Shipped")
	}
}

func TestEventWaitsForTheInstanceWithItsHandler(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(storeHandlersSQL, newRelease)
	b.expect("ignored 1", receiveTypedSQL, oldRelease, "1", "Viewed")
	b.expect("gap 2 unhandled", receiveTypedSQL, oldRelease, "2", "Shipped")
	b.expect("gap 3 gap", receiveTypedSQL, oldRelease, "3", "Shipped")
	b.expect("gap 2 unhandled", receiveTypedSQL, nil, "2", "Shipped")
	b.expect("0", `select retry_events('billing') + retry_events('billing', event_id) || '' from parked_events where aggregate_version = 2`)
	b.expectState("55000", `select skip_event('billing', event_id, 'why') from parked_events where aggregate_version = 2`)
	b.exec(`select continue_at('billing', event_id) from parked_events where aggregate_version = 2`)
	b.expect("", retryTypedSQL, oldRelease)
	b.expect("", retryTypedSQL, nil)
	b.expect("", retryVersionSQL, 2)
	b.expect("", listRowsSQL+`retry_parked('billing')`)

	b.expect("apply 2 unhandled, due 3 gap", retryTypedSQL, newRelease)
	b.expect("gap 3 unhandled", retryTypedSQL, oldRelease) // a released event follows the same rule

	b.exec(`select park_record('billing', event_id, 'why') from parked_events where aggregate_version = 3`)
	b.exec(`select retry_events('billing')`)
	b.expect("", retryTypedSQL, oldRelease)
	b.rollBack()
	b.expect("apply 3 failed", retryTypedSQL, oldRelease) // the caller fails it again
}

func TestEventsAreIgnoredAfterARollback(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(storeHandlersSQL, newRelease)
	b.expect("gap 1 unhandled", receiveTypedSQL, oldRelease, "1", "Shipped")
	b.expect("gap 2 gap", receiveTypedSQL, oldRelease, "2", "Shipped")
	b.expect("gap 3 gap", receiveTypedSQL, oldRelease, "3", "Viewed")
	b.rollBack()
	b.expect("ignored 1 unhandled, due 2 gap", retryTypedSQL, oldRelease)
	b.expect("ignored 2 unhandled, due 3 gap", retryTypedSQL, oldRelease)
	b.expect("ignored 3 gap", retryTypedSQL, oldRelease)
	b.expect("ignored 4", receiveTypedSQL, oldRelease, "4", "Shipped")
	b.expect("apply 5", receiveTypedSQL, oldRelease, "5", "") // the caller fails an event without a type
	b.expect("ignored Shipped 2", failuresSQL)
	b.exec(`update parked_events set resolved_at = now() - interval '25 hours'`)
	b.expect("", failuresSQL)
}

func TestParkRecordBacksOff(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.expect("gap 2 gap", receiveVersionSQL, "2")
	for _, c := range []struct {
		attempts     int
		parked, wait time.Duration
	}{
		{0, 0, 5 * time.Second},
		{0, 10 * time.Hour, 5 * time.Second},
		{3, 10 * time.Hour, 40 * time.Second},
		{3, time.Second, 5 * time.Second},
		{9, time.Minute, time.Minute},
		{3000, 100 * time.Hour, time.Hour},
	} {
		// One transaction has one now().
		b.exec(fmt.Sprintf(`update parked_events set attempts = %d, parked_at = now() - make_interval(secs => %f);
select park_record('billing', event_id, 'why') from parked_events;
update parked_events set error = extract(epoch from next_attempt_at - now())::integer`, c.attempts, c.parked.Seconds()))
		b.expect(fmt.Sprint(c.wait.Seconds()), `select error from parked_events`)
	}
}

// TestBatchDecidesOnEachKind checks that an ignored event does not decide for another aggregate type's event of its type.
func TestBatchDecidesOnEachKind(t *testing.T) {
	t.Parallel()
	const outcomesSQL = `
select string_agg(outcome, ' ') from (select $1::text[] as kinds) given, receive_batch('billing', 0, 'orders', 0, '{0,1,2}', '{a,b,c}', '{x,x,x}',
  '{3,3,3}', '{id,event_type,aggregate_type,id,event_type,aggregate_type,id,event_type,aggregate_type}',
  array(select header::bytea from unnest(kinds) kind, unnest(array[gen_random_uuid()::text, 'Viewed', kind]) header),
  '{-1,-1,-1}', handlers => '{"Viewed": ["order"]}')`
	b := setup(t)
	b.open(0, opening{groupOffset: -1})
	b.exec(`select store_handlers('billing', 'billing', '{"Viewed": ["cart"]}')`)
	b.expectState("WP003", outcomesSQL, []string{"user", "user", "cart"})
	b.expect("ignored apply ignored", outcomesSQL, []string{"user", "order", "user"})
}
