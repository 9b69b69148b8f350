package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	service "github.com/walpost/walpost/outbox"
)

// messageOutbox is one without a table.
func messageOutbox(t *testing.T, major int) *outbox {
	t.Helper()
	return bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr()).initAs("message")
}

// TestMessageFlow: events that are in no table, with kills in between. What was rolled back, also to
// a savepoint, is no event.
func TestMessageFlow(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := messageOutbox(t, major)
		o.createTopic("order")
		o.exec(`create table account (id int primary key, n int); insert into account select generate_series(0, 6), 0`)
		r := o.start()
		n := 0
		for range 3 {
			o.emitMany(o.db, "order", n+1, 10, 3)
			tx, err := o.db.Begin(t.Context())
			must.OK(t, err)
			o.emitMany(tx, "order", n+11, 2, 3)
			inner, err := tx.Begin(t.Context())
			must.OK(t, err)
			o.emitMany(inner, "order", n+1001, 5, 3)
			must.OK(t, inner.Rollback(t.Context()))
			o.emitMany(tx, "order", n+13, 2, 3)
			must.OK(t, tx.Commit(t.Context()))
			tx, err = o.db.Begin(t.Context())
			must.OK(t, err)
			o.emitMany(tx, "order", n+2001, 5, 3)
			must.OK(t, tx.Rollback(t.Context()))
			n += 14
			o.awaitCount("order", n)
			o.emitMany(o.db, "order", n+1, 200, 7)
			n += 200
			r.kill()
			r = o.start()
		}
		r.awaitReady()
		o.awaitCount("order", n)
		o.awaitConfirmed()
		o.noRepeats("order", n)
		if out := o.must("status"); !strings.Contains(out, "publishes logical messages") {
			t.Errorf("status:\n%s", out)
		}
		r.stop()
	})
}

