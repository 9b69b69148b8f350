package tables

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// An event whose row is in a renamed outbox table is in the database, also where the new table has given its id again.
// The mapping of the other table fits its columns too, and makes other records.
func TestInDatabaseFindsRenamedTables(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "create table outbox (event_id bigint primary key, aggregate_type text, aggregate_id text, event_type text, payload text)",
		"create table other (like outbox)",
		"insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables) values ('s', '7', 1, '0/1', 'k', array['outbox'::regclass::oid || ' public.outbox'])",
		"insert into outbox values (1, 'order', '1', 'x', 'old'), (2, 'order', '1', 'x', 'old')")
	cfg := &config.Config{Topic: "<aggregate_type>"}
	cfg.Postgres.Slot, cfg.Postgres.Tables = "s", []config.Table{
		{Schema: "public", Name: "other", Columns: config.Columns{AggregateID: "event_type"}}, {Schema: "public", Name: "outbox"},
	}
	own := Own(cfg)
	translator, err := own.NewTranslator()
	must.OK(t, err)
	conn := testkit.Connect(t, dsn)
	set, err := own.Resolve(t.Context(), conn, ForSnapshot)
	must.OK(t, err)
	var events []dedup.OwnEvent
	must.OK(t, pg.InTransaction(t.Context(), conn, func() error {
		return set[1].eachRecord(t.Context(), conn, translator, set[1].Definition.Columns[0], []string{"1", "2"}, func(id string, r *sink.Record) {
			events = append(events, dedup.OwnEvent{Record: codec.Record{Headers: []sink.Header{{Name: "id", Value: []byte(id)}}}, Stable: sink.Digest(r)})
		})
	}))
	events = append(events,
		dedup.OwnEvent{Record: codec.Record{Headers: []sink.Header{{Name: "id", Value: []byte("1")}}}}, // the same id with other content
		dedup.OwnEvent{Record: codec.Record{Headers: []sink.Header{{Name: "id", Value: []byte("3")}}}})
	testkit.Exec(t, dsn, "alter table outbox rename to outbox_old", "create table outbox (like outbox_old including all)",
		"insert into outbox values (2, 'order', '1', 'x', 'new')", "insert into other values (9, 'order', '1', 'x', 'other')")

	there, certain, err := own.InDatabase(t.Context(), conn, events)
	must.OK(t, err)
	if want := []bool{true, true, false, false}; !slices.Equal(there, want) || !certain {
		t.Errorf("in the database: %v, certain %t; want %v, certain", there, certain, want)
	}
}
