package consumer

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// setting is a service with the options of all its instances.
type setting struct {
	*service
	options outbox.ConsumerOptions
}

// eachSetting runs a test with each driver, and each option that changes the consumer's transactions.
func eachSetting(t *testing.T, test func(*testing.T, setting)) {
	t.Parallel()
	eachDriver(t, allDrivers, func(t *testing.T, s *service) {
		s.consumer(outbox.ConsumerOptions{})
		for name, o := range map[string]outbox.ConsumerOptions{
			"default":         {CrashGuard: true},
			"serializable":    {SQLIsolation: sql.LevelSerializable},
			"by version":      {Dedup: outbox.ByVersion},
			"ignore versions": {Versions: outbox.IgnoreVersions},
			"workers":         {Concurrent: true},
		} {
			s.exec(`truncate applied, parked_events, processed_events, consumer_positions, consumer_groups`)
			t.Run(name, func(t *testing.T) {
				own := *s
				own.t = t
				test(t, setting{&own, o})
			})
		}
	})
}

// instance is a consumer that has joined, with its handler.
type instance struct {
	setting
	*outbox.Consumer
	onPgx outbox.Handler
	onSQL outbox.SQLHandler
}

// launch starts an instance that has h for the types, or without types as a plain handler.
func (s setting) launch(h handler, eventTypes ...string) instance {
	in := instance{setting: s, onPgx: h.onPgx, onSQL: h.onSQL}
	o := s.options
	o.Name, o.Log, o.BackoffMin, o.BackoffMax = "billing", quiet, time.Microsecond, time.Microsecond
	var err error
	if s.db == nil {
		in.onPgx, o.Handlers = byType(h.onPgx, eventTypes)
		var options pgx.TxOptions
		if o.SQLIsolation == sql.LevelSerializable {
			options.IsoLevel, o.SQLIsolation = pgx.Serializable, sql.LevelDefault
		}
		in.Consumer, err = outbox.NewConsumer(outbox.BeginWith(s.pool, options), o)
	} else {
		in.onSQL, o.Handlers = byType(h.onSQL, eventTypes)
		in.Consumer, err = outbox.NewSQLConsumer(s.db, o)
	}
	must.OK(s.t, err)
	must.OK(s.t, in.Join(s.t.Context(), o.Name))
	return in
}

func byType[Tx any](h func(context.Context, Tx, outbox.Message) error, eventTypes []string) (func(context.Context, Tx, outbox.Message) error, outbox.AnyHandlers) {
	if len(eventTypes) == 0 {
		return h, nil
	}
	var handlers outbox.Handlers[Tx]
	for _, eventType := range eventTypes {
		outbox.On(&handlers, eventType, func(ctx context.Context, tx Tx, m outbox.Message, _ struct{}) error { return h(ctx, tx, m) })
	}
	return handlers.Handle, &handlers
}

// deliver passes the messages as a Kafka loop does, and returns the last error if ten calls have not finished them.
func (in instance) deliver(ms ...outbox.Message) (err error) {
	for range 10 * len(ms) {
		var finished []outbox.Result
		if in.db == nil {
			finished, err = in.ProcessBatch(in.t.Context(), ms, in.onPgx)
		} else {
			finished, err = in.ProcessBatchSQL(in.t.Context(), ms, in.onSQL)
		}
		if ms = ms[len(finished):]; len(ms) == 0 {
			break
		}
	}
	return err
}

// retryDue applies the parked events that are due.
func (in instance) retryDue() (err error) {
	if in.db == nil {
		_, err = in.Retry(in.t.Context(), in.onPgx)
	} else {
		_, err = in.RetrySQL(in.t.Context(), in.onSQL)
	}
	return err
}

// expect compares the effects, and the parked events with their resolutions or reasons. gap and held are both "waits".
func (s *service) expect(effects, parked string) {
	s.t.Helper()
	var gotEffects, gotParked string
	must.OK(s.t, s.pool.QueryRow(s.t.Context(), `select
		(select coalesce(string_agg(aggregate || version, ' ' order by aggregate, n), '') from applied),
		(select coalesce(string_agg(aggregate_id || aggregate_version || ' ' ||
		          coalesce(resolution, regexp_replace(reason, 'gap|held', 'waits')), ', ' order by aggregate_id, aggregate_version), '')
		   from parked_events where resolution is distinct from 'applied')`).Scan(&gotEffects, &gotParked))
	if gotEffects != effects || gotParked != parked {
		s.t.Fatalf("effects %q and parked %q, want %q and %q", gotEffects, gotParked, effects, parked)
	}
}