// TestMessageOrder: many writers, each of which locks the aggregate and writes the event last. The
// order of an aggregate is that of the commits.
func TestMessageOrder(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := messageOutbox(t, kafkaMajor)
	o.createTopic("account")
	o.exec(`create table account (id int primary key, version int not null)`)
	o.exec(`insert into account select generate_series(1, 3), 0`)
	r := o.start()
	const writers, each = 4, 50
	var done sync.WaitGroup
	for range writers {
		db := testkit.Connect(t, o.dsn)
		done.Go(func() {
			for i := range each {
				err := pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) error {
					var version int
					if err := tx.QueryRow(t.Context(), `update account set version = version + 1 where id = $1 returning version`, i%3+1).Scan(&version); err != nil {
						return err
					}
					_, err := tx.Exec(t.Context(), `select pg_logical_emit_message(true, 'outbox', jsonb_build_object('event_id', gen_random_uuid(),
						'aggregate_type', 'account', 'aggregate_id', $1::int, 'aggregate_version', $2::int, 'event_type', 'Changed',
						'payload', jsonb_build_object('n', $2::int), 'occurred_at', now())::text)`, i%3+1, version)
					return err
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	done.Wait()
	o.awaitCount("account", writers*each)
	newest := map[string]int{}
	for _, record := range o.read("account") {
		n := number(t, record)
		if version, _ := record.Header("aggregate_version"); n != newest[string(record.Key)]+1 || string(version) != fmt.Sprint(n) {
			t.Errorf("account %s: version %d (%s) behind %d", record.Key, n, version, newest[string(record.Key)])
		}
		newest[string(record.Key)] = n
	}
	r.stop()
}

// contentOf is what a consumer gets, but for the place and the time.
func contentOf(records []topic.Record) (list []string) {
	for _, r := range records {
		text := fmt.Sprintf("%s: %s", r.Key, r.Value)
		for _, h := range r.Headers {
			text += fmt.Sprintf("\n  %s=%s", h.Key, h.Value)
		}
		list = append(list, text)
	}
	return list
}

// TestMessageIsLikeARow: the record of a message is, byte for byte, that of the row with the same content.
func TestMessageIsLikeARow(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		rows, messages := newOutbox(t, major), messageOutbox(t, major)
		events := []string{
			`'order', '42', null::bigint, 'Placed', 1, '{"b": 1.50, "a": [1, {"z": null}]}'::jsonb, timestamptz '2026-12-02 05:14:00.120+02', null, null, null, null::jsonb`,
			`'order', 'Zoë "🚚" \', 7, 'Paid', 3, '"text"'::jsonb, timestamptz '2026-12-02 05:14:00.5+00', 'acme', '00-aa-bb-01', 'k=v', '{"source": "wéb", "a": "1\\2", "b": null}'::jsonb`,
			`'order', '42', 9223372036854775806, 'Closed', 2, 'null'::jsonb, timestamptz '1999-12-31 23:59:59.999999+00', null, null, null, '{}'::jsonb`,
		}
		const columns = `aggregate_type, aggregate_id, aggregate_version, event_type, schema_version, payload, occurred_at, tenant_id, traceparent, tracestate, headers`
		for i, e := range events {
			e = fmt.Sprintf(`'0198a3f2-7c1d-7000-8000-00000000000%d'::uuid, %s`, i, e)
			rows.exec(`insert into outbox_events (event_id, ` + columns + `) select ` + e)
			messages.exec(`select pg_logical_emit_message(true, 'outbox', to_jsonb(e)::text) from (select ` + e + `) e (event_id, ` + columns + `)`)
		}
		var got [2][]string
		for i, o := range []*outbox{rows, messages} {
			o.singleTopic("order")
			r := o.start()
			o.awaitCount("order", len(events))
			got[i] = contentOf(o.read("order"))
			r.stop()
		}
		if diff := cmp.Diff(got[0], got[1]); diff != "" {
			t.Errorf("records of rows and messages differ (-row +message):\n%s", diff)
		}
	})
}

// TestI3CommitBehindAMessage: a message outside a transaction has the LSN of a commit that follows it in the WAL. The first
// event of that transaction is another one than the message.
func TestI3CommitBehindAMessage(t *testing.T) {
	t.Parallel()
	o := messageOutbox(t, kafkaMajor)
	o.singleTopic("order")
	stranger := testkit.Connect(t, o.dsn)
	for n := 1; n <= 3; n++ { // no relay runs, and writes WAL in between
		o.exec(`begin`)
		o.emitMany(o.db, "order", n, 1, 1)
		testkit.ExecOn(t, stranger, `select pg_logical_emit_message(false, 'outbox', 'junk')`)
		o.exec(`commit`)
	}
	r := o.start()
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 3)
	if n := query[int](o, `select count(*) from walpost.quarantine`); n != 3 {
		t.Errorf("%d messages are in quarantine, want 3", n)
	}
}

// TestPoisonMessage: what is no event is set aside, and only its own aggregate waits.
func TestPoisonMessage(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := messageOutbox(t, major)
		o.singleTopic("order")
		r := o.start()
		emit := func(transactional bool, text string) {
			o.exec(`select pg_logical_emit_message($1, 'outbox', $2::text)`, transactional, text)
		}
		event := func(key string, n int, more string) string {
			return fmt.Sprintf(`{"event_id": "0198a3f2-7c1d-7000-8000-0000000000%02d", "aggregate_type": "order", "aggregate_id": %q, "event_type": "Created", "payload": {"n": %d}, "occurred_at": "2026-12-02T05:14:00Z"%s}`, n, key, n, more)
		}
		emit(true, event("a", 1, ""))
		emit(true, `no JSON`)
		emit(true, event("a", 2, `, "agregate_version": 3`))
		emit(false, event("c", 3, ""))
		o.exec(`select pg_logical_emit_message(true, 'other', 'not for walpost')`)
		o.exec(`select pg_logical_emit_message(true, p, repeat('x', 13000000)) from unnest('{outbox,other}'::text[]) p`)
		emit(true, event("a", 4, ""))
		emit(true, event("b", 5, ""))
		o.wantRecords("order", "a 1", "b 5")
		for i, want := range []string{"not JSON", "agregate_version", "not transactional", "exceed the event size limit"} {
			if out := o.must("quarantine", "show", fmt.Sprint(i+1)); !strings.Contains(out, want) {
				t.Errorf("quarantine show %d lacks %q:\n%s", i+1, want, out)
			}
		}
		// It is discarded, and what waited for it goes on.
		o.must("quarantine", "discard", "2", "--reason", "a typing error")
		o.wantRecords("order", "a 1", "b 5", "a 4")
		r.stop()
	})
}

// TestMessagesByDBA: what --print shows is all that is needed, and init finds nothing to do.
func TestMessagesByDBA(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
		o.table, o.source = "", "message"
		if _, err := o.db.PgConn().Exec(t.Context(), o.must("init", "--print", fmt.Sprintf("--failover=%t", major >= 17))).ReadAll(); err != nil {
			t.Fatal(err)
		}
		if out := o.must("init"); strings.Contains(out, "created") || strings.Contains(out, "table") {
			t.Errorf("init:\n%s", out)
		}
		o.createTopic("order")
		r := o.start()
		o.emitMany(o.db, "order", 1, 10, 3)
		o.awaitCount("order", 10)
		r.stop()
	})
}

