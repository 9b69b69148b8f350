package tablecheck

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

const usualColumns = "id uuid, aggregatetype text, aggregateid text, type text, payload jsonb"

func TestUnsentIndexes(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	slotName := testkit.Unique("s")
	for i, c := range []struct {
		index, source, marks string
		refused              bool
	}{
		{index: "unique index on %s (aggregateid) where sent_at is null", refused: true},
		{index: "unique index on %s (aggregateid) where status in ('NEW', 'RETRY')", refused: true},
		{index: "unique index on %s (aggregateid) where not processed and type is not null", refused: true},
		{index: "unique index on %s (aggregateid) where sent_at is null", source: config.SourcePoll, refused: true},
		{index: "unique index on %s (aggregateid) where status = 'NEW'", source: config.SourcePoll, marks: "sent_at", refused: true},
		{index: "unique index on %s (aggregateid) where sent_at is null and status = 'NEW'", source: config.SourcePoll, marks: "sent_at"},
		{index: "index on %s (aggregateid) where sent_at is null"},
		{index: "unique index on %s (aggregateid, aggregate_version) where aggregate_version is not null"},
		{index: "unique index on %s (aggregateid, status) where type = 'Placed'"},
		{index: "unique index on %s (aggregateid) where order_status = 'PAID'"},
		{index: "unique index on %s (aggregateid) where sent_at is not null"},
		{index: "unique index on %s (id) where sent_at is null"},
		{index: "unique index on %s (aggregateid, id) where sent_at is null"},
		{index: "unique index on %s (aggregateid) include (id) where sent_at is null", refused: true},
		{index: "unique index on %s (type) where sent_at is null", refused: true},
		{index: "unique index on %s (lower(type)) where sent_at is null", refused: true},
	} {
		table := catalog.Table{Schema: "public", Name: fmt.Sprint("t", i)}
		testkit.Exec(t, dsn, "create table "+table.Name+" ("+usualColumns+", aggregate_version int, sent_at timestamptz, status text, order_status text, processed bool, "+
			"primary key (id) include (status), unique (type, aggregate_version))", "create unique index on "+table.Name+" (md5(payload::text))",
			"create "+fmt.Sprintf(c.index, table.Name))
		cfg := &config.Config{Source: c.source, Postgres: config.Postgres{Slot: slotName, MarkColumn: c.marks}}
		if err := CheckUnsentIndexes(t.Context(), conn, cfg, []catalog.Table{table}); errors.Is(err, catalog.ErrTable) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}

	_, err := conn.Exec(t.Context(), "select pg_create_physical_replication_slot($1, false, true)", slotName)
	must.OK(t, err)
	cfg := &config.Config{Postgres: config.Postgres{Slot: slotName}}
	first := []catalog.Table{{Schema: "public", Name: "t0"}}
	if err, warnings := CheckUnsentIndexes(t.Context(), conn, cfg, first), UnsentIndexWarnings(t.Context(), conn, cfg, first); err != nil || len(warnings) != 1 {
		t.Errorf("with a slot: %v, and the warnings %v", err, warnings)
	}
	several := []catalog.Table{{Schema: "public", Name: "t6"}, {Schema: "public", Name: "missing"}, {Schema: "public", Name: "t1"}}
	if warnings := UnsentIndexWarnings(t.Context(), conn, cfg, several); len(warnings) != 1 || !strings.Contains(warnings[0].Text, "table public.t1 ") {
		t.Errorf("of several tables: %v", warnings)
	}
}

func TestGeneratedOptionalColumns(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 18)
	dsn := server.NewDB(t)
	conn := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	store := checkpoint.NewStore(conn.Config(), "used", "walpost/test")
	defer store.Close(t.Context())
	_, err := store.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "7000"}, "relay")
	must.OK(t, err)
	for i, c := range []struct {
		column             string
		ignored, published bool
		refused            bool
	}{
		{column: "tenant_id", refused: true},
		{column: "aggregate_version", refused: true},
		{column: "tenant_id", ignored: true},
		{column: "tenant_id", published: true},
		{column: "shard"},
	} {
		table := config.Table{Schema: "public", Name: fmt.Sprint("t", i)}
		testkit.Exec(t, dsn, "create table "+table.Name+" (event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb, "+
			c.column+" int generated always as ((payload ->> 'n')::int) stored)")
		if c.published {
			testkit.Exec(t, dsn, "create publication p for table "+table.Name+" with (publish_generated_columns = stored)")
		}
		if c.ignored {
			table.Ignore = []string{c.column}
		}
		def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: table.Schema, Name: table.Name})
		must.OK(t, err)
		for _, slot := range []string{"unused", "used"} {
			cfg := &config.Config{Topic: "events", Postgres: config.Postgres{Slot: slot, Tables: []config.Table{table}}}
			must.OK(t, tables.Own(cfg).CheckTable(def))
			if err := CheckFirstUse(t.Context(), conn, cfg, []catalog.Table{def.Table}); errors.Is(err, catalog.ErrTable) != (c.refused && slot == "unused") {
				t.Errorf("%+v, %s: %v", c, slot, err)
			}
			warned := slices.ContainsFunc(Notes(cfg, def), func(note *catalog.Error) bool { return strings.Contains(note.HintText, "publish_generated_columns") })
			if warned != c.refused {
				t.Errorf("%+v, %s: warned = %t", c, slot, warned)
			}
		}
	}
}

func TestDeletionWarnings(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, "create table t (n int)", "insert into t values (1)")
	conn := testkit.Connect(t, dsn)
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "t"})
	must.OK(t, err)
	warns := func(cfg config.Config) bool { return len(deletionWarnings(t.Context(), conn, &cfg, def)) > 0 }
	polling := config.Config{Source: config.SourcePoll}
	if warns(polling) {
		t.Error("a warning without deletions")
	}
	testkit.Exec(t, dsn, "delete from t")
	testkit.Await(t, "the warning", func() bool { return warns(polling) })
	if warns(config.Config{}) || warns(config.Config{Source: config.SourcePoll, Postgres: config.Postgres{MarkColumn: "sent_at"}}) {
		t.Error("a warning for a slot, or for polling with marks")
	}
}
