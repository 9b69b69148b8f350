package startup

import (
	"io"
	"maps"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/snapshot"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestOtherTopicsNeedNoLook: a router that can name every topic has only those looked at that events can be in which come
// again. The row with which Debezium's event began may be gone.
func TestOtherTopicsNeedNoLook(t *testing.T) {
	t.Parallel()
	dsn, name := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("narrow")
	testkit.Exec(t, dsn, "create table outbox (event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload text)",
		"create publication p for table outbox", "insert into outbox values (gen_random_uuid(), 'older', '1', 'x', '{}')",
		"select pg_create_logical_replication_slot('"+name+"', 'pgoutput')",
		"insert into outbox values (gen_random_uuid(), 'order', '1', 'x', '{}')", "delete from outbox where aggregate_type = 'order'")
	conn := testkit.Connect(t, dsn)
	defer testkit.ExecOn(t, conn, "select pg_drop_replication_slot('"+name+"')")

	cfg := &config.Config{Topic: "<aggregate_type>"}
	cfg.Postgres.Slot, cfg.Postgres.Publication, cfg.Postgres.Tables = name, "p", []config.Table{{Schema: "public", Name: "outbox"}}
	own := tables.Own(cfg)
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	any := func(string) bool { return true }
	own.Predecessor = struct{ tables.Predecessor }{}
	w := &Checks{Config: cfg, Log: zap.NewNop(), Outbox: own, Hosts: pg.NewHosts(at, name, "walpost/test"), Application: "walpost/test"}
	own.Mapping = &failingOnce{Mapping: own.Mapping}
	for _, test := range []struct {
		all                 bool
		named               map[string]bool
		order, older, other bool
	}{
		{false, nil, true, false, false},
		{true, map[string]bool{"older": true}, true, true, false},
		{true, nil, true, true, true}, // not known
	} {
		w.Snapshots = &snapshot.Reader{Named: test.named}
		is := w.Narrow(t.Context(), &dedup.Since{Topics: any, All: test.all}).Topics
		if is("order") != test.order || is("older") != test.older || is("other") != test.other {
			t.Errorf("%+v: order %t, older %t, other %t", test, is("order"), is("older"), is("other"))
		}
	}
	// The slot is read only until the topics with recent records have come up.
	testkit.ExecOn(t, conn, "insert into outbox values (gen_random_uuid(), 'later', '1', 'x', '{}')")
	for _, test := range []struct{ used, want map[string]bool }{
		{map[string]bool{}, map[string]bool{}},
		{map[string]bool{"order": true}, map[string]bool{"order": true}},
		{map[string]bool{"later": true}, map[string]bool{"order": true, "later": true}},
		{map[string]bool{"order": true, "other": true}, map[string]bool{"order": true, "later": true}},
	} {
		if got, err := w.coming(t.Context(), test.used); err != nil || !maps.Equal(got, test.want) {
			t.Errorf("with records in %v: %v, %v; want %v", test.used, got, err, test.want)
		}
	}
	testkit.ExecOn(t, conn, "select pg_create_physical_replication_slot('"+name+"_physical')") // it cannot be decoded
	defer testkit.ExecOn(t, conn, "select pg_drop_replication_slot('"+name+"_physical')")
	cfg.Postgres.Slot = name + "_physical"
	if !w.Narrow(t.Context(), &dedup.Since{Topics: any}).Topics("other") {
		t.Error("a topic is left out, and it is not known which events come")
	}
}

// failingOnce is a mapping whose first translator fails like a lost connection.
type failingOnce struct {
	tables.Mapping
	failed bool
}

func (m *failingOnce) NewComparingTranslator() (route.Translator, error) {
	if !m.failed {
		m.failed = true
		return nil, io.ErrUnexpectedEOF
	}
	return m.Mapping.NewComparingTranslator()
}