// TestI9MessagesLost: a slot that is gone leaves a gap that nothing fills. Everything says so, and
// names the way on, which works.
func TestI9MessagesLost(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := messageOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		o.emitMany(o.db, "order", 1, 10, 3)
		r.awaitPublished(10)
		o.awaitConfirmed()
		r.stop()
		o.emitMany(o.db, "order", 11, 5, 3)
		if out := o.must("peek"); strings.Count(out, o.topic("order")) != 5 {
			t.Errorf("peek:\n%s", out)
		}
		if _, stderr, code := o.run("slot", "drop", "--reason", "no"); code != 4 || !strings.Contains(stderr, "5 of logical messages") {
			t.Errorf("slot drop: exit %d\n%s", code, stderr)
		}
		o.dropSlot()
		r = o.start()
		r.wantExit(4, "does not exist", "the application must write them again")
		if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "the application must write them again") || strings.Contains(stderr, "from the table") {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
		if _, stderr, code := o.run("recover"); code != 3 || !strings.Contains(stderr, "recreated slot") || !strings.Contains(stderr, "recover --give-up") {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		o.emitMany(o.db, "order", 16, 5, 3)
		r = o.start()
		r.awaitReason("gap")
		s := r.await("a durable gap", func(s admin.Status) bool { return len(s.Gaps) == 1 && s.Gaps[0].ID > 0 })
		if s.Hint == nil || !strings.Contains(*s.Hint, "recover --give-up") {
			t.Errorf("hint of the relay: %v", s.Hint)
		}
		o.awaitCount("order", 15) // events flow meanwhile
		if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "may be missing in Kafka") || !strings.Contains(stderr, "recover --give-up") {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
		o.must("recover", "--give-up", "the shop has written them again")
		r.awaitReady()
		o.must("status")
		var ns []int
		for _, record := range o.read("order") {
			ns = append(ns, number(t, record))
		}
		slices.Sort(ns)
		if diff := cmp.Diff([]int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 16, 17, 18, 19, 20}, ns); diff != "" {
			t.Errorf("events (-want +got):\n%s", diff)
		}
		r.stop()
	})
}

// TestMessagesRefuse: what needs a table says so.
func TestMessagesRefuse(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := messageOutbox(t, kafkaMajor)
	for _, args := range [][]string{
		{"replay", "--plan"}, {"verify"}, {"cleanup"}, {"run", "--snapshot", "initial"}, {"run", "--retention-published", "24h"},
		{"init", "--create-table"}, {"guard", "--guard-on-critical", "release"}, {"run", "--table", "outbox_events"},
	} {
		if _, stderr, code := o.run(args...); code != 2 || !strings.Contains(stderr, "with source message") && !strings.Contains(stderr, "source message reads no table") {
			t.Errorf("%v: exit %d\n%s", args, code, stderr)
		}
	}
	// A slot of the one source is refused for the other.
	rows := newOutbox(t, kafkaMajor)
	rows.table, rows.source = "", "message"
	if _, stderr, code := rows.run("run"); code != 1 || !strings.Contains(stderr, "source message publishes no rows") {
		t.Errorf("exit %d\n%s", code, stderr)
	}
	o.table, o.source = "public.outbox_events", ""
	if _, stderr, code := o.run("init", "--create-table"); code != 4 || !strings.Contains(stderr, "is for logical messages") {
		t.Errorf("exit %d\n%s", code, stderr)
	}
}

// TestMessageWriter: package outbox writes messages that are published as its rows are, with each of
// its calls, and in the order of the arguments.
func TestMessageWriter(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	t.Run("JSON", func(t *testing.T) { messageWriter(t, false) })
	t.Run("binary", func(t *testing.T) { messageWriter(t, true) })
}

// TestBinaryMessageBySQL runs the statement of the contract.
func TestBinaryMessageBySQL(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/event-formats.md")
	must.OK(t, err)
	o := messageOutbox(t, kafkaMajor)
	o.singleTopic("account")
	r := o.start()
	o.exec(string(regexp.MustCompile(`select pg_logical_emit_message\(true, 'outbox', '\\x01'[^;]+`).Find(page)))
	o.awaitCount("account", 1)
	if got := o.read("account")[0]; string(got.Key) != "42" || string(got.Value) != "\xca\xfe" {
		t.Errorf("key %q, value %q", got.Key, got.Value)
	}
	r.stop()
}

