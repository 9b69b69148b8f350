package outbox

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// handlersFor returns handlers that store the effects of these types.
func handlersFor(eventTypes ...string) *Handlers[pgx.Tx] {
	var handlers Handlers[pgx.Tx]
	for _, eventType := range eventTypes {
		On(&handlers, eventType, func(ctx context.Context, tx pgx.Tx, m Message, _ struct{}) error {
			return effect("billing")(ctx, tx, m)
		})
	}
	return &handlers
}

func ofType(eventType string, m Message) Message {
	m.Type = eventType
	return m
}

func TestHandleSelectsTheHandler(t *testing.T) {
	var handlers Handlers[pgx.Tx]
	var got string
	named := func(name string) func(context.Context, pgx.Tx, Message, struct{}) error {
		return func(context.Context, pgx.Tx, Message, struct{}) error { got = name; return nil }
	}
	On(&handlers, "Paid", named("any"), OnOptions{SchemaVersions: []int{1, 2}})
	On(&handlers, "Paid", named("billed"), OnOptions{AggregateType: "invoice"}, OnOptions{AggregateType: "bill", SchemaVersions: []int{3}})
	On(&handlers, "", named("untyped"), OnOptions{AggregateType: "account"})
	for _, c := range []struct {
		eventType, aggregateType string
		version                  int
		want                     string // empty: a Permanent error
	}{
		{"Paid", "order", 2, "any"}, {"Paid", "invoice", 1, "billed"}, {"Paid", "bill", 3, "billed"}, {"", "account", 1, "untyped"},
		{"Paid", "order", 3, ""}, {"Paid", "invoice", 2, ""}, {"", "order", 1, ""}, {"Placed", "order", 1, ""},
	} {
		got = ""
		err := handlers.Handle(t.Context(), nil, Message{Type: c.eventType, AggregateType: c.aggregateType, SchemaVersion: c.version})
		if got != c.want || isPermanent(err) != (c.want == "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("a second handler was accepted")
		}
	}()
	On(&handlers, "Paid", named("second"))
}

