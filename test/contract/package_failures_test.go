package contract

import (
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// failuresSQL lets the effects of some accounts fail, and notes the transaction of each effect.
// A sequence counts an account's attempts, because it survives their rollbacks.
const failuresSQL = `
create sequence timeout; create sequence conflict; create sequence unsupported; create sequence disconnect; create sequence restored;
create table transactions (account text, id xid8 default pg_current_xact_id());
create function fail() returns trigger language plpgsql as $$
declare
  attempt bigint := nextval(to_regclass(new.id));
begin
  if new.id = 'timeout' then
    raise query_canceled;
  elsif new.id = 'conflict' and attempt = 1 then
    raise serialization_failure;
  elsif new.id = 'unsupported' then
    raise feature_not_supported;
  elsif new.id = 'disconnect' then
    perform pg_terminate_backend(pg_backend_pid()), pg_sleep(10);
  elsif new.id = 'restored' and new.balance > 100 then
    perform pg_advisory_xact_lock(attempt);
    raise check_violation;
  end if;
  insert into transactions values (new.id);
  return new;
end $$;
create trigger fail after insert or update on account_view for each row execute function fail()`

// postponeRetriesSQL replaces the back-off with an hour, so that a test can count an event's attempts.
const postponeRetriesSQL = `
create function postpone() returns trigger language plpgsql as $$ begin
  new.next_attempt_at := now() + interval '1 hour';
  return new;
end $$;
create trigger postpone before insert or update on parked_events for each row
  when (new.reason = 'failed' and new.next_attempt_at > now() + interval '1 second' and isfinite(new.next_attempt_at)) execute function postpone()`

// TestPackagesHandleFailuresAlike takes each framework through released events, failing handlers, a restore
// between a failure and its parking, a release without a handler, and a restart with a fix.
func TestPackagesHandleFailuresAlike(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	forEachPackage(t, func(t *testing.T, e command) {
		a := newArena(t, e)
		a.exec(failuresSQL)
		a.exec(postponeRetriesSQL)
		consumer := a.consumeWith()
		a.checkOneEventInEachTransaction(consumer)
		a.checkRuleForFailures(consumer)
		a.checkRestoreBeforeParking(consumer)
		a.checkFailedEventWithoutHandler(consumer)
		must.OK(t, consumer.stop())
		a.checkFixIsRetriedAtTheStart()
	})
}

// checkOneEventInEachTransaction requires that released events are applied separately, and before the next record.
func (a *arena) checkOneEventInEachTransaction(consumer *process) {
	a.deliver(consumer, deposit("a", 3, oneDeposit), deposit("a", 2, oneDeposit), deposit("a", 1, oneDeposit), deposit("b", 1, oneDeposit))
	a.requireLines(`select string_agg(account, ' ') from transactions group by id order by id`, "a", "a", "a", "b")
}

// checkRuleForFailures requires two or three attempts for any kind of failure, after which the partition continues.
func (a *arena) checkRuleForFailures(consumer *process) {
	a.deliver(consumer, deposit("timeout", 1, oneDeposit), deposit("conflict", 1, oneDeposit),
		deposit("unsupported", 1, oneDeposit), deposit("disconnect", 1, oneDeposit), deposit("b", 2, oneDeposit))
	a.requireLines(failedSQL, "disconnect", "timeout", "unsupported")
	a.requireLines(viewSQL, "a 3", "b 2", "conflict 1")
	for _, account := range []string{"timeout", "unsupported", "disconnect"} {
		if attempts := a.number(`select last_value from ` + account); attempts != 2 && attempts != 3 {
			a.t.Errorf("%s was attempted %d times", account, attempts)
		}
	}
}

// checkRestoreBeforeParking restores the database after an event's last attempt. If the consumer parked that event
// without a check of its bookmark, the event that the restore has lost would be held behind the newer one.
func (a *arena) checkRestoreBeforeParking(consumer *process) {
	const (
		blockedSQL      = `select count(*) from pg_locks where not granted and locktype = $1 and database = (select oid from pg_database where datname = current_database())`
		noFurtherTryFor = 2 * time.Second
	)
	restoring := *a
	restoring.db = testkit.Connect(a.t, a.dsn)
	restore := restoring.backUpConsumer()
	a.deliver(consumer, deposit("restored", 0, oneDeposit))

	a.exec(`select pg_advisory_lock(last_value + 2) from restored`) // stops the second attempt
	a.repeat([]topic.Record{deposit("restored", 0, `{"amount": 100}`)})
	must.OK(a.t, consumer.await("its second attempt", func() bool { return a.number(blockedSQL, "advisory") == 1 }))
	time.Sleep(noFurtherTryFor)
	locked := make(chan error, 1)
	go func() {
		_, err := restoring.db.Exec(a.t.Context(), `begin; lock table consumer_starts`)
		locked <- err
	}()
	// Go's handlers do not lock the bookmark, so there the restore gets its lock at once.
	testkit.Await(a.t, "the restore's lock", func() bool { return len(locked) > 0 || a.number(blockedSQL, "relation") > 0 })
	a.exec(`select pg_advisory_unlock_all()`)
	must.OK(a.t, <-locked)
	restore()
	restoring.exec(`commit`)

	must.OK(a.t, consumer.await("the failing event is parked", func() bool {
		return a.allCommitted() && slices.Contains(a.lines(failedSQL), "restored")
	}))
	a.requireLines(viewSQL, "a 3", "b 2", "conflict 1", "restored 1")
	a.exec(`select skip_event(consumer, event_id, 'tested') from parked_events where aggregate_id = 'restored' and resolved_at is null`)
}

// checkFailedEventWithoutHandler retries a failed event whose type has lost its handler, as after the rollback of a release.
func (a *arena) checkFailedEventWithoutHandler(consumer *process) {
	const event = ` parked_events where aggregate_id = 'unsupported'`
	attempts := a.number(`select attempts from` + event)
	a.exec(`update parked_events set event_type = 'Newer', next_attempt_at = now() where aggregate_id = 'unsupported'`)
	must.OK(a.t, consumer.await("the retry", func() bool {
		return a.number(`select count(*) from`+event+` and (attempts > $1 or resolved_at is not null)`, attempts) == 1
	}))
	a.requireLines(failedSQL, "disconnect", "timeout", "unsupported")
}

// checkFixIsRetriedAtTheStart requires that a new process retries the failed events, except one that waits for an operator.
func (a *arena) checkFixIsRetriedAtTheStart() {
	a.exec(`drop trigger fail on account_view`)
	a.exec(`update parked_events set event_type = 'Deposited',
		next_attempt_at = case aggregate_id when 'disconnect' then 'infinity' else now() + interval '1 hour' end`)
	consumer := a.consumeWith()
	must.OK(a.t, consumer.await("the retries", func() bool { return len(a.lines(failedSQL)) <= 1 }))
	must.OK(a.t, consumer.stop())
	a.requireLines(viewSQL, "a 3", "b 2", "conflict 1", "restored 1", "timeout 1", "unsupported 1")
}