func messageWriter(t *testing.T, binary bool) {
	messages := messageOutbox(t, kafkaMajor)
	db := stdlib.OpenDB(*messages.db.Config())
	t.Cleanup(func() { _ = db.Close() })
	r := messages.start()
	for payload, value := range map[string]any{
		"jsonb": json.RawMessage(`{"bb": 1.0, "a" : "<é>"}`), "json": json.RawMessage(`{"bb": 1.0, "a" : "<é>"}`), "text": []byte("{plain"), "bytea": []byte{0, 0xff, '"'},
	} {
		rows := bareOutbox(t, messages.dsn, messages.brokers)
		rows.table = "public.out_" + payload
		rows.must("init", "--create-table", "--payload", payload)
		rows.singleTopic(payload)
		messages.singleTopic(payload)
		var events []*service.Event
		for n := range 1200 { // one statement cannot have as many
			e := &service.Event{AggregateType: payload, AggregateID: "é", Version: int64(n + 1), Type: "Created", Payload: value, OccurredAt: time.Unix(1e9, 123456789)}
			if n%2 == 1 {
				e.TenantID, e.Headers = `"acme"`, map[string]string{"bb": "1", "c": "<2>"}
			}
			events = append(events, e)
		}
		options := []service.WriterOptions{{Table: rows.table, Payload: payload}, {Messages: true, Binary: binary, Payload: payload}}
		for _, opt := range options {
			w, err := service.NewWriter(opt)
			must.OK(t, err)
			must.OK(t, pgx.BeginFunc(t.Context(), messages.db, func(tx pgx.Tx) error { return w.Write(t.Context(), tx, events[:1100]...) }))
			tx, err := db.BeginTx(t.Context(), nil)
			must.OK(t, err)
			must.OK(t, w.WriteSQL(t.Context(), tx, events[1100:1150]...))
			must.OK(t, tx.Commit())
			must.OK(t, pgx.BeginFunc(t.Context(), messages.db, func(tx pgx.Tx) error {
				n, err := w.Copy(t.Context(), tx, slices.Values(events[1150:]))
				if n != 50 {
					t.Errorf("Copy has written %d events", n)
				}
				return err
			}))
		}
		relay := rows.start()
		var got [2][]string
		for i, o := range []*outbox{rows, messages} {
			o.awaitCount(payload, len(events))
			got[i] = contentOf(o.read(payload))
		}
		relay.stop()
		if diff := cmp.Diff(got[0], got[1]); diff != "" {
			t.Errorf("%s: records of rows and messages differ (-row +message):\n%.2000s", payload, diff)
		}
	}
	r.stop()
	if _, err := service.NewWriter(service.WriterOptions{Messages: true, Table: "out"}); err == nil {
		t.Error("a writer of messages takes a table")
	}
}

// TestMessagesWithoutPublication: an operator drops the publication, and other tables are written
// meanwhile. From PostgreSQL 17 on nothing is lost. An older one cannot read that part, and the hint
// leads past it.
func TestMessagesWithoutPublication(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := messageOutbox(t, major)
		o.createTopic("order")
		o.exec(`create table other (n int)`)
		r := o.start("--poll-interval", "1s")
		o.emitMany(o.db, "order", 1, 10, 3)
		r.awaitPublished(10)
		o.exec(`drop publication ` + o.slot)
		o.exec(`insert into other values (1)`)
		o.emitMany(o.db, "order", 11, 10, 3)
		r.awaitReason("publication")
		_, said, code := o.run("init")
		to := regexp.MustCompile(`--to ([0-9A-F/]+)`).FindStringSubmatch(said)
		if code != 0 || to == nil {
			t.Fatalf("init: exit %d\n%s", code, said)
		}
		o.emitMany(o.db, "order", 21, 10, 3)
		if major >= 17 {
			r.awaitReady()
			o.awaitCount("order", 30)
			o.noRepeats("order", 30)
			o.must("status")
			r.stop()
			return
		}
		s := r.await("the hint", func(s admin.Status) bool {
			return s.Hint != nil && strings.Contains(*s.Hint, "Messages were written without a publication")
		})
		if s.Ready {
			t.Error("ready, though the stream stands")
		}
		r.signal(syscall.SIGTERM)
		r.wait()
		o.must("slot", "advance", "--leave-gap", "--to", to[1])
		r = o.start()
		r.awaitReason("gap")
		o.emitMany(o.db, "order", 31, 10, 3)
		o.awaitCount("order", 30) // all but those without a publication
		o.must("recover", "--give-up", "the shop has written them again")
		r.awaitReady()
		o.must("status")
		r.stop()
	})
}