// history returns an aggregate's events of these types, from version 1 on.
func history(aggregate string, eventTypes ...string) (ms []outbox.Message) {
	for i, eventType := range eventTypes {
		m := message(aggregate, int64(i+1))
		m.Type = eventType
		ms = append(ms, m)
	}
	return ms
}

func TestDeployLosesNoEvent(t *testing.T) {
	eachSetting(t, func(t *testing.T, s setting) {
		next := s.launch(apply, "Placed", "Paid")
		old := s.launch(apply, "Placed")
		events := history("a", "Placed", "Noted", "Paid", "Placed", "Noted", "Paid")
		for range 2 {
			must.OK(t, old.deliver(events...))
			must.OK(t, old.retryDue())
			s.expect("a1", "a3 unhandled, a4 waits, a5 waits, a6 waits")
		}
		if old.Discard(t.Context(), events[2].ID, "by mistake") == nil {
			t.Error("an event that waits for a handler was discarded")
		}
		must.OK(t, next.retryDue())
		s.expect("a1 a3 a4 a6", "a5 ignored")

		// An old instance releases a follower, and leaves a failed event.
		s.exec(`truncate applied, parked_events`)
		events = append(history("b", "Placed", "Paid"), history("c", "Paid")...)
		must.OK(t, s.launch(refuse, "Placed", "Paid").deliver(events...))
		must.OK(t, s.launch(apply, "Placed").retryDue())
		s.expect("b1", "b2 unhandled, c1 failed")
		must.OK(t, s.launch(refuse, "Paid").retryDue())
		s.expect("b1", "b2 failed, c1 failed")
		must.OK(t, s.launch(apply, "Paid").retryDue())
		s.expect("b1 b2 c1", "")
	})
}

// TestRollbackReleasesEvents leaves a minute of the new type's five, which the remaining instance must count down.
func TestRollbackReleasesEvents(t *testing.T) {
	const lastMinute = `update consumer_groups set handlers = '{"Paid": {"": 60}}', handlers_at = now() - interval '61 seconds'`
	eachSetting(t, func(t *testing.T, s setting) {
		must.OK(t, s.launch(refuse, "Paid").deliver(history("b", "Paid")...))
		old := s.launch(apply, "Placed")
		must.OK(t, old.deliver(history("a", "Paid", "Placed", "Paid")...))
		s.expect("", "a1 unhandled, a2 waits, a3 waits, b1 failed")
		s.exec(lastMinute)
		must.OK(t, s.launch(apply, "Placed").retryDue())
		s.expect("a2", "a1 ignored, a3 ignored, b1 failed")
		if n := s.count(`consumer_failures where reason = 'ignored' and events = 2`); n != 1 {
			t.Error("consumer_failures lacks the ignored events")
		}

		s.exec(`truncate applied, parked_events`)
		s.launch(apply, "Paid")
		events := history("c", "Paid", "Placed")
		must.OK(t, old.deliver(events...))
		plain := s.launch(apply)
		must.OK(t, plain.deliver(events...))
		must.OK(t, plain.retryDue())
		s.expect("", "c1 unhandled, c2 waits")
		s.exec(lastMinute)
		plain = s.launch(apply)
		must.OK(t, plain.retryDue())
		must.OK(t, plain.retryDue())
		s.expect("c1 c2", "")
	})
}

func TestFailureRule(t *testing.T) {
	eachSetting(t, func(t *testing.T, s setting) {
		runs := map[string]int{}
		in := s.launch(func(ctx context.Context, run runFunc, m outbox.Message) error {
			runs[m.AggregateID]++
			must.OK(t, apply(ctx, run, m))
			switch {
			case m.AggregateID == "error":
				return io.EOF
			case m.AggregateID == "panic":
				panic("bug")
			case m.AggregateID == "outage":
				return fmt.Errorf("charge: %w", outbox.Outage(io.EOF))
			case m.AggregateID == "conflict", m.AggregateID == "busy" && runs["busy"] <= 30:
				return run("do $$ begin raise sqlstate '40001'; end $$")
			}
			return nil
		}, "Placed")
		for aggregate, most := range map[string]int{"error": 3, "panic": 3, "conflict": 33, "busy": 31} {
			must.OK(t, in.deliver(history(aggregate, "Placed")...))
			if runs[aggregate] != most && runs[aggregate] != most-1 {
				t.Errorf("%s: %d runs", aggregate, runs[aggregate])
			}
		}
		if in.deliver(history("outage", "Placed")...) == nil {
			t.Error("the outage has ended")
		}
		s.expect("busy1", "conflict1 failed, error1 failed, panic1 failed")
	})
}

