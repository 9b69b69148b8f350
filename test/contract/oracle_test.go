package contract

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// Whole and killed are the numbers of the two writers' deposits. The second one
// never comes to its end.
const (
	wholeStart, wholeCount   = 0, 70
	killedStart, killedCount = 100_000, 1_000_000
	killedAfter              = 25 // events in the outbox
)

func TestExamplesKeepTheContract(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			if err := oracle(t, e.prepare(t), e.writeOnly); err != nil {
				t.Error(err)
			}
		})
	}
}

// oracle says what an example does wrong.
func oracle(t *testing.T, e command, writeOnly bool) error {
	t.Helper()
	a := newArena(t, e)
	stages := []struct {
		name string
		run  func() error
	}{
		{"two writers, one of them killed", a.writers},
		{"the outbox", a.checkOutbox},
		{"the topic", func() error { a.relay(); return a.checkTopic() }},
		{"killed in the middle of an effect", func() error { a.repeat(a.records()); return a.killedInEffect() }},
		{"killed while it works", a.killed},
		{"what the effect needs is away", a.outage},
		{"a consumer in Go goes on", a.mixed},
		{"two consumers at once", a.together},
		{"the group's offsets are reset", a.again},
		{"a stale event and a gap", a.staleAndGap},
	}
	if writeOnly {
		stages = stages[:3]
	}
	for _, stage := range stages {
		if err := stage.run(); err != nil {
			return fmt.Errorf("%s: %w", stage.name, err)
		}
	}
	return nil
}

// writers runs two at once and kills one when it has written some.
func (a *arena) writers() error {
	whole := a.startWriter(wholeCount, wholeStart)
	killed := a.startWriter(killedCount, killedStart)
	testkit.AwaitWithin(a.t, patience, "events of the second writer", func() bool {
		return !killed.Running() ||
			a.number(`select count(*) from outbox_events where (payload->>'n')::bigint >= $1`, killedStart) >= killedAfter
	})
	if !killed.Running() {
		return fmt.Errorf("%s has ended:\n%s", killed.what, killed.output())
	}
	killed.kill()
	if err := whole.exit(0); err != nil {
		return err
	}
	// A server process may still be at the dead client's last commit.
	testkit.Await(a.t, "the end of the writers' sessions", func() bool {
		return a.number(`select count(*) from pg_stat_activity where datname = current_database()
			and backend_type = 'client backend' and pid <> pg_backend_pid()`) == 0
	})
	return nil
}

// killedInEffect kills a consumer that has begun with a record and has not
// committed its effect: nothing of it may be left, least of all the offset.
func (a *arena) killedInEffect() error {
	holder := testkit.Connect(a.t, a.dsn)
	testkit.ExecOn(a.t, holder, `begin; lock table account_view in access exclusive mode`)
	consumer := a.start("consume")
	if err := consumer.await("it waits for account_view", func() bool { return a.number(waiting) > 0 }); err != nil {
		return err
	}
	consumer.kill()
	// Its session has to go before the lock does, or the statement would run yet.
	a.exec(`select pg_terminate_backend(pid) from pg_locks where relation = 'account_view'::regclass and not granted`)
	testkit.Await(a.t, "the end of its session", func() bool { return a.number(waiting) == 0 })
	testkit.ExecOn(a.t, holder, `rollback`)
	a.evict()
	if n := a.committed(); n != 0 {
		return fmt.Errorf("the offsets of %d records are committed, and no effect: commit the offset after the transaction", n)
	}
	if n := a.number(`select count(*) from processed_events`); n != 0 {
		return fmt.Errorf("%d rows are in processed_events, and no effect: insert them in the effect's transaction", n)
	}
	return nil
}

const waiting = `select count(*) from pg_locks where relation = 'account_view'::regclass and not granted`

// effects is how many there are.
func (a *arena) effects() int { return a.number(`select coalesce(sum(events), 0) from account_view`) }

// more says whether there are so many more effects than at first, or all.
func (a *arena) more(n int) func() bool {
	want := min(a.effects()+n, a.number(`select count(*) from outbox_events`))
	return func() bool { return a.effects() >= want }
}

// killed ends consumers at any moment, also between the commits of effect and offset.
func (a *arena) killed() error {
	for _, n := range []int{4, 1, 9} {
		consumer := a.start("consume")
		if err := consumer.await("it applies events", a.more(n)); err != nil {
			return err
		}
		consumer.kill()
		a.evict()
	}
	return nil
}

var longOutage = flag.Duration("outage", 0, "how long what the effect needs stays away after the first attempts")

