package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// deliver is what a loop does that reads Kafka: it comes back to a message until
// there is no error.
func (b *bench) deliver(c *Consumer, m Message, h Handler) (r Result, calls int) {
	b.Helper()
	for calls = 1; ; calls++ {
		r, err := c.Process(b.ctx, m, h)
		if err == nil {
			return r, calls
		}
		if calls == 100 {
			b.Fatalf("it never ends: %v", err)
		}
	}
}

// TestAnOutageParksNothing: a service that the handler needs is away. No event is parked for
// that, and when the service is back, all events are applied by themselves.
func TestAnOutageParksNothing(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	failures := 0
	h := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if failures++; failures < 20 {
			return fmt.Errorf("charge: %w", Outage(errors.New("connection refused")))
		}
		return effect("billing")(ctx, tx, m)
	}
	for v := range int64(3) {
		if r, _ := b.deliver(c, message("a", v+1), h); r.Outcome != Applied {
			t.Errorf("version %d: %s, %v", v+1, r.Outcome, r.Err)
		}
	}
	b.expect("0", `select count(*)::text from parked_events`)
	b.expect("1 2 3", `select string_agg(version::text, ' ' order by n) from effects`)
	if len(c.failures.events) != 0 {
		t.Errorf("%d events are remembered as troubles", len(c.failures.events))
	}
}

// TestAttemptsBeforeParking checks that only a handler's speed and conflicts change the number of its attempts.
func TestAttemptsBeforeParking(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`create table parts (id int primary key, whole int not null default 0 references parts deferrable initially deferred)`)
	for name, c := range map[string]struct {
		statement string
		takes     time.Duration
		runs      int
	}{
		"invalid data":          {"select 'x'::int", 0, 3},
		"a deferred constraint": {"insert into parts values (1)", 0, 3},
		"a missing table":       {"select * from nowhere", 0, 3},
		"a slow handler":        {"select * from nowhere", time.Minute, 2},
		"a conflict each time":  {"do $$ begin raise sqlstate '40P01'; end $$", 0, maxConflicts + 3},
	} {
		consumer := b.consumer(ConsumerOptions{Name: name})
		clock := time.Now()
		consumer.now = func() time.Time { return clock }
		runs := 0
		r, calls := b.deliver(consumer, message("a", 1), func(ctx context.Context, tx pgx.Tx, _ Message) error {
			runs++
			clock = clock.Add(c.takes)
			_, err := tx.Exec(ctx, c.statement)
			return err
		})
		if r.Reason != Failed || calls != 1 || runs != c.runs {
			t.Errorf("%s: %s %s after %d runs in %d calls, want it parked after %d runs", name, r.Outcome, r.Reason, runs, calls, c.runs)
		}
	}
}

// TestOwnConflictParksNothing lets the consumer's claim meet a lock timeout more often than a handler may.
func TestOwnConflictParksNothing(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`create function refuse() returns trigger language plpgsql as $$ begin raise sqlstate '55P03'; end $$;
		create trigger refuse before update on consumer_positions for each row execute function refuse()`)
	c := b.consumer(ConsumerOptions{Dedup: ByVersion})
	must(c.Process(b.ctx, message("a", 1), acceptEvent))
	m := message("a", 2)
	for range 3 {
		if r, err := c.Process(b.ctx, m, acceptEvent); !isConflict(err) {
			t.Fatalf("%s %s, %v", r.Outcome, r.Reason, err)
		}
	}
}

// TestOuterMarkCounts checks errors that are both Permanent and an Outage.
func TestOuterMarkCounts(t *testing.T) {
	permanent, outage := Permanent(Outage(ErrInvalid)), Outage(Permanent(ErrInvalid))
	if !isPermanent(permanent) || isOutage(permanent) || isPermanent(outage) || !isOutage(outage) || Outage(nil) != nil {
		t.Error("the inner mark counts, or nil is marked")
	}
}

// A conflict that the handler calls the event's fault is one, at once.
func TestPermanentConflict(t *testing.T) {
	t.Parallel()
	b := setup(t)
	r, calls := b.deliver(b.consumer(ConsumerOptions{}), message("a", 1), func(ctx context.Context, tx pgx.Tx, _ Message) error {
		_, err := tx.Exec(ctx, "do $$ begin raise sqlstate '55P03'; end $$")
		return Permanent(err)
	})
	if r.Outcome != Parked || r.Attempts != 1 || calls != 1 {
		t.Errorf("%s after %d attempts in %d calls", r.Outcome, r.Attempts, calls)
	}
}

