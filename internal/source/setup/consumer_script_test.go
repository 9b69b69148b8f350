package setup

import (
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestConsumerScriptBesideForeignProcessedEvents(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript()
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	testkit.ExecOn(t, conn, "create table processed_events (consumer text, event_id uuid, processed_at timestamptz)")
	_, err = conn.Exec(t.Context(), script)
	if pg.SQLState(err) != "42P07" {
		t.Fatalf("got %v, want duplicate_table", err)
	}
	testkit.ExecOn(t, conn, "rollback")

	const receive = "select receive_record('billing', 't', 0, 0, 'a', '', '{id}', '{1}', now(), any_id => true)"
	testkit.Exec(t, dsn, "create schema inbox; set search_path = inbox", script, "set search_path = inbox, public", receive)
	testkit.Exec(t, dsn, "alter table processed_events rename to old_processed_events", script, script, receive)
}
