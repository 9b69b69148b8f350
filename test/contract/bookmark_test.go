package contract

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestPythonKeepsABookmark takes each Python example through restores of its database, an operator's offset,
// and a group that starts late. All records are in one partition.
func TestPythonKeepsABookmark(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	forEachPython(t, func(t *testing.T, e command) {
		a := newArena(t, e)
		a.checkRestores()
		a.checkOperatorsOffset()
		a.checkLateGroup()
	})
}

// forEachPython checks the Python examples. The Spring starter has the same checks in its BookmarkIT.
func forEachPython(t *testing.T, check func(*testing.T, command)) {
	for _, e := range examples {
		if strings.HasPrefix(e.name, "Python") {
			t.Run(e.name, func(t *testing.T) {
				t.Parallel()
				check(t, e.prepare(t))
			})
		}
	}
}

// checkRestores loses effects while the consumer runs, and while it is stopped. The events have no versions, so no gap reveals the loss.
func (a *arena) checkRestores() {
	consumer := a.consumeWith()
	awaitView := func(want ...string) {
		must.OK(a.t, consumer.await("the lost effects are back", func() bool { return slices.Equal(a.lines(viewSQL), want) && a.allCommitted() }))
	}
	a.deliver(consumer, deposit("kept", 0, oneDeposit))
	restore := a.backUpConsumer()
	a.deliver(consumer, deposit("kept", 0, oneDeposit), deposit("lost", 0, oneDeposit))

	a.t.Log("no record follows the restore")
	restore()
	awaitView("kept 2", "lost 1")

	a.t.Log("the connections are lost, and a record follows")
	restore()
	a.exec(`select pg_terminate_backend(pid) from pg_stat_activity
		where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()`)
	a.repeat([]topic.Record{deposit("lost", 0, oneDeposit)})
	awaitView("kept 2", "lost 2")

	a.t.Log("the consumer is stopped")
	must.OK(a.t, consumer.stop())
	restore()
	consumer = a.consumeWith()
	awaitView("kept 2", "lost 2")

	a.t.Log("a consumer in Go has made the last commit")
	must.OK(a.t, consumer.stop())
	a.commitOffset(int64(len(a.records())), "walpost:"+a.name, 1)
	restore()
	consumer = a.consumeWith()
	awaitView("kept 2", "lost 2")
	must.OK(a.t, consumer.stop())
}

// checkOperatorsOffset requires that the consumer does not rewind to a record that an operator has skipped.
func (a *arena) checkOperatorsOffset() {
	a.repeat([]topic.Record{deposit("skipped", 0, oneDeposit)})
	a.commitOffset(int64(len(a.records())), "", 1)
	consumer := a.consumeWith()
	a.deliver(consumer, deposit("next", 0, oneDeposit))
	must.OK(a.t, consumer.stop())
	a.requireLines(viewSQL, "kept 2", "lost 2", "next 1")
}

// checkLateGroup starts a new group after the topic's records have expired. It must stop at its first versioned
// event, and again after a restart, without parking or passing that event.
func (a *arena) checkLateGroup() {
	a.expireRecords()
	a.exec(`delete from account_view`)
	a.name += "_late"
	a.repeat([]topic.Record{deposit("plain", 0, oneDeposit), deposit("young", 1, oneDeposit), deposit("later", 0, oneDeposit)})
	for range 2 {
		consumer := a.consumeWith()
		consumer.must(1)
		if !strings.Contains(consumer.output(), "from_beginning") {
			a.t.Error("the consumer does not name the setting")
		}
		a.evict()
		a.requireLines(viewSQL, "plain 1")
		a.requireLines(`select aggregate_id from parked_events`)
		if n := a.committed(); n > 1 {
			a.t.Fatalf("the offsets of %d records are committed, want at most 1", n)
		}
	}
}