// TestFailureRuleOfFollowers lets an event fail that has waited for another.
func TestFailureRuleOfFollowers(t *testing.T) {
	eachSetting(t, func(t *testing.T, s setting) {
		must.OK(t, s.launch(refuse).deliver(history("a", "Placed", "Placed")...))
		failure, runs := outbox.Outage(io.EOF), 0
		in := s.launch(func(ctx context.Context, run runFunc, m outbox.Message) error {
			if m.Version == 1 {
				return apply(ctx, run, m)
			}
			runs++
			return failure
		})
		if in.retryDue() == nil {
			t.Error("the outage is not reported")
		}
		s.expect("a1", "a2 waits")
		failure, runs = io.EOF, 0
		s.exec(`update parked_events set next_attempt_at = next_attempt_at - interval '5 seconds'`)
		must.OK(t, in.retryDue())
		s.expect("a1", "a2 failed")
		if runs != 2 && runs != 3 {
			t.Errorf("%d runs", runs)
		}
	})
}

// TestHandlerCannotEndItsTransaction ignores the errors of Commit and Rollback, alone and in a batch.
func TestHandlerCannotEndItsTransaction(t *testing.T) {
	eachSetting(t, func(t *testing.T, s setting) {
		in := s.launch(apply)
		in.onPgx = func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
			return endAndApply(t, m, func() error { return tx.Commit(ctx) }, func() error { return tx.Rollback(ctx) }, func() error { return apply.onPgx(ctx, tx, m) })
		}
		in.onSQL = func(ctx context.Context, tx *sql.Tx, m outbox.Message) error {
			return endAndApply(t, m, tx.Commit, tx.Rollback, func() error { return apply.onSQL(ctx, tx, m) })
		}
		var events []outbox.Message
		for _, aggregate := range []string{"before", "commit", "commit and go on", "rollback", "the rest"} {
			events = append(events, message(aggregate, 1))
		}
		must.OK(t, in.deliver(events...))
		s.expect("before1 the rest1", "commit1 failed, commit and go on1 failed, rollback1 failed")
		if n := s.count(`parked_events where error like '%a handler must not commit or roll back%'`); n != 3 {
			t.Errorf("%d errors name the cause", n)
		}
	})
}

// endAndApply applies the event, and then does what the name of its aggregate says.
func endAndApply(t *testing.T, m outbox.Message, commit, rollback, apply func() error) error {
	if err := apply(); err != nil {
		return err
	}
	if strings.HasPrefix(m.AggregateID, "commit") && commit() == nil {
		t.Error("Commit has succeeded")
	}
	switch m.AggregateID {
	case "rollback":
		return rollback()
	case "commit and go on":
		return apply()
	}
	return nil
}

// TestBackoff reads each wait from a trigger, which has the clock of the transaction that sets it.
func TestBackoff(t *testing.T) {
	eachSetting(t, func(t *testing.T, s setting) {
		s.exec(`alter table parked_events add column if not exists wait interval;
			create or replace function note_wait() returns trigger language plpgsql as $$
			  begin new.wait := new.next_attempt_at - now(); return new; end $$;
			create or replace trigger note_wait before update on parked_events for each row execute function note_wait()`)
		in := s.launch(func(context.Context, runFunc, outbox.Message) error { return io.EOF })
		must.OK(t, in.deliver(message("a", 1)))
		for i, step := range []struct{ change, least, most string }{
			{"", "5 s", "5 s"},
			{"parked_at = now() - interval '1 day'", "10 s", "10 s"},
			{"attempts = attempts", "20 s", "20 s"},
			{"attempts = 3000", "1 h", "1 h"},
			{"parked_at = now() - interval '10 minutes'", "10 min", "15 min"},
			{"parked_at = now() + interval '1 hour'", "5 s", "5 s"},
			{"parked_at = now() - interval '1 day', reason = 'gap', attempts = 0", "5 s", "5 s"},
		} {
			if step.change != "" {
				s.exec(`update parked_events set next_attempt_at = now(), ` + step.change)
				must.OK(t, in.retryDue())
			}
			if s.count(`parked_events where wait between $1::text::interval and $2::text::interval`, step.least, step.most) != 1 {
				t.Errorf("step %d: the wait is not %s", i, step.least)
			}
		}
	})
}
