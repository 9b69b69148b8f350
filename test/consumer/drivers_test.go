package consumer

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxtest"
)

func message(aggregate string, version int64) outbox.Message {
	return outbox.Message{
		ID: uuid.Must(uuid.NewV7()), AggregateType: "order", AggregateID: aggregate, Version: version, SchemaVersion: 1,
		Record: outbox.Record{Topic: "orders"},
	}
}

var refuse handler = func(context.Context, runFunc, outbox.Message) error { return outbox.Permanent(io.EOF) }

func TestStormWithEveryPolicy(t *testing.T) {
	t.Parallel()
	eachDriver(t, sqlDrivers, func(t *testing.T, s *service) {
		for name, o := range map[string]outbox.ConsumerOptions{
			"park":         {CrashGuard: true},
			"by version":   {Dedup: outbox.ByVersion, FirstVersion: outbox.FirstOne},
			"defer":        {Versions: outbox.DeferGaps},
			"reject":       {Versions: outbox.RejectGaps},
			"by id":        {Dedup: outbox.ByID},
			"serializable": {SQLIsolation: sql.LevelSerializable},
		} {
			o.Name = name
			events := []outbox.Message{message("a", 1), message("a", 2), message("a", 3)}
			if o.Dedup == outbox.ByID {
				events = events[:2] // the storm would swap the others
			}
			s.exec("truncate applied")
			outboxtest.StormSQL(t, s.consumer(o), apply.onSQL, events, func() { s.checkApplied(len(events)) })
		}
	})
}

// TestFailuresParkAlike checks on each driver that a failure parks its event, and that a fixed handler applies it.
func TestFailuresParkAlike(t *testing.T) {
	t.Parallel()
	statement := func(query string) handler {
		return func(_ context.Context, run runFunc, _ outbox.Message) error { return run(query) }
	}
	cases := map[string]struct {
		options outbox.ConsumerOptions
		handler handler
		cause   error
	}{
		"permanent":           {handler: refuse, cause: io.EOF},
		"invalid data":        {handler: statement("select 1/0")},
		"deferred constraint": {handler: statement("insert into parts values (1, 2)")},
		"hidden error": {outbox.ConsumerOptions{}, func(_ context.Context, run runFunc, _ outbox.Message) error {
			_ = run("select 1/0")
			return nil
		}, pgx.ErrTxCommitRollback},
		"statement after a hidden error": {handler: func(ctx context.Context, run runFunc, m outbox.Message) error {
			_ = run("select 1/0")
			return apply(ctx, run, m)
		}},
		"time-out": {
			outbox.ConsumerOptions{HandlerTimeout: 50 * time.Millisecond}, statement("select pg_sleep(2)"), context.DeadlineExceeded,
		},
		"lost connection":    {handler: statement("select pg_terminate_backend(pg_backend_pid())")},
		"rollback statement": {handler: statement("rollback")},
		"panic": {handler: func(ctx context.Context, run runFunc, m outbox.Message) error {
			panic(fmt.Sprint("bug after the effect: ", apply(ctx, run, m)))
		}},
	}
	eachDriver(t, allDrivers, func(t *testing.T, s *service) {
		s.exec(`create table parts (id int primary key, whole int references parts deferrable initially deferred)`)
		for name, c := range cases {
			r, err := s.process(s.consumer(c.options), message(name, 1), c.handler)
			if err != nil || r.Reason != outbox.Failed || c.cause != nil && !errors.Is(r.Err, c.cause) {
				t.Errorf("%s: %s %s for %v; %v", name, r.Outcome, r.Reason, r.Err, err)
			}
		}
		s.checkApplied(0)
		_, err := s.retry(s.consumer(outbox.ConsumerOptions{CrashGuard: true}), apply)
		must.OK(t, err)
		s.checkApplied(len(cases))
	})
}

// TestTimeoutEndsStatementWithoutContext runs a statement like an ORM that was not given the handler's context.
func TestTimeoutEndsStatementWithoutContext(t *testing.T) {
	t.Parallel()
	eachDriver(t, sqlDrivers, func(t *testing.T, s *service) {
		c := s.consumer(outbox.ConsumerOptions{HandlerTimeout: 50 * time.Millisecond})
		s.db.SetMaxOpenConns(1) // parking needs the aborted connection's place
		r, err := c.ProcessSQL(t.Context(), message("a", 1), func(_ context.Context, tx *sql.Tx, _ outbox.Message) error {
			_, err := tx.ExecContext(context.Background(), "select pg_sleep(60)")
			if err == nil {
				t.Error("the statement ran to its end")
			}
			return err
		})
		if err != nil || r.Reason != outbox.Failed || !errors.Is(r.Err, context.DeadlineExceeded) {
			t.Errorf("%s %s for %v; %v", r.Outcome, r.Reason, r.Err, err)
		}
	})
}

