package contract

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// refundHandlers give one example of each language the type Refunded, whose effect is that of a deposit.
var refundHandlers = map[string]handlerEdit{
	"Go pgx":        {file: goRunner + "/view.go", after: map[string]string{`{"Deposited", `: `"Refunded", `}},
	"Go SQL":        {file: goRunner + "/view.go", after: map[string]string{`{"Deposited", `: `"Refunded", `}},
	"Python Django": {file: pythonSources + "/django_example/bank/consumers.py", after: map[string]string{`on("Deposited", `: `"Refunded", `}},
	"Spring JDBC":   {file: springSources + "/template/JdbcTemplateExample.java", after: map[string]string{`({"Deposited", `: `"Refunded", `}},
}

// deploySettings are the variables of each run, by example.
var deploySettings = map[string][]string{
	"Go pgx":        {"BATCH=1", "BATCH=100", "POLICY=serializable", "POLICY=ignore-versions"},
	"Go SQL":        {"BATCH=1", "BATCH=100", "POLICY=by-version"},
	"Python Django": {"BATCH=1", "BATCH=100"},
	"Spring JDBC":   {"BATCH=1", "BATCH=100"},
}

// TestPackagesLoseNoEventInADeploy takes each language through releases that add and remove a handler.
// The consumer's role owns nothing.
func TestPackagesLoseNoEventInADeploy(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	for name, settings := range deploySettings {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			without := named(t, name).prepare(t)
			with := refundHandlers[name].build(t, without)
			for _, setting := range settings {
				t.Run(setting, func(t *testing.T) {
					t.Parallel()
					d := deploy{arena: newArena(t, without).withoutOwnership(), with: with, setting: setting}
					d.exec(effectsSQL)
					d.checkRollingDeploy()
					d.checkOldInstanceRestarts()
					d.checkRollback()
					d.checkRemovedHandler()
				})
			}
		})
	}
}

// effectsSQL notes each effect's amount, in order.
const effectsSQL = `
create table effects (n bigint generated always as identity, account text, amount bigint);
create function note_effect() returns trigger language plpgsql security definer as $$ begin
  insert into effects (account, amount) values (new.id, new.balance - coalesce(old.balance, 0));
  return new;
end $$;
create trigger note_effect after insert or update on account_view for each row execute function note_effect()`

// deploy is a group whose instances differ in their handlers. The arena's example has none for refunds.
type deploy struct {
	*arena
	with    command // the release that has a handler for refunds
	setting string
	// narrow and wide are the running instances without and with that handler.
	narrow, wide *process
}

const (
	// aggregates is the number that send uses: one with versions and one without, in each partition.
	aggregates = 2 * partitions
	// The amounts of an aggregate's effects, depending on what becomes of its refund.
	refundApplied, refundWaits, refundIgnored = "1 2 3", "1", "1 3"
)

// refund returns an event of the type that only some instances can handle. Version 0 is none.
func refund(account string, version int) topic.Record {
	return typed(deposit(account, version, `{"amount": 2}`), "Refunded", 1)
}

// checkRollingDeploy requires that the refunds of the old instance's partitions are applied by the new one.
func (d *deploy) checkRollingDeploy() {
	d.narrow = d.consumeWith(d.setting)
	d.startWide()
	d.awaitMembers(2)
	d.send("rolling")
	d.awaitEffects("rolling", refundApplied)
	if d.number(`select count(*) from parked_events where event_type = 'Refunded' and resolution = 'applied'`) == 0 {
		d.t.Error("the old instance has parked no refund, so the test proves nothing")
	}
}

// checkOldInstanceRestarts leaves the group to an old instance that has started after the new one. The refunds must wait.
func (d *deploy) checkOldInstanceRestarts() {
	must.OK(d.t, d.wide.stop())
	must.OK(d.t, d.narrow.stop())
	d.narrow = d.consumeWith(d.setting)
	d.sendAndRequireWaiting("restart")
	d.startWide()
	d.awaitEffects("restart", refundApplied)
}

// checkRollback stops the new release while refunds are still written.
func (d *deploy) checkRollback() {
	must.OK(d.t, d.wide.stop())
	d.sendAndRequireWaiting("rollback")
	d.expireAndRequireIgnored("rollback")
	d.requireLines(`select reason || ' ' || event_type || ' ' || events from consumer_failures`, fmt.Sprint("ignored Refunded ", aggregates))
}