// beginOutage lets every effect fail, with a deadlock and a lost connection in turns. A consumer parks any event
// whose handler fails, so the database also refuses that until allowParking.
func (a *arena) beginOutage() {
	a.exec(`create function refuse() returns trigger language plpgsql as 'begin raise disk_full; end'`)
	a.exec(`create trigger refuse before insert on parked_events for each row execute function refuse()`)
	a.exec(`create sequence attempts`)
	a.exec(`create or replace function work() returns trigger language plpgsql as $$ begin
		if nextval('attempts') % 2 = 0 then
			perform pg_terminate_backend(pg_backend_pid()), pg_sleep(10);
		end if;
		raise deadlock_detected; end $$`)
}

func (a *arena) allowParking() { a.exec(`drop function if exists refuse cascade`) }

// outage starts a consumer during an outage. The consumer is not restarted, and must park nothing.
func (a *arena) outage() error {
	a.beginOutage()
	consumer := a.start("consume")
	if err := consumer.await("it tries again, and says why", func() bool {
		return a.number(`select case when is_called then last_value else 0 end from attempts`) >= 3 && consumer.output() != ""
	}); err != nil {
		return err
	}
	time.Sleep(*longOutage)
	if n := a.number(`select count(*) from parked_events`); n > 0 {
		return fmt.Errorf("%d events are parked: retry the record during an outage\n%s", n, consumer.output())
	}
	a.exec(atWork)
	if err := consumer.await("it goes on by itself", a.more(10)); err != nil {
		return err
	}
	a.allowParking()
	return consumer.stop()
}

// mixed lets package outbox deal with some records under the same name: both rest
// on the same tables.
func (a *arena) mixed() error {
	inGo := *a
	inGo.example = examples[0].prepare(a.t)
	consumer := inGo.start("consume")
	if err := consumer.await("it applies events", a.more(20)); err != nil {
		return err
	}
	return consumer.stop()
}

// together lets two consumers of the group share what is left.
func (a *arena) together() error {
	first, second := a.start("consume"), a.start("consume")
	if err := first.await("all offsets are committed", a.allCommitted); err != nil {
		return err
	}
	if err := errors.Join(first.stop(), second.stop()); err != nil {
		return err
	}
	return a.checkView()
}

func (a *arena) allCommitted() bool { return a.committed() == len(a.records()) }

// again consumes the whole topic once more.
func (a *arena) again() error {
	a.rewind()
	consumer := a.start("consume")
	if err := consumer.await("all offsets are committed", a.allCommitted); err != nil {
		return err
	}
	return errors.Join(consumer.stop(), a.checkView())
}

// staleAndGap gives an account an event with an old version, then one whose version is
// two ahead, and at last the one between.
func (a *arena) staleAndGap() error {
	last := a.records()
	record := last[len(last)-1]
	version := a.number(`select version from account where id = $1`, string(record.Key))
	stale, behind := uuid.Must(uuid.NewV7()), uuid.Must(uuid.NewV7())
	a.repeat([]topic.Record{changed(record, stale, 1), changed(record, behind, version+2)})
	consumer := a.start("consume")
	if err := consumer.await("it passes both", a.allCommitted); err != nil {
		return err
	}
	if err := a.checkView(); err != nil {
		return fmt.Errorf("after version 1 once more, with a new id, and then version %d after %d: %w", version+2, version, err)
	}
	if n := a.number(`select count(*) from parked_events where event_id = $1 and reason = 'gap' and resolved_at is null`, behind); n != 1 {
		return errors.New("the event behind the gap is not kept in parked_events")
	}
	if n := a.number(`select count(*) from processed_events where event_id = $1`, behind); n != 0 {
		return errors.New("the event behind the gap is in processed_events")
	}
	if consumer.output() == "" {
		return errors.New("say which events are passed over, and which wait")
	}
	a.exec(`update account set version = version + 2, balance = balance + 2 where id = $1`, string(record.Key))
	a.repeat([]topic.Record{changed(record, uuid.Must(uuid.NewV7()), version+1)})
	if err := consumer.await("the missing event is passed", a.allCommitted); err != nil {
		return err
	}
	if err := a.checkView(); err != nil {
		return fmt.Errorf("when the missing event had come: %w", err)
	}
	return consumer.stop()
}

// changed is a record with another id and version.
func changed(record topic.Record, id uuid.UUID, version int) topic.Record {
	headers := make([]topic.Header, 0, len(record.Headers))
	for _, h := range record.Headers {
		switch h.Key {
		case "id":
			h.Value = []byte(id.String())
		case "aggregate_version":
			h.Value = []byte(strconv.Itoa(version))
		}
		headers = append(headers, h)
	}
	record.Headers = headers
	return record
}

// lines runs a query whose rows are one text each.
func (a *arena) lines(sql string, args ...any) []string {
	a.t.Helper()
	rows, err := a.db.Query(a.t.Context(), sql, args...)
	if err != nil {
		a.t.Fatalf("%s: %v", sql, err)
	}
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		a.t.Fatalf("%s: %v", sql, err)
	}
	return lines
}