func TestParkedEventsOnDatabaseSQL(t *testing.T) {
	t.Parallel()
	eachDriver(t, sqlDrivers, func(t *testing.T, s *service) {
		ctx := t.Context()
		c := s.consumer(outbox.ConsumerOptions{FirstVersion: outbox.FirstOne, Floor: time.Hour})
		odd := message("a", 1)
		odd.Key = []byte{}
		odd.Value = []byte("\x00\xff\\x41")
		odd.TenantID = "it's"
		odd.OccurredAt = time.UnixMicro(1770000000123456).UTC()
		odd.Headers = []outbox.Header{{Key: "null"}, {Key: "bytes", Value: []byte{0}}}
		events := []outbox.Message{odd, message("a", 2), message("b", 0), message("b", 0), message("c", 5)}
		_, err := c.ProcessBatchSQL(ctx, events, refuse.onSQL)
		must.OK(t, err)
		for i, reason := range []outbox.Reason{outbox.Failed, outbox.Gap, outbox.Failed, outbox.Behind, outbox.Gap} {
			got, err := c.Parked(ctx, outbox.ParkedFilter{ID: events[i].ID, Reasons: []outbox.Reason{outbox.Crash, reason}})
			if err != nil || len(got) != 1 || !reflect.DeepEqual(got[0].Message, events[i]) {
				t.Errorf("parked as %s: %#v, %v; want %#v", reason, got, err, events[i])
			}
		}
		if stats, err := c.Stats(ctx); err != nil || stats.Parked[outbox.Gap] != 2 {
			t.Errorf("stats: %+v, %v", stats, err)
		}
		must.OK(t, c.Discard(ctx, events[2].ID, "obsolete"))
		must.OK(t, c.ContinueAt(ctx, events[4].ID))
		if report, err := c.ResumeSQL(ctx, apply.onSQL, outbox.ParkedFilter{}); err != nil || report.Applied != 4 {
			t.Errorf("resume: %+v, %v", report, err)
		}
		s.exec(`update processed_events set processed_at = now() - interval '1 day'`)
		for _, dry := range []bool{true, false} {
			if report, err := c.Sweep(ctx, outbox.SweepPolicy{Processed: 2 * time.Hour}, dry); err != nil || report.Processed != 5 {
				t.Errorf("sweep: %+v, %v", report, err)
			}
		}
		if _, err := c.Process(ctx, odd, apply.onPgx); err == nil {
			t.Error("a pgx handler was accepted")
		}
	})
}

func TestProcessTxSQL(t *testing.T) {
	t.Parallel()
	eachDriver(t, sqlDrivers, func(t *testing.T, s *service) {
		c := s.consumer(outbox.ConsumerOptions{})
		first := message("a", 1)
		third := message("a", 3)
		for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
			tx, err := s.db.BeginTx(t.Context(), nil)
			must.OK(t, err)
			var outcomes []outbox.Outcome
			for _, m := range []outbox.Message{first, first, message("a", 1), third, message("a", 2), third} {
				r, err := c.ProcessTxSQL(t.Context(), tx, m, apply.onSQL)
				must.OK(t, err)
				outcomes = append(outcomes, r.Outcome)
			}
			must.OK(t, end(tx))
			if got := fmt.Sprint(outcomes); got != "[applied duplicate stale parked applied applied]" {
				t.Error(got)
			}
		}
		s.checkApplied(3)

		tx, err := s.db.BeginTx(t.Context(), nil)
		must.OK(t, err)
		r, err := c.ProcessTxSQL(t.Context(), tx, message("a", 4), func(ctx context.Context, tx *sql.Tx, _ outbox.Message) error {
			_, _ = tx.ExecContext(ctx, "select 1/0")
			return nil
		})
		if err == nil {
			t.Errorf("a hidden error had the outcome %s", r.Outcome)
		}
		must.OK(t, tx.Rollback())
	})
}

func TestJoinAddsBookmarks(t *testing.T) {
	t.Parallel()
	eachDriver(t, allDrivers, func(t *testing.T, s *service) {
		s.consumer(outbox.ConsumerOptions{})
		s.exec(`alter table consumer_starts drop workers, drop next_offset; update walpost.outbox_schema set version = 8`)
		c := s.consumer(outbox.ConsumerOptions{})
		saved := outbox.Bookmark{Topic: "orders", Next: 7, SampleOffset: 9, SampleChecksum: -1 << 63}
		must.OK(t, c.SaveBookmark(t.Context(), saved))
		for _, want := range []outbox.Bookmark{saved, {Topic: "orders", Next: -1, SampleOffset: -1}} {
			if got, err := c.OpenPartition(t.Context(), "orders", 0, 10); err != nil || got != want {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
			s.exec(`select reset_consumer('billing')`)
		}
	})
}