// checkRemovedHandler deploys the handler again, lets it fail once, and removes it. The failed event must stay parked,
// and later refunds must not be parked at all.
func (d *deploy) checkRemovedHandler() {
	d.startWide()
	d.awaitMembers(2)
	d.deliver(d.wide, typed(deposit("failing", 1, "not JSON"), "Refunded", 1))
	must.OK(d.t, d.wide.await("the refund fails", func() bool { return len(d.lines(failedSQL)) == 1 }))
	must.OK(d.t, d.wide.stop())
	d.sendAndRequireWaiting("removed")
	d.expireAndRequireIgnored("removed")
	d.awaitRetries(d.narrow)
	d.requireLines(failedSQL, "failing")

	d.send("later")
	d.awaitEffects("later", refundIgnored)
	d.requireLines(`select aggregate_id from parked_events where aggregate_id like 'later%'`)
	must.OK(d.t, d.narrow.stop())
}

func (d *deploy) startWide() {
	with := *d.arena
	with.example = d.with
	d.wide = with.consumeWith(d.setting)
}

func (d *deploy) awaitMembers(count int) {
	must.OK(d.t, d.wide.await("the group is stable", func() bool {
		state, members := d.describe()
		return state == "Stable" && len(members) == count
	}))
}

// send delivers a deposit, a refund, a deposit, and a copy of the refund, for each of a stage's aggregates.
func (d *deploy) send(stage string) {
	var records []topic.Record
	for n := range aggregates {
		account := fmt.Sprint(stage, "-", n)
		step := n % 2 // 0 for events without a version
		middle := refund(account, 2*step)
		for _, record := range []topic.Record{deposit(account, step, oneDeposit), middle, deposit(account, 3*step, `{"amount": 3}`), middle} {
			records = append(records, inPartition(n%partitions, record))
		}
	}
	d.deliver(d.narrow, records...)
}

// awaitEffects waits until none of a stage's events is parked, and then requires these effects.
func (d *deploy) awaitEffects(stage, amounts string) {
	d.t.Helper()
	must.OK(d.t, d.narrow.await("the parked events are resolved", func() bool {
		return d.number(`select count(*) from parked_events where aggregate_id like $1 || '-%' and resolved_at is null`, stage) == 0
	}))
	d.requireEffects(stage, amounts)
}

// requireEffects requires that each of a stage's aggregates has effects with these amounts.
func (d *deploy) requireEffects(stage, amounts string) {
	d.t.Helper()
	d.requireLines(`select string_agg(amount::text, ' ' order by n) from effects where account like '`+stage+`-%' group by account`,
		slices.Repeat([]string{amounts}, aggregates)...)
}

// sendAndRequireWaiting requires that each refund is parked for its handler, and holds back the deposit after it.
func (d *deploy) sendAndRequireWaiting(stage string) {
	d.t.Helper()
	d.send(stage)
	d.requireEffects(stage, refundWaits)
	d.requireLines(`select count(*)::text from parked_events where reason = 'unhandled' and resolved_at is null`, fmt.Sprint(aggregates))
}

// expireAndRequireIgnored ends the five minutes of the type Refunded, and requires that its events are ignored and logged.
func (d *deploy) expireAndRequireIgnored(stage string) {
	d.t.Helper()
	d.exec(`select store_handlers($1, $1, '{"Refunded": [""]}', keep => '0')`, d.name)
	d.awaitEffects(stage, refundIgnored)
	ids := d.lines(`select event_id::text from parked_events where aggregate_id like $1 || '-%' and resolution = 'ignored'`, stage)
	if len(ids) != aggregates {
		d.t.Fatalf("%d events are resolved as ignored, want %d", len(ids), aggregates)
	}
	must.OK(d.t, d.narrow.await("it logs the ignored events", func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool { return !hasLineWith(d.narrow.output(), id, "ignor") })
	}))
}

// hasLineWith reports whether one line of a log has both texts.
func hasLineWith(log, first, second string) bool {
	return slices.ContainsFunc(strings.Split(log, "\n"), func(line string) bool {
		return strings.Contains(line, first) && strings.Contains(line, second)
	})
}
