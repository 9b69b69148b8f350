package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestRequireEventCommandAndCheck(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	env := []string{"WALPOST_DSN=" + dsn, "WALPOST_SINK=stdout"}
	testkit.Exec(t, dsn, `create table outbox_events (id int); create table other_outbox (id int); create table carts (id int);
		create table orders (id int, state text) partition by list (id); create table part partition of orders default`)
	run := func(code int, args string) string {
		t.Helper()
		got := execute(t, env, strings.Fields("require-event "+args)...)
		if got.code != code {
			t.Fatalf("%s: %+v, want exit code %d", args, got, code)
		}
		return got.stdout
	}
	check := func(after, want string) {
		t.Helper()
		var report struct {
			Findings []struct{ Code, Subject, Severity string }
		}
		must.OK(t, json.Unmarshal([]byte(execute(t, env, "check", "-o", "json").stdout), &report))
		var got string
		for _, f := range report.Findings {
			if f.Code == "require_event" {
				got += f.Severity + " " + f.Subject
			}
		}
		if got != want {
			t.Errorf("after %s: got %q, want %q", after, got, want)
		}
	}
	for _, args := range []string{
		"", "none", "none --remove", "outbox_events", "pg_catalog.pg_tables", "orders --columns none", "orders --columns=",
		"orders --remove --warn", "orders --source message", "orders --table public.outbox_*", "orders --table none",
	} {
		run(2, args)
	}
	writer := testkit.Connect(t, dsn)
	testkit.ExecOn(t, writer, "begin; insert into orders values (1)")
	run(1, "orders --lock-timeout 200ms")
	testkit.ExecOn(t, writer, "commit")
	run(0, "carts --table other_outbox")
	printed := run(0, "orders --columns state --print")
	check("failures and another service's guard", "")

	testkit.Exec(t, dsn, printed)
	check("the printed SQL", "pass public.orders")
	for damage, want := range map[string]string{
		"alter table part disable trigger walpost_require_event_update":                                     "fail public.orders",
		"drop trigger walpost_require_event on orders":                                                      "fail public.orders",
		"alter table outbox_events disable trigger user":                                                    "fail public.orders",
		"alter table outbox_events rename to archive; create table outbox_events ()":                        "fail public.orders",
		"drop trigger walpost_require_event on orders; drop trigger walpost_require_event_update on orders": "fail public.outbox_events",
	} {
		testkit.Exec(t, dsn, damage)
		check(damage, want)
		run(0, "orders --warn")
		check("repairing "+damage, "pass public.orders")
	}
	testkit.Exec(t, dsn, `alter table orders add total int, add "Note" text`)
	for _, c := range []struct{ change, want string }{
		{"alter table part disable trigger walpost_require_event_update_2", "fail"},
		{"drop trigger walpost_require_event_update_3 on orders", "fail"},
		{"comment on trigger walpost_require_event on orders is null", "pass"},
		{"alter table orders drop total cascade, add total int", "fail"},
		{"alter table orders drop state cascade; alter table orders rename total to amount", "pass"},
	} {
		run(0, "orders --columns state,total,Note")
		testkit.Exec(t, dsn, c.change)
		check(c.change, c.want+" public.orders")
	}
	run(0, "orders --remove")
	check("--remove", "")
}

func TestRequireEventChoosesAmongAConnectorsOutboxes(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create table box_a (id uuid primary key, aggregatetype text, aggregateid text, type text, payload jsonb);
		create table box_b (like box_a including all); create table orders (id int)`)
	const connector = `connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix=shop
plugin.name=pgoutput
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
table.include.list=`
	for _, c := range []struct {
		list, flags string
		code        int
	}{
		{"public.box_.*", "", 2},
		{"public.box_.*", "--table box_b", 0},
		{"public.box_a,public.box_b", "--table box_b", 0},
		{"public.box_a", "--table box_b", 2},
	} {
		file := filepath.Join(t.TempDir(), "connector.properties")
		must.OK(t, os.WriteFile(file, []byte(connector+c.list), 0o600))
		env := []string{"WALPOST_DSN=" + dsn, "WALPOST_DEBEZIUM=" + file}
		got := execute(t, env, strings.Fields("require-event orders --print "+c.flags)...)
		if got.code != c.code || strings.Contains(got.stdout, "box_a") || strings.Contains(got.stdout, "box_b") != (c.code == 0) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
