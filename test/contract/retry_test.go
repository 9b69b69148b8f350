package contract

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestLoopsParkAnyFailure requires the packages' rule for failures of the examples that have their own loop.
func TestLoopsParkAnyFailure(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, e := range examples {
		if usesPackage(e.name) {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			a := newArena(t, e.prepare(t))
			a.exec(failuresSQL)
			a.exec(postponeRetriesSQL)
			consumer := a.consumeWith()
			a.deliver(consumer, deposit("a", 3, oneDeposit), deposit("a", 2, oneDeposit), deposit("a", 1, oneDeposit), deposit("b", 1, oneDeposit))
			a.checkRuleForFailures(consumer)
		})
	}
}

// TestExamplesRetryPastATimeout checks that a parked event whose handler always times out does not block the other retries.
func TestExamplesRetryPastATimeout(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, e := range examples {
		if e.writeOnly {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			a := newArena(t, e.prepare(t))
			a.exec(`alter table account_view add constraint bug check (false)`)
			consumer := a.consumeWith()
			a.deliver(consumer, deposit("slow", 1, oneDeposit), deposit("waiting", 1, oneDeposit))
			a.exec(`create function time_out() returns trigger language plpgsql as 'begin raise query_canceled; end'`)
			a.exec(`create trigger time_out before insert on account_view for each row when (new.id = 'slow') execute function time_out()`)
			a.exec(`alter table account_view drop constraint bug`)
			a.exec(`update parked_events set next_attempt_at = parked_at`)
			must.OK(t, consumer.await("the second event is retried", func() bool { return a.number(`select count(*) from account_view`) == 1 }))
			a.requireLines(failedSQL, "slow")
		})
	}
}