// TestOutageIsRecorded checks the failing event that the command locate reads. A restart keeps its time.
func TestOutageIsRecorded(t *testing.T) {
	t.Parallel()
	b := setup(t)
	m := message("a", 1)
	for _, want := range []string{"false", "true"} {
		if _, err := b.consumer(ConsumerOptions{CrashGuard: true}).Process(b.ctx, m, failEvent); !isOutage(err) {
			t.Fatal(err)
		}
		b.expect(want, `select (failing_since < now() - interval '1 hour')::text from consumer_starts where failing = $1`, m.ID)
		b.exec(`update consumer_starts set failing_since = failing_since - interval '5 hours'`)
	}
}

// An event that costs the connection each time does not stop its partition for ever.
func TestConnectionsAreLost(t *testing.T) {
	t.Parallel()
	b := setup(t)
	clock := time.Now()
	lose := func(ctx context.Context, tx pgx.Tx, m Message) error {
		_ = tx.Conn().PgConn().Conn().Close()
		_, err := tx.Exec(ctx, "select 1")
		return err
	}
	tooSlow := func(ctx context.Context, tx pgx.Tx, _ Message) error {
		if _, err := tx.Exec(ctx, "set local idle_in_transaction_session_timeout = 1"); err != nil {
			return err
		}
		pid := tx.Conn().PgConn().PID()
		testkit.Await(t, "the server to end the session", func() bool {
			return b.text(`select count(*)::text from pg_stat_activity where pid = $1`, pid) == "0"
		})
		_, err := tx.Exec(ctx, "select 1")
		return err
	}
	for name, h := range map[string]Handler{"lost": lose, "too slow": tooSlow} {
		consumer := b.consumer(ConsumerOptions{})
		consumer.now = func() time.Time { return clock }
		if r, calls := b.deliver(consumer, message(name, 1), h); r.Reason != Failed || r.Attempts != maxAttempts || calls != 1 {
			t.Errorf("%s: %s %s after %d attempts in %d calls", name, r.Outcome, r.Reason, r.Attempts, calls)
		}
	}
	// When their time comes, the first one does not keep the second one waiting.
	b.exec(`update parked_events set next_attempt_at = now()`)
	lost := false
	r, err := b.consumer(ConsumerOptions{}).Retry(b.ctx, func(ctx context.Context, tx pgx.Tx, m Message) error {
		if !lost {
			lost = true
			return lose(ctx, tx, m)
		}
		return effect("billing")(ctx, tx, m)
	})
	if err != nil || r != (ResumeReport{Applied: 1, Failed: 1}) {
		t.Errorf("%+v, %v", r, err)
	}
}

// A handler that returns nil after a statement has failed stops no partition: not with an event
// that waited for another one, and not with one that comes again.
func TestHandlerKeepsAnErrorToItself(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	h := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if m.Version == 3 {
			_, _ = tx.Exec(ctx, "select 1/0")
			return nil
		}
		return effect("billing")(ctx, tx, m)
	}
	waits := message("b", 3)
	for _, m := range []Message{message("a", 1), message("a", 3), message("a", 2), message("b", 1), waits} {
		b.deliver(c, m, h)
	}
	b.expect("failed", `select reason from parked_events where aggregate_id = 'a' and resolved_at is null and error like 'the handler kept an error%'`)
	b.exec(`update consumer_positions set version = 2 where aggregate_id = 'b'`) // as if another instance had just applied it
	if r, _ := b.deliver(c, waits, h); r.Outcome != Parked || r.Reason != Failed {
		t.Errorf("%s %s, %v", r.Outcome, r.Reason, r.Err)
	}
	b.expect("failed", `select reason from parked_events where event_id = $1`, waits.ID)
	b.expect("a1 a2 b1", `select string_agg(aggregate_id || version, ' ' order by n) from effects`)
}

