package rows_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestPeekLargeRow: a row that is larger than an event may be is not taken into memory. It has its topic, its id and the reason
// why it is refused, and the next event comes.
func TestPeekLargeRow(t *testing.T) {
	t.Parallel()
	const id = "00000000-0000-0000-0000-000000000001"
	dsn, name := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("peek")
	testkit.Exec(t, dsn, "create table outbox (event_id uuid primary key, payload text, aggregate_type text, aggregate_id text, event_type text)",
		"create publication p for table outbox", "select pg_create_logical_replication_slot('"+name+"', 'pgoutput')",
		"insert into outbox values ('"+id+"', repeat('x', 3000000), 'large', '1', 'x')",
		"insert into outbox values (gen_random_uuid(), '{}', 'order', '1', 'x')")
	conn := testkit.Connect(t, dsn)
	defer testkit.ExecOn(t, conn, "select pg_drop_replication_slot('"+name+"')")

	cfg := &config.Config{Topic: "<aggregate_type>"}
	cfg.Postgres.Slot, cfg.Postgres.Publication, cfg.Postgres.Tables = name, "p", []config.Table{{Schema: "public", Name: "outbox"}}
	cfg.Relay.MaxEventBytes = 1 << 20
	own, err := tables.Own(cfg).NewTranslator()
	must.OK(t, err)
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	var got []string
	user := &registryUser{Translator: own}
	seen, err := rows.Peek(t.Context(), cfg, at, "walpost/test", user, false, func(c *rows.Coming) (bool, error) {
		reject, refused := errors.AsType[*event.Reject](c.Err)
		got = append(got, c.Record.Topic+" "+strconv.FormatBool(refused && reject.TooLarge && c.EventID == id))
		return true, nil
	})
	must.OK(t, err)
	if !seen.All || len(got) != 2 || got[0] != "large true" || got[1] != "order false" {
		t.Errorf("%q, all %t", got, seen.All)
	}
	if user.bound != t.Context() {
		t.Error("the context does not cancel requests to a schema registry")
	}

	testkit.ExecOn(t, conn, "alter table outbox add org text")
	cfg.Postgres.Tables[0].Headers = []config.Header{{Column: "org", Name: "org"}}
	own, err = tables.Own(cfg).NewTranslator()
	must.OK(t, err)
	var last rows.Coming
	_, err = rows.Peek(t.Context(), cfg, at, "walpost/test", own, false, func(c *rows.Coming) (bool, error) {
		last = *c
		return true, nil
	})
	must.OK(t, err)
	if last.Err != nil || last.Record.Topic != "order" {
		t.Errorf("a row that is older than a header's column: topic %q, %v", last.Record.Topic, last.Err)
	}
}

// registryUser notes the context that cancels its requests to a schema registry.
type registryUser struct {
	route.Translator
	bound context.Context
}

func (*registryUser) SchemaIDs() route.SchemaIDs { return route.SchemaIDs{} }

func (*registryUser) LacksSchema() bool { return false }

func (u *registryUser) BindRegistry(ctx context.Context, _ func(error) func()) func() {
	u.bound = ctx
	return func() {}
}
