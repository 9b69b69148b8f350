package outbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

func TestReceiveRecordKeepsTheInvariants(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]invariant{"O6": invariantO6, "O6 killed": invariantO6Killed, "O7": invariantO7, "O10": invariantO10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := check(setup(t), byRecord); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestAnyIDIsFrozen pins the UUID that consumers have stored for another id.
func TestAnyIDIsFrozen(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const golden = "ec032b95-8f58-8e7e-acd8-41ea39cd8411"
	c := sqlConsumer{b.consumer(ConsumerOptions{}), true}
	for id, want := range map[string]string{"17": golden, `"17"`: golden, `{"schema":{},"payload":17}`: golden, sampleID: sampleID} {
		m := must(ParseWith(Record{Topic: "outbox.event.order", Key: []byte(`"42"`)}, headers("id", id), ParseOptions{AnyID: true}))
		if got := must(c.receive(b.ctx, m, refuseEvent))[0].ID; got.String() != want || m.ID != got {
			t.Errorf("id %s: %s in Go, %s in SQL, want %s", id, m.ID, got, want)
		}
	}
	b.expect("2", `select count(*)::text from parked_events where event_id::text in ($1, $2)`, golden, sampleID)
}

func TestReceiveRecordErrors(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const call = `select receive_record('billing', 'orders', 3, 77, 'a', '{}', `
	const valid = call + `'{id}', '{` + sampleID + `}', now())`
	const park = `select park_record('billing', '` + sampleID + `', 'why')`
	for _, c := range []struct{ sql, code, names string }{
		{call + `null, null, null, any_id => true)`, "22023", "orders/3 offset 77"},
		{call + `'{id}', '{17}', now())`, "22023", "any_id"},
		{call + `'{id,type}', '{` + sampleID + `}', now())`, "22023", "header_values"},
		{`set transaction isolation level repeatable read; ` + valid, "0A000", ""},
		{valid + "; " + park, "25000", sampleID},
		{park, "P0002", sampleID},
		{`select retry_parked(null)`, "22023", ""},
		{`call sweep_consumer('billing', '1 hour')`, "22023", ""},
		{`call sweep_consumer('billing', '1 day')`, "2D000", ""},
	} {
		if err := b.try(c.sql); sqlState(err) != c.code || !strings.Contains(err.Error(), c.names) {
			t.Errorf("%s: %v, want %s with %q", c.sql, err, c.code, c.names)
		}
	}
}

func TestTombstoneHasNoRow(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const count = `select count(*)::text from receive_record('billing', 'orders', 0, 0, %s, now())`
	for record, want := range map[string]string{
		`'42', null, '{}', '{}'`:                   "0",
		`'42', null, null, null`:                   "0",
		`'42', null, '{id,tool}', '{NULL,kcat}'`:   "0",
		`'42', null, '{id}', '{` + sampleID + `}'`: "1",
	} {
		b.expect(want, fmt.Sprintf(count, record))
	}
	for _, record := range []string{`null, null, '{}', '{}'`, `'42', '', '{}', '{}'`, `'42', null, '{id}', '{17}'`, `'42', null, '{id}', '{}'`} {
		if err := b.try(fmt.Sprintf(count, record)); sqlState(err) != "22023" {
			t.Errorf("%s: %v", record, err)
		}
	}
}

func TestTypeHeaders(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := sqlConsumer{Consumer: b.consumer(ConsumerOptions{})}
	pairs := []string{"id", sampleID}
	for _, name := range []string{"event-type", "ce_type", "type"} { // each takes precedence over those before it
		pairs = append(pairs, name, name)
		m := must(Parse(Record{Topic: "orders"}, headers(pairs...)))
		row := must(c.receive(b.ctx, m, acceptEvent))[0]
		if m.Type != name || row.Type != name {
			t.Errorf("%q: %q in Go, %q in SQL", pairs, m.Type, row.Type)
		}
	}
}

// checkUpkeep takes a consumer in SQL through a failure, a failed retry, a fix, a sweep and a reset.
func checkUpkeep(b *bench, schema string) {
	b.Helper()
	c := sqlConsumer{Consumer: b.consumer(ConsumerOptions{Schema: schema})}
	other := sqlConsumer{Consumer: b.consumer(ConsumerOptions{Schema: schema, Name: "other"})}
	retry := func(h Handler, health string) {
		b.Helper()
		if err := c.retry(b.ctx, h); err != nil {
			b.Fatal(err)
		}
		b.expect(health, c.sql.fill(`select array(select concat_ws(':', reason, events, round(oldest_seconds / 600))
			from {schema}consumer_health order by 1)::text`))
	}
	deliver := func(c sqlConsumer, m Message, h Handler, want string) {
		b.Helper()
		if got := must(c.receive(b.ctx, withHeaders(m), h))[0].outcome; got != want {
			b.Errorf("%s for %s: %s, want %s", &m, c.opt.Name, got, want)
		}
	}
	first, aged := message("a", 1), old("b", 0, 3*day)
	deliver(c, first, refuseEvent, "gap failed")
	deliver(c, message("a", 2), acceptEvent, "gap gap")
	retry(acceptEvent, "{failed:1:0,gap:1:0}") // not due yet
	b.exec(c.sql.fill(`update {schema}parked_events set parked_at = now() - interval '20 minutes', next_attempt_at = now()`))
	retry(refuseEvent, "{failed:1:2,gap:1:2}")
	b.expect("2 true", c.sql.fill(`select attempts || ' ' || (next_attempt_at - now() between '0' and '10 seconds')
		from {schema}parked_events where reason = 'failed'`))
	b.expect("2", c.sql.fill(`select sum(events)::text from {schema}consumer_failures`))
	b.expect("1", c.sql.fill(`select {schema}retry_events('billing')::text`))
	retry(acceptEvent, "{}")

	deliver(c, aged, acceptEvent, "apply")
	deliver(other, aged, acceptEvent, "apply")
	b.exec(c.sql.fill(`update {schema}processed_events set processed_at = now() - interval '3 days'`))
	b.sweepBySQL(c.Consumer, day)
	deliver(c, first, acceptEvent, "stale")
	deliver(c, aged, acceptEvent, "gap too_old")
	skipped := message("c", 1)
	deliver(c, skipped, refuseEvent, "gap failed")
	b.exec(c.sql.fill(`select {schema}skip_event('billing', $1::uuid, 'obsolete')`), skipped.ID.String())
	deliver(c, skipped, acceptEvent, "duplicate")
	b.exec(c.sql.fill(`select {schema}reset_consumer('billing')`))
	deliver(c, first, acceptEvent, "apply")
	deliver(c, aged, acceptEvent, "apply")
	deliver(other, aged, acceptEvent, "duplicate")
}

func TestUpkeepThroughPgBouncer(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.pool = newPool(t, bouncer(t, b.dsn))
	b.pool.mode = pgx.QueryExecModeExec
	checkUpkeep(b, "")
}

// TestUpkeepAfterVersion8 uses a role that owns nothing, and a schema outside the search path.
// The library works before the owner's upgrade, and the functions work after it without further grants.
func TestUpkeepAfterVersion8(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, 0)
	dsn := pg.NewDB(t)
	role := testkit.Unique("service")
	o := MigrateOptions{SchemaOptions: SchemaOptions{Parts: Consumption, Schema: "Ann's 100%"}}
	testkit.Exec(t, dsn, createSchema, `create schema "Ann's 100%"`, `create role `+role+` login`)
	t.Cleanup(func() { testkit.Exec(t, dsn, `drop owned by `+role, `drop role `+role) })
	for _, step := range must(o.objects())[0].steps[:8] {
		testkit.Exec(t, dsn, step...)
	}
	testkit.Exec(t, dsn, `grant usage on schema walpost, "Ann's 100%" to `+role,
		`grant select, insert, update, delete on all tables in schema "Ann's 100%" to `+role,
		`alter default privileges revoke execute on functions from public`)
	b := &bench{TB: t, ctx: t.Context(), pool: newPool(t, pg.DSNAs(must(pgx.ParseConfig(dsn)).Database, role, ""))}

	if r := must(Migrate(b.ctx, b.pool, o)); r.Changed() || r.Steps[0].Version != 8 {
		t.Errorf("without privileges: %+v", r)
	}
	c := b.consumer(ConsumerOptions{Name: "go", Schema: o.Schema, Floor: day})
	joinErr := c.Join(b.ctx, "go")
	result, processErr := c.Process(b.ctx, undated("a", time.Now()), acceptEvent)
	_, sweepErr := c.Sweep(b.ctx, SweepPolicy{Processed: 2 * day}, false)
	if err := errors.Join(joinErr, processErr, sweepErr); err != nil || result.Outcome != Applied {
		t.Errorf("with version 8: %s, %v", result.Outcome, err)
	}
	must(0, c.ClosePartition(b.ctx, must(c.OpenPartition(b.ctx, "orders", 0, 0))))
	workers := b.consumer(ConsumerOptions{Name: "go", Schema: o.Schema, Concurrent: true, CrashGuard: true})
	if err := workers.Join(b.ctx, "go"); !isOutdated(err) {
		t.Errorf("workers with version 8: %v", err)
	}

	must(Migrate(b.ctx, testkit.Connect(t, dsn), o))
	checkUpkeep(b, o.Schema)
	must(0, workers.Join(b.ctx, "go"))
	must(0, workers.ClosePartition(b.ctx, must(workers.OpenPartition(b.ctx, "orders", 0, 0))))
}