// A consumer that ignores versions releases what waits in the order in which it came.
func TestRetryWithoutVersions(t *testing.T) {
	t.Parallel()
	b := setup(t)
	for name, o := range map[string]ConsumerOptions{"by id": {Dedup: ByID}, "ignored": {Versions: IgnoreVersions}} {
		o.Name = name
		c := b.consumer(o)
		bad := message(name, 2)
		must(c.Process(b.ctx, bad, func(context.Context, pgx.Tx, Message) error { return Permanent(errors.New("unknown currency")) }))
		b.give(variant{}, c, message(name, 3), message(name, 1))
		if err := c.Discard(b.ctx, bad.ID, "obsolete"); err != nil {
			t.Error(err)
		}
		b.exec(`update parked_events set next_attempt_at = now()`)
		if r, err := c.Retry(b.ctx, effect("billing")); err != nil || r.Applied != 2 {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
		b.expect("3 1", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = $1`, name)
	}
}

// Parked events are tried again when their time has come, and by one instance.
func TestRetry(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	broken, runs := true, 0
	h := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if runs++; m.Version == 1 && broken {
			return Permanent(errors.New("unknown currency"))
		}
		return effect("billing")(ctx, tx, m)
	}
	for _, m := range []Message{message("a", 1), message("a", 2), message("a", 3), message("b", 0)} {
		must(c.Process(b.ctx, m, h))
	}
	retry := func(want ResumeReport, wantRuns int) {
		t.Helper()
		runs = 0
		if got, err := c.Retry(b.ctx, h); err != nil || got != want || runs != wantRuns {
			t.Errorf("%+v, %v, %d runs; want %+v, %d runs", got, err, runs, want, wantRuns)
		}
	}
	due := func() { b.exec(`update parked_events set next_attempt_at = now()`) }
	retry(ResumeReport{}, 0) // the time of the next attempt has not come
	due()
	retry(ResumeReport{Failed: 1}, 1)
	retry(ResumeReport{}, 0)
	due()
	broken = false // the handler is mended
	retry(ResumeReport{Applied: 3}, 3)
	due()
	retry(ResumeReport{}, 0)
	b.expect("1 2 3", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = 'a'`)

	// An operator discards the first one. Those after it follow by themselves.
	broken = true
	first := message("c", 1)
	for _, m := range []Message{first, message("c", 2)} {
		must(c.Process(b.ctx, m, h))
	}
	if err := c.Discard(b.ctx, first.ID, "obsolete"); err != nil {
		t.Fatal(err)
	}
	due()
	retry(ResumeReport{Applied: 1}, 1)
	// What waits for a version that has not come is left alone, and so is what ended
	// the process.
	must(c.Process(b.ctx, message("d", 1), h))
	must(c.Process(b.ctx, message("e", 7), h))
	must(c.Process(b.ctx, message("e", 9), h))
	b.exec(`update parked_events set reason = 'crash' where aggregate_id = 'd'`)
	due()
	retry(ResumeReport{}, 0)
}

// lines collects a log.
type lines struct{ strings.Builder }

func (l *lines) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// TestWarnings: an event without an effect is logged, with what an operator needs to find out why.
func TestWarnings(t *testing.T) {
	t.Parallel()
	b := setup(t)
	var log lines
	c := b.consumer(ConsumerOptions{Log: log.logger()})
	first := message("a", 1)
	for _, step := range []struct {
		m    Message
		want []string // in one line; none: it says nothing
	}{
		{first, nil},
		{first, nil},
		{message("a", 1), []string{"level=WARN", "event skipped", `aggregate="order a"`, "version=1", "aggregate_at=1", splitHint}},
		{message("a", 3), []string{"level=WARN", "event parked", `aggregate="order a"`, "version=3", "reason=gap", "awaits_version=2", splitHint}},
		{message("a", 4), []string{"level=WARN", "event parked", "version=4", "awaits_version=2", "since=20"}},
		{message("a", 2), []string{"level=INFO", "parked event applied", "version=3"}},
	} {
		log.Reset()
		must(c.Process(b.ctx, step.m, effect("billing")))
		for _, part := range step.want {
			if line, _, _ := strings.Cut(log.String(), "\n"); !strings.Contains(line, part) {
				t.Errorf("version %d: no %q in %q", step.m.Version, part, line)
			}
		}
		if len(step.want) == 0 && log.Len() > 0 {
			t.Errorf("version %d: %s", step.m.Version, log.String())
		}
	}
}

// Two groups with one name would take each other's events for duplicates: the
// second one is refused.
func TestANameBelongsToOneGroup(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`drop table consumer_groups, processed_events, consumer_positions, parked_events, consumer_floors, consumer_starts cascade`)
	join := func(name, group string, shared bool) error {
		return b.consumer(ConsumerOptions{Name: name, SharedName: shared}).Join(b.ctx, group)
	}
	for i, step := range []struct {
		name, group string
		shared      bool
		want        error
	}{
		{"billing", "one", false, nil}, // makes the tables, too
		{"billing", "one", false, nil},
		{"billing", "two", false, ErrNameTaken},
		{"billing", "two", true, nil},
		{"mail", "two", false, nil},
	} {
		err := join(step.name, step.group, step.shared)
		if !errors.Is(err, step.want) {
			t.Errorf("step %d: %v, want %v", i, err, step.want)
		}
		if e := (*Error)(nil); err != nil && (!errors.As(err, &e) || !strings.Contains(e.Hint(), "delete from consumer_groups")) {
			t.Errorf("step %d: no way out: %v", i, err)
		}
	}
	if r, err := b.consumer(ConsumerOptions{}).Process(b.ctx, message("a", 1), effect("billing")); err != nil || r.Outcome != Applied {
		t.Errorf("%s, %v", r.Outcome, err)
	}
}

// Outdated tables lack columns. Join adds them, and what was too old before stays too old.
func TestJoinUpgrades(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		b.exec(`alter table parked_events drop begun`)
		b.exec(`alter table consumer_starts drop failing`)
		b.exec(`alter table consumer_floors drop positions`)
		b.exec(`update walpost.outbox_schema set version = 4 where object = 'public.processed_events'`)
		b.exec(`insert into consumer_floors (consumer, floor) values ('billing', now() - interval '2 days')`)
		c := b.consumer(ConsumerOptions{Floor: day})
		if err := c.Join(b.ctx, "billing"); err != nil {
			b.Fatal(err)
		}
		if got := b.give(v, c, old("a", 1, 3*day), message("b", 1)); got != "" {
			b.Errorf("applied %q", got)
		}
		b.expect("too_old 1", `select string_agg(concat_ws(' ', reason, aggregate_version), '; ') from parked_events`)
	})
}

