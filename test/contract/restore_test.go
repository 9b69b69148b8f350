package contract

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRestoreRecipe loses a consumer's latest transactions, and recovers them with the commands of docs/recipes.md.
func TestRestoreRecipe(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	const heading = "After a restore or failover of a consumer's database"
	a := newArena(t, named(t, "Node.js").prepare(t))
	relay := a.walpost("run", "--admin-listen", "127.0.0.1:0")
	a.depositEverywhere(relay, 2)
	a.catchUp()
	restore := a.backUpConsumer()
	a.depositEverywhere(relay, 2)
	a.catchUp()

	t.Log("the recipe comes before the restart")
	restore()
	a.depositEverywhere(relay, 1)
	a.resetOffsets(heading)
	a.catchUp()

	t.Log("the consumer has already continued")
	restore()
	a.depositEverywhere(relay, 1)
	consumer := a.consumeWith()
	must.OK(t, consumer.await("all offsets are committed", a.allCommitted))
	must.OK(t, consumer.stop())
	if a.checkView() == nil {
		t.Fatal("the restore has lost no effect")
	}
	a.resetOffsets(heading)
	a.catchUp()

	t.Log("the lost events have expired")
	restore()
	a.expireRecords()
	a.depositEverywhere(relay, 1)
	a.resetOffsets(heading)
	replay := *a
	replay.topic = a.topic + ".rebuild"
	testkit.CreateTopic(t, a.brokers, replay.topic, partitions)
	a.runRecipe("If only the outbox has every event")
	replay.catchUp()
	a.catchUp()
}

// backUpConsumer copies the tables that the consumer writes. The outbox shares their database, and is not restored.
func (a *arena) backUpConsumer() (restore func()) {
	tables := []string{"account_view", "processed_events", "consumer_positions", "parked_events", "consumer_starts"}
	a.exec(`create schema backup`)
	// It is one transaction, because a consumer may be running. Like a real restore, it gives the bookmarks' table a new file.
	script := `truncate consumer_starts;`
	for _, table := range tables {
		a.exec(fmt.Sprintf(`create table backup.%[1]s as table %[1]s`, table))
		script += fmt.Sprintf(`delete from %[1]s; insert into %[1]s overriding system value table backup.%[1]s;`, table)
	}
	return func() { a.exec(script) }
}
