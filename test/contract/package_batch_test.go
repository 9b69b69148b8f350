package contract

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestPackagesWithBatches requires that batches change only the speed: through restores, kills and failing handlers.
func TestPackagesWithBatches(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	forEachPackage(t, func(t *testing.T, e command) {
		t.Run("restores", func(t *testing.T) { newArena(t, e.batched()).checkRestores() })
		t.Run("kills", func(t *testing.T) { newArena(t, e.batched()).checkKilledBatches() })
		t.Run("careless handler", func(t *testing.T) {
			handler := carelessHandlers[e.name]
			a := newArena(t, handler.build(t, e).batched())
			a.exec(faultsSQL)
			consumer := a.consumeWith()
			a.checkHiddenFailures(consumer, handler.failing)
			a.checkTombstone(consumer)
		})
	})
}

// checkKilledBatches kills the consumer twice in a backlog that has duplicates, and one event that fails.
func (a *arena) checkKilledBatches() {
	const versions, failing, beforeKill = 100, 90, 20
	a.exec(failuresSQL)
	a.exec(fmt.Sprintf(`alter table account_view add constraint bug check (id <> 'acct-0' or events < %d)`, failing))
	a.exec(`update account set version = $1, balance = $1`, versions)
	var records []topic.Record
	for n := range versions * accounts {
		record := deposit(fmt.Sprint("acct-", n%accounts), n/accounts+1, oneDeposit)
		record.Partition = n % accounts % partitions
		records = append(records, record)
		if n%50 == 0 {
			records = append(records, record)
		}
	}
	a.repeat(records)
	for range 2 {
		consumer := a.consumeWith()
		before := a.effects()
		must.OK(a.t, consumer.await("it applies events", func() bool { return a.effects() > before+beforeKill }))
		consumer.kill()
		a.evict()
	}
	consumer := a.consumeWith()
	must.OK(a.t, consumer.await("all offsets are committed", a.allCommitted))
	a.requireLines(failedSQL, "acct-0")
	a.requireLines(`select id || ' ' || events from account_view where events <> 100`, fmt.Sprint("acct-0 ", failing-1))
	leastShared := versions * accounts / 2
	if usesRunner(a.example.name) { // after each kill, its crash guard applies every partition's interrupted batch one by one
		leastShared = beforeKill
	}
	if shared := a.number(`select count(*) - count(distinct id) from transactions`); shared < leastShared {
		a.t.Errorf("only %d events have shared a transaction with an earlier one", shared)
	}

	a.exec(`alter table account_view drop constraint bug`)
	a.exec(`select retry_events($1)`, a.name)
	must.OK(a.t, consumer.await("the retry", func() bool { return a.number(`select count(*) from parked_events where resolved_at is null`) == 0 }))
	must.OK(a.t, consumer.stop())
	must.OK(a.t, a.checkView())
}