// TestJoinWithoutRights: a service that may not alter tables goes on with outdated ones. One
// that cannot work with them says so.
func TestJoinWithoutRights(t *testing.T) {
	t.Parallel()
	b := setup(t)
	role := testkit.Unique("service")
	testkit.Exec(t, b.dsn, `create role "`+role+`" login`, `grant usage on schema public, walpost to "`+role+`"`,
		`grant select, insert, update, delete on all tables in schema public to "`+role+`"`)
	t.Cleanup(func() { testkit.Exec(t, b.dsn, `drop owned by "`+role+`"`, `drop role "`+role+`"`) })
	var log strings.Builder
	c, err := NewConsumer(newPool(t, b.pg.DSNAs(b.text(`select current_database()`), role, "")),
		ConsumerOptions{Name: "billing", Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	b.exec(`alter table consumer_starts drop failing`)
	if err := c.Join(b.ctx, "billing"); err != nil || !strings.Contains(log.String(), "outdated") {
		t.Errorf("%v, %q", err, log.String())
	}
	b.exec(`alter table parked_events drop begun`)
	for version := firstMarkedVersion; version <= consumerVersion; version++ {
		b.exec(c.sql.fill("drop function " + versionMark(version)))
	}
	if err := c.Join(b.ctx, "billing"); sqlState(err) != "42501" {
		t.Errorf("without a column that it needs: %v", err)
	}
}

// JSON in a text would arrive as a text. The hint is right.
func TestTextThatHoldsJSON(t *testing.T) {
	t.Parallel()
	b := setup(t)
	type named string
	for i, c := range []struct {
		payload any
		refused bool
	}{
		{`{"a": 1}`, true}, {" [1, 2]\n", true}, {named(`{}`), true},
		{"hello", false}, {"{draft}", false}, {"17", false}, {[]byte(`{"a": 1}`), false}, {[]string{"{}"}, false},
	} {
		e := event(fmt.Sprint(i), 0)
		e.Payload = c.payload
		err := b.in(func(tx pgx.Tx) error { return Write(b.ctx, tx, e) })
		if errors.Is(err, ErrInvalid) != c.refused || !c.refused && err != nil {
			t.Errorf("%q: %v", c.payload, err)
		}
		if fault := (*EventError)(nil); c.refused && (!errors.As(err, &fault) || !strings.Contains(fault.Hint(), "json.RawMessage")) {
			t.Errorf("%q: no hint: %v", c.payload, err)
		}
	}
}
