package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
	library "github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// TestCloudEvents: every source publishes CloudEvents to a mapped topic, once in spite of a crash. The official SDKs,
// outboxkafka and verify read them.
func TestCloudEvents(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	brokers, name := testkit.Kafka(t).Addr(), testkit.Unique("mapped")
	testkit.CreateTopic(t, brokers, name, 1)
	var o *outbox
	var ids []string
	want := ""
	for _, c := range []struct{ source, header, wantSource string }{
		{"slot", "a=b", "/public/outbox_events"}, {"poll", "ce_source=/shop/<event_type>", "/shop/App%5CPlaced"}, {"message", "a=b", "/outbox"},
	} {
		o = outboxOf(t, c.source)
		flags := []string{"--cloudevents", "--topics-map", "order=" + name, "--header", "ce_region=eu", "--header", c.header}
		for range 2 {
			const row = `select $1::uuid as event_id, 'order' as aggregate_type, 'o-1' as aggregate_id, 'App\Placed' as event_type,
				'{}'::jsonb as payload, '2020-03-04 05:06:07.5+00'::timestamptz as occurred_at`
			sql := `insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) ` + row
			if c.source == "message" {
				sql = `select pg_logical_emit_message(true, 'outbox', to_jsonb(e)::text) from (` + row + `) e`
			}
			id := uuid.Must(uuid.NewV7()).String()
			ids, want = append(ids, id), want+"1.0 "+id+" "+c.wantSource+` App\Placed o-1 1583298367500 application/json eu {}`+"\n"
			r := o.start(flags...)
			o.exec(sql, id)
			if len(ids)%2 == 1 {
				r.awaitPublished(1)
				r.kill()
			} else {
				o.awaitConfirmed()
				r.stop()
			}
		}
		if c.source == "slot" { // later, the topic has the events of other databases
			o.must(append([]string{"verify"}, flags...)...)
			if _, stderr, code := o.run("replay", "--aggregate", "order"); code == 0 || !strings.Contains(stderr, "with topics.map") {
				t.Errorf("replay without the map: exit %d\n%s", code, stderr)
			}
		}
	}

	const dir = "testdata/cloudevents"
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	pom, err := os.ReadFile(dir + "/pom.xml")
	must.OK(t, err)
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	jars, err := cache.Jars(ctx, "cloudevents", pom)
	must.OK(t, err)
	java, err := cache.Java(ctx)
	must.OK(t, err)
	for _, sdk := range [][]string{{"go", "run", "."}, {java, "-cp", jars + "/*", "Read.java"}} {
		cmd := exec.CommandContext(ctx, sdk[0], append(sdk[1:], brokers[0], name, fmt.Sprint(len(ids)))...)
		cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = dir, append(os.Environ(), "GOWORK=off"), t.Output(), time.Second
		if got, err := cmd.Output(); err != nil || string(got) != want {
			t.Errorf("%s: %v\n%swant\n%s", sdk[0], err, got, want)
		}
	}

	pool, err := pgxpool.New(ctx, o.dsn)
	must.OK(t, err)
	defer pool.Close()
	err = outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: brokers, Group: name, Topics: []string{name},
		Handler: func(_ context.Context, _ pgx.Tx, m library.Message) error {
			if m.ID.String() != ids[0] || m.Type != `App\Placed` || m.OccurredAt.UnixMilli() != 1583298367500 {
				t.Errorf("outboxkafka read %+v, want id %s", m, ids[0])
			}
			if ids = ids[1:]; len(ids) == 0 {
				cancel()
			}
			return nil
		},
	})
	if len(ids) > 0 {
		t.Errorf("outboxkafka did not read %v: %v", ids, err)
	}
}

// TestClassNamesAndTraceColumn: init and check name what the defaults would lose. With their proposals, a quarantined
// row and a new one are published with their trace context, and a backfill recognizes both.
func TestClassNamesAndTraceColumn(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, 18).NewDB(t), testkit.Kafka(t).Addr())
	o.table = "sent"
	o.exec(`create table sent (id uuid primary key, aggregatetype text, aggregateid text not null, type text, payload text, tracingspancontext text, timestamp timestamp)`)
	const insert = `insert into sent values (gen_random_uuid(), 'Billing::Invoice', gen_random_uuid(), 'Paid', '{}', E'#Mon\ntraceparent=00-1\n', now())`
	o.must("init")
	r := o.start()
	o.exec(insert)
	o.awaitConfirmed()
	r.stop()
	template := o.prefix + ".<aggregate_type|snake>"
	o.exec(`create table unknown as select id, aggregatetype as entity, payload, tracingspancontext from sent`)
	for _, c := range []struct {
		command, table string
		code           int
	}{{"init", "unknown", 2}, {"init", "sent", 0}, {"check", "sent", 3}} {
		o.table = c.table
		stdout, stderr, code := o.run(c.command)
		t.Log(stdout, stderr)
		for _, want := range []string{`no legal topic for "Billing::Invoice"`, "topic: '" + template + "'", "trace_column: tracingspancontext"} {
			if code != c.code || !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), want) {
				t.Errorf("%+v: exit %d, want the text %s", c, code, want)
			}
		}
	}

	o.singleTopic("billing_invoice")
	flags := append(o.flags(), "--topic", template, "--trace-column", "tracingspancontext", "--cloudevents")
	succeed := func(args ...string) {
		t.Helper()
		if stdout, stderr, code := o.runPlain(append(args, flags...)...); code != 0 {
			t.Fatalf("%v: exit %d\n%s%s", args, code, stdout, stderr)
		}
	}
	run := append([]string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json"}, flags...)
	succeed("check")
	r = o.startArgs(nil, run...)
	o.exec(insert)
	o.awaitConfirmed()
	succeed("quarantine", "retry", "--all")
	r.stop()
	o.exec(insert)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	succeed("recover", "--offline")
	succeed("verify")
	got := strings.Join(summaries(o, "billing_invoice"), "\n")
	if strings.Count(got, `"event_type=Paid" "traceparent=00-1" "ce_specversion=1.0"`) != 3 || strings.Count(got, "ce_time=") != 3 {
		t.Errorf("records:\n%s", got)
	}
}
