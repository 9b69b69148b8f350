package contract

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	// plainRunner is a consumer in Go that has no handlers by type.
	plainRunner = "test/contract/testdata/plainrunner"
	// packagesSQL is the script that the migrations of the Python and Spring packages run.
	packagesSQL = "clients/python/src/walpost/sql/consumer.sql"
	// baselineGrantsSQL has the privileges that the baseline's manual asks for, and those of the handler.
	baselineGrantsSQL = `
grant select, insert, update, delete
  on processed_events, consumer_positions, parked_events, consumer_floors, consumer_starts, consumer_groups, account_view to %[1]s;
grant select on consumer_health, consumer_failures to %[1]s`
)

// TestBaselineConsumersOnTodaysTables upgrades the tables beside a working consumer of the baseline commit, whose role owns nothing.
func TestBaselineConsumersOnTodaysTables(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	baseline := t.TempDir()
	must.OK(t, testkit.ExtractCommit(testkit.Context(t), baseline, testkit.BaselineCommit))
	for _, name := range []string{"Python Django", "Spring JPA"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := named(t, name)
			e.checkout = baseline
			c := e.prepare(t)
			c.install = func(a *arena) { a.runScript(baseline, packagesSQL) }
			a := newArena(t, c).withoutOwnership()
			consumer := a.consumeWith("SWEEP_SECONDS=1")
			a.checkUpgradeBeside(consumer, func() { a.runScript(root, packagesSQL) })
			a.checkTypesAndVersions(consumer)
			a.checkParking(consumer)
			a.checkRetries(consumer)
			a.checkSweep(consumer)
			consumer = a.checkUnhandledEventsStay(consumer)
			a.checkForeignRecord(consumer)
		})
	}
	t.Run("Go", func(t *testing.T) {
		t.Parallel()
		path := filepath.Join(t.TempDir(), "plainrunner")
		must.OK(t, os.CopyFS(filepath.Join(baseline, "cmd/plainrunner"), os.DirFS(filepath.Join(root, plainRunner))))
		startProcess(t, nil, "go", "-C", baseline, "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", path, "./cmd/plainrunner").passSuite()
		a := newArena(t, command{run: []string{path}, install: func(a *arena) { a.start("migrate").must(0) }}).withoutOwnership()
		consumer := a.consumeWith()
		a.checkUpgradeBeside(consumer, a.migrate)
		a.checkTypesAndVersions(consumer)
		a.checkParking(consumer)
		a.checkRetries(consumer)
		must.OK(t, a.checkUnhandledEventsStay(consumer).stop())
	})
}

// TestPlainHandlerLeavesUnhandledEvents requires of this checkout's plain Handler what the baseline's does.
func TestPlainHandlerLeavesUnhandledEvents(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	a := newArena(t, command{run: []string{program(t, plainRunner)}}).withoutOwnership()
	consumer := a.consumeWith()
	a.deliver(consumer, deposit("failing", 1, "not JSON"))
	must.OK(t, a.checkUnhandledEventsStay(consumer).stop())
}

// runScript runs a SQL file of a checkout as the tables' owner.
func (a *arena) runScript(checkout, path string) {
	script, err := os.ReadFile(filepath.Join(checkout, path))
	must.OK(a.t, err)
	a.exec(string(script))
}

// withoutOwnership returns the arena with a consumer whose role has only baselineGrantsSQL.
func (a *arena) withoutOwnership() *arena {
	role := createRole(a.t, a.dsn)
	a.exec(fmt.Sprintf(baselineGrantsSQL, role))
	return a.as(role)
}

// checkUpgradeBeside upgrades the tables in the middle of a backlog. Every event must then be applied once, including
// one that was parked before.
func (a *arena) checkUpgradeBeside(consumer *process, upgrade func()) {
	const versions = 50
	const storeHandlers = `select count(*) from pg_proc where proname = 'store_handlers'`
	a.deliver(consumer, deposit("acct-0", versions+1, oneDeposit))
	if a.number(storeHandlers) != 0 {
		a.t.Fatal("the tables are upgraded already")
	}
	a.exec(`update account set version = $1::int + (id = 'acct-0')::int, balance = $1::int + (id = 'acct-0')::int`, versions)
	var backlog []topic.Record
	for n := range versions * accounts {
		backlog = append(backlog, deposit(fmt.Sprint("acct-", n%accounts), n/accounts+1, oneDeposit))
	}
	last := len(backlog) - accounts
	a.repeat(backlog[:last])
	must.OK(a.t, consumer.await("it applies events", func() bool { return a.effects() > 0 }))
	upgrade()
	if a.number(storeHandlers) != 1 {
		a.t.Fatal("the tables are not upgraded")
	}
	a.deliver(consumer, backlog[last:]...)
	must.OK(a.t, a.checkView())
	a.requireLines(`select aggregate_id from parked_events where reason <> 'gap' or resolved_at is null`)
	a.exec(`delete from account_view; delete from parked_events`)
}

// checkUnhandledEventsStay parks events for a newer instance, which a consumer without stored types must leave alone: at
// their records and their successors', at its retries, and at a restart. It needs a failed event, and returns the new process.
func (a *arena) checkUnhandledEventsStay(consumer *process) *process {
	const (
		parkSQL = `select from receive_one($1, null, $2, 0, 0, $3, $4, $5, $6, now(), handlers => '{"Deposited": [""]}')`
		leftSQL = `select aggregate_id || ' ' || reason from parked_events
			where aggregate_id like 'waits%' and resolved_at is null and event_id not in (select event_id from processed_events)
			order by aggregate_id collate "C", reason`
	)
	a.exec(`select store_handlers($1, $1, '{"Refunded": [""]}', keep => '1 hour')`, a.name)
	records := []topic.Record{refund("waits", 1), refund("waits-unversioned", 0)}
	for _, record := range records {
		var names []string
		var values [][]byte
		for _, header := range record.Headers {
			names = append(names, header.Key)
			values = append(values, header.Value)
		}
		a.exec(parkSQL, a.name, a.topic, record.Key, record.Value, names, values)
	}
	requireLeft := func() {
		a.t.Helper()
		a.awaitRetries(consumer)
		a.requireLines(leftSQL, "waits gap", "waits unhandled", "waits-unversioned held", "waits-unversioned unhandled")
	}
	a.deliver(consumer, append(records, deposit("waits", 2, oneDeposit), deposit("waits-unversioned", 0, oneDeposit))...)
	requireLeft()
	must.OK(a.t, consumer.stop())
	consumer = a.consumeWith()
	requireLeft()
	return consumer
}

// awaitRetries makes every parked event due, and waits until the consumer has tried the failed ones, which are due last.
func (a *arena) awaitRetries(consumer *process) {
	a.exec(`update parked_events set next_attempt_at = now() - (reason <> 'failed')::int * interval '1 minute', error = case reason when 'failed' then '' else error end
		where resolved_at is null and isfinite(next_attempt_at)`)
	const untried = `select count(*) from parked_events where reason = 'failed' and error = '' and resolved_at is null and isfinite(next_attempt_at)`
	must.OK(a.t, consumer.await("it retries the failed events", func() bool { return a.number(untried) == 0 }))
	if len(a.lines(failedSQL)) == 0 {
		a.t.Fatal("no failed event shows that the consumer has retried")
	}
}