func TestUnusableHandlersAreRefused(t *testing.T) {
	var onSQL Handlers[*sql.Tx]
	On(&onSQL, "Paid", func(context.Context, *sql.Tx, Message, struct{}) error { return nil })
	for name, handlers := range map[string]AnyHandlers{"empty": handlersFor(), "nil": (*Handlers[pgx.Tx])(nil), "another driver": &onSQL} {
		if _, err := NewConsumer(BeginnerFunc(nil), ConsumerOptions{Name: "billing", Handlers: handlers}); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// TestHandlersInBatchesAndCallersTransactions checks the two ways besides Process, and that each ignored type is logged once.
func TestHandlersInBatchesAndCallersTransactions(t *testing.T) {
	t.Parallel()
	b := setup(t)
	var log lines
	handlers := handlersFor("moved")
	c := b.consumer(ConsumerOptions{Handlers: handlers, Log: log.logger()})
	must(0, b.consumer(ConsumerOptions{Handlers: handlersFor("paid")}).Join(b.ctx, "billing"))
	var outcomes []string
	for _, batch := range [][]Message{
		{message("a", 1), ofType("noted", message("a", 2)), message("a", 3)},
		{ofType("noted", message("a", 4)), ofType("paid", message("a", 5)), ofType("", message("b", 1))},
	} {
		for _, r := range must(c.ProcessBatch(b.ctx, batch, handlers.Handle)) {
			outcomes = append(outcomes, r.Outcome.String()+string(r.Reason))
		}
	}
	must(0, b.in(func(tx pgx.Tx) error {
		for _, m := range []Message{ofType("noted", message("c", 1)), message("c", 2), ofType("paid", message("c", 3))} {
			r := must(c.ProcessTx(b.ctx, tx, m, func(ctx context.Context, got pgx.Tx, m Message) error {
				if got != tx {
					t.Error("the handler has another transaction than the caller")
				}
				return handlers.Handle(ctx, got, m)
			}))
			outcomes = append(outcomes, r.Outcome.String()+string(r.Reason))
		}
		return nil
	}))
	if got := strings.Join(outcomes, " "); got != "applied ignored applied ignored parkedunhandled parkedfailed ignored applied parkedunhandled" {
		t.Error(got)
	}
	b.expect("a1 a3 c2", effectsSQL)
	if n := strings.Count(log.String(), "event_type=noted"); n != 1 {
		t.Errorf("the ignored type was logged %d times", n)
	}
}

// TestLoopKeepsItsTypesStored lets a hand-written loop only process or only retry.
func TestLoopKeepsItsTypesStored(t *testing.T) {
	t.Parallel()
	b := setup(t)
	handlers := handlersFor("moved")
	c := b.consumer(ConsumerOptions{Handlers: handlers})
	clock := time.Now()
	c.now = func() time.Time { return clock }
	must(0, c.Join(b.ctx, "group"))
	for _, call := range []func(){
		func() { must(c.Retry(b.ctx, handlers.Handle)) },
		func() { must(c.Process(b.ctx, message("a", 0), handlers.Handle)) },
		func() { must(c.ProcessBatch(b.ctx, []Message{message("a", 0), message("a", 0)}, handlers.Handle)) },
	} {
		b.exec(`update consumer_groups set handlers = '{}'`)
		for _, want := range []string{"unknown", "handled"} {
			clock = clock.Add(storeHandlersEvery / 2)
			call()
			b.expect(want, `select walpost_type_state('billing', 'moved', 'order')`)
		}
	}
}

// TestOnlyHandlersNeedVersion16 runs as a role that cannot upgrade the tables.
func TestOnlyHandlersNeedVersion16(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`drop function store_handlers, walpost_type_state, walpost_has_handler, walpost_seconds_left, ` + strings.TrimPrefix(versionMark(16), "{schema}") + `;
		alter table consumer_groups drop handlers, drop handlers_at; update walpost.outbox_schema set version = 15 where version = 16`)
	role := testkit.Unique("service")
	testkit.Exec(t, b.dsn, `create role "`+role+`" login`, `grant select, insert, update, delete on all tables in schema public to "`+role+`"`)
	t.Cleanup(func() { testkit.Exec(t, b.dsn, `drop owned by "`+role+`"`, `drop role "`+role+`"`) })
	b.pool = newPool(t, b.pg.DSNAs(b.text(`select current_database()`), role, ""))

	err := b.consumer(ConsumerOptions{Handlers: handlersFor("moved")}).Join(b.ctx, "billing")
	if e := (*Error)(nil); !errors.As(err, &e) || e.Hint() != upgradeHint {
		t.Errorf("with Handlers: %v", err)
	}
	c := b.consumer(ConsumerOptions{})
	must(c.Process(b.ctx, message("a", 1), refuseEvent))
	must(0, c.Join(b.ctx, "billing"))
	if r, err := c.Retry(b.ctx, effect("billing")); err != nil || r.Applied != 1 {
		t.Errorf("with a plain handler: %+v, %v", r, err)
	}
}

// TestUnhandledEventsAreNotRetried gives an old instance a backlog that waits for a new one.
func TestUnhandledEventsAreNotRetried(t *testing.T) {
	t.Parallel()
	b := setup(t)
	must(0, b.consumer(ConsumerOptions{Handlers: handlersFor("moved")}).Join(b.ctx, "billing"))
	b.exec(insertParkedRows + `n, null, (array['unhandled', 'failed'])[n % 2 + 1], now() from generate_series(1, 1200) n`)
	const versions = `select string_agg(distinct xmin::text, ' ') from parked_events`
	before := b.text(versions)
	old := handlersFor("paid")
	if r := must(b.consumer(ConsumerOptions{Handlers: old}).Retry(b.ctx, old.Handle)); r != (ResumeReport{}) {
		t.Errorf("%+v", r)
	}
	b.expect(before, versions)
}

// TestHandlerCannotEndItsTransactionByAStatement covers both ways in which a transaction of pgx begins.
func TestHandlerCannotEndItsTransactionByAStatement(t *testing.T) {
	t.Parallel()
	b := setup(t)
	conn := wired(b, &wire{})
	for name, db := range map[string]Beginner{"pipeline": conn, "wrapper": b.pool} {
		c := must(NewConsumer(db, ConsumerOptions{Name: name, Log: (&lines{}).logger(), BackoffMin: time.Millisecond}))
		for _, statement := range []string{"commit", "commit and chain", "rollback"} {
			r, err := c.Process(b.ctx, message(statement, 1), func(ctx context.Context, tx pgx.Tx, m Message) error {
				if err := effect(name)(ctx, tx, m); err != nil {
					return err
				}
				_, err := tx.Conn().Exec(ctx, statement)
				return err
			})
			if err != nil || r.Reason != Failed || !errors.Is(r.Err, errEndedTx) {
				t.Errorf("%s, %s: %+v, %v", name, statement, r, err)
			}
		}
		b.expect("0 0", `select (select count(*) from processed_events) || ' ' || count(*) from effects`)
	}
}
