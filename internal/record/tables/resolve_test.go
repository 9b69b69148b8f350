package tables

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func outboxOf(entries ...config.Table) *Outbox {
	return Own(&config.Config{Postgres: config.Postgres{Slot: "orders", Publication: "pub", Tables: entries}})
}

// publishedTables creates outbox tables that the publication and the checkpoint of outboxOf list.
func publishedTables(t *testing.T, names ...string) *pgx.Conn {
	t.Helper()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "create table model (id uuid, aggregatetype text, aggregateid text, type text, payload json)",
		"create publication pub with (publish = 'insert')",
		"insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster) values ('orders', '', 1, '0/1', '')")
	for _, name := range names {
		testkit.Exec(t, dsn, fmt.Sprintf(`create table %[1]s (like model); alter publication pub add table %[1]s;
			update walpost.checkpoint set tables = tables || ('%[1]s'::regclass::oid || ' public.%[1]s')`, name))
	}
	return testkit.Connect(t, dsn)
}

func TestResolveStates(t *testing.T) {
	t.Parallel()
	conn := publishedTables(t, "t_dropped", `"t_re placed"`, "t_retired", "t_unfit")
	testkit.ExecOn(t, conn, "create table t_waiting (like model)")
	o := outboxOf(config.Table{Schema: "public", Name: "t_*", Pattern: true})
	_, err := o.Translator(t.Context(), conn)
	must.OK(t, err)
	testkit.ExecOn(t, conn, `drop table t_dropped; alter table "t_re placed" rename to old; create table "t_re placed" (like model);
		alter table t_retired rename to archive; alter table t_unfit drop payload`)

	type entry struct {
		name  string
		state State
	}
	present := func(unfit State) []entry {
		return []entry{{"t_dropped", Missing}, {"t_re placed", Current}, {"t_retired", Missing}, {"t_unfit", unfit}, {"t_waiting", Unpublished}}
	}
	replaced, retired := entry{"t_re placed", Replaced}, entry{"t_retired", Retired}
	for purpose, want := range map[Purpose][]entry{
		ForSnapshot:   present(Unfit),
		ForCleanup:    present(Unfit),
		ForHistory:    append([]entry{replaced}, present(Unfit)...),
		ForBackfill:   append([]entry{replaced, retired}, present(Unfit)...),
		ForLookup:     append([]entry{replaced}, present(Current)...),
		ForPartitions: present(Current),
	} {
		set, err := o.Resolve(t.Context(), conn, purpose)
		must.OK(t, err)
		var got []entry
		for _, table := range set {
			got = append(got, entry{table.Name.Name, table.State})
			if (table.Problem != nil) != (table.State > Retired) || table.State == Replaced && table.Definition.Name != "old" {
				t.Errorf("%+v: %+v", purpose, table)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v: got %v, want %v", purpose, got, want)
		}
	}
}

func TestResolveFails(t *testing.T) {
	t.Parallel()
	conn := publishedTables(t, "good", "unfit")
	testkit.ExecOn(t, conn, "alter table unfit drop payload")
	good := config.Table{Schema: "public", Name: "good"}
	for name, o := range map[string]*Outbox{
		"a named table is missing": outboxOf(good, config.Table{Schema: "public", Name: "none"}),
		"it is, beside a pattern":  outboxOf(config.Table{Schema: "public", Name: "go*", Pattern: true}, config.Table{Schema: "public", Name: "none"}),
		"a named table is unfit":   outboxOf(good, config.Table{Schema: "public", Name: "unfit"}),
		"no selected table fits":   outboxOf(config.Table{Schema: "public", Name: "unf*", Pattern: true}),
	} {
		if _, err := o.Resolve(t.Context(), conn, ForHistory); !errors.Is(err, catalog.ErrTable) {
			t.Errorf("%s: got %v, want ErrTable", name, err)
		}
		if _, err := o.Resolve(t.Context(), conn, ForLookup); err != nil {
			t.Errorf("%s: a lookup fails: %v", name, err)
		}
	}
}
