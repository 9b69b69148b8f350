package outbox

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

func TestServiceWithItsOwnProcessedEvents(t *testing.T) {
	t.Parallel()
	b := &bench{TB: t, ctx: t.Context(), pool: newPool(t, testkit.Postgres(t, 0).NewDB(t))}
	seen := message("a", 1)
	b.exec(`create table processed_events (message_id text primary key)`)
	b.exec(`insert into processed_events values ($1)`, seen.ID.String())
	c := b.consumer(ConsumerOptions{FirstVersion: FirstAny})
	for _, columns := range []string{"add consumer text", "add event_id uuid, add processed_at timestamptz"} {
		b.exec(`alter table processed_events ` + columns)
		err := c.Join(b.ctx, "billing")
		var refusal *Error
		if !errors.As(err, &refusal) || sqlState(err) != "" || !strings.Contains(err.Error(), "processed_events") || refusal.Hint() == "" {
			t.Errorf("after %s: %v", columns, err)
		}
	}

	b.exec(`create schema inbox`)
	must(0, b.consumer(ConsumerOptions{Schema: "inbox"}).Join(b.ctx, "billing"))

	b.runRecipe("consumer-repairs.md", "1. Rename the table")
	must(Migrate(b.ctx, b.pool, MigrateOptions{}))
	b.runRecipe("consumer-repairs.md", "2. Copy the ids")
	must(0, c.Join(b.ctx, "billing"))
	repeat := must(c.Process(b.ctx, seen, acceptEvent))
	next := must(c.Process(b.ctx, message("a", 2), acceptEvent))
	if repeat.Outcome != Duplicate || next.Outcome != Applied {
		t.Errorf("the known event is %s, and the next one %s", repeat.Outcome, next.Outcome)
	}
}