// TestRetryBesideDeliveries has several instances receive, fail and retry the same events at once.
func TestRetryBesideDeliveries(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := sqlConsumer{Consumer: b.consumer(ConsumerOptions{FirstVersion: FirstOne})}
	var events []Message
	for i := range 60 {
		events = append(events, withHeaders(message(fmt.Sprint(i%6), int64(i/6+1))))
	}
	var failed sync.Map
	failOnce := func(ctx context.Context, tx pgx.Tx, m Message) error {
		if _, before := failed.LoadOrStore(m.ID, true); !before && m.Version%3 == 1 {
			return refuseEvent(ctx, tx, m)
		}
		return effect("billing")(ctx, tx, m)
	}
	const makeDue = `update parked_events set next_attempt_at = now()
		where event_id in (select event_id from parked_events where next_attempt_at > now() for update skip locked)`
	var instances sync.WaitGroup
	for seed := range uint64(4) {
		instances.Go(func() {
			for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(events)) {
				_, err := c.receive(b.ctx, events[i], failOnce)
				if err := errors.Join(err, b.try(makeDue), c.retry(b.ctx, failOnce)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	instances.Wait()
	if err := errors.Join(b.try(makeDue), c.retry(b.ctx, effect("billing"))); err != nil {
		t.Fatal(err)
	}
	for i := range 6 {
		b.expect("1 2 3 4 5 6 7 8 9 10", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = $1`, fmt.Sprint(i))
	}
	b.expect("0", `select count(*)::text from consumer_health`)
}

// runRecipe runs the first SQL block below a heading of a reference page.
func (b *bench) runRecipe(page, heading string) {
	b.Helper()
	_, section, _ := strings.Cut(string(must(os.ReadFile("../docs/reference/"+page))), "## "+heading)
	_, block, found := strings.Cut(section, "```sql")
	if !found {
		b.Fatalf("the page has no SQL below %q", heading)
	}
	sql, _, _ := strings.Cut(block, "```")
	b.exec(sql)
}

func TestRecipeForSwitching(t *testing.T) {
	t.Parallel()
	b := setup(t)
	streams := map[string]string{ // key, and the header of the version
		`a`: "aggregate_version", `"b"`: "aggregate_version", `{"schema":{},"payload":"c"}`: "aggregate_version", `d`: "aggregateVersion",
	}
	for key, header := range streams {
		// These are the rows that receive_event has stored for versions 1 and 2.
		b.exec(`insert into processed_events (consumer, event_id) select 'billing', md5($1::text || v)::uuid from generate_series(1, 2) v`, key)
		if header == "aggregate_version" {
			b.exec(`insert into consumer_positions (consumer, aggregate_type, aggregate_id, version) values ('billing', '"order"', $1, 2)`, key)
		}
	}
	b.runRecipe("earlier-builds.md", "Switching from receive_event")
	for key, header := range streams {
		steps := [][2]string{{"2", "duplicate"}, {"4", "gap"}, {"3", "apply apply"}}
		if header == "aggregateVersion" { // has no position yet
			steps = [][2]string{{"2", "duplicate"}, {"3", "apply"}, {"5", "gap"}, {"4", "apply apply"}}
		}
		for _, step := range steps {
			b.expect(step[1], `select string_agg(outcome, ' ') from receive_record('billing', 't', 0, 0, convert_to($1, 'UTF8'), '{}',
				array['id', 'aggregate_type', $2], array[md5($1 || $3), '"order"', $3]::bytea[], now(), from_beginning => false)`, key, header, step[0])
		}
	}
}
