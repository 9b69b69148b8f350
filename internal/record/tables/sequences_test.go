package tables

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/slot/catalog"
)

// TestSequenceGoesOn: the statement that takes a sequence past the ids of lost events can come late. It does not
// give ids again that the sequence has given meanwhile.
func TestSequenceGoesOn(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost", `create table "Out" (id bigint generated always as identity primary key, n int, aggregatetype text, aggregateid text, type text, payload json)`}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain) values ('orders', 'order', 0, 1, 1, '63', '', now(), false)",
		`insert into "Out" (n) values (1)`)
	conn := testkit.Connect(t, dsn)
	o := outboxOf(config.Table{Schema: "public", Name: "Out"})
	err := o.Reused(t.Context(), conn, o.Named)
	reused, ok := catalog.Definite(err)
	if !ok {
		t.Fatalf("got %v, want the statement", err)
	}
	for _, want := range []int64{64, 165} {
		testkit.Exec(t, dsn, reused.Hint())
		var id int64
		if err := conn.QueryRow(t.Context(), `insert into "Out" (n) values (1) returning id`).Scan(&id); err != nil || id != want {
			t.Errorf("the next id is %d, want %d: %v", id, want, err)
		}
		testkit.Exec(t, dsn, `insert into "Out" (n) select 1 from generate_series(1, 100)`)
	}
}
