package relay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// lookup is a translator's extras that call a function at each inserted row.
type lookup func(context.Context) error

func (lookup) HasExtras() bool { return true }

func (l lookup) Extra(ctx context.Context, c *decoder.Change, _ int, _ *sink.Record) (bool, error) {
	if c.Kind != decoder.KindInsert {
		return false, nil
	}
	return false, l(ctx)
}

func serverError(code string) *pg.Error { return pg.Describe(&pgconn.PgError{Code: code}) }

// startAnswered starts a relay whose brokers have responded.
func (b *bench) startAnswered() {
	b.kafka.auto = true
	b.kafka.status.LastContact = time.Now()
	b.start()
}

func TestStall(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		attempt *pg.Error // the failure of the lookup
		monitor error     // why the monitor has no connection
		want    health.Code
	}{
		"no error":       {nil, nil, health.Stalled},
		"another error":  {serverError(pgerrcode.QueryCanceled), nil, health.Stalled},
		"a lock":         {serverError(pgerrcode.LockNotAvailable), nil, health.TableLocked},
		"a full server":  {nil, serverError(pgerrcode.TooManyConnections), health.TooManyConnections},
		"a new password": {serverError(pgerrcode.QueryCanceled), serverError(pgerrcode.InvalidPassword), health.NotPermitted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				release := make(chan struct{})
				b.relay.current().pump.extras = lookup(func(ctx context.Context) error {
					if test.attempt != nil {
						pg.TellWait(ctx, test.attempt)
					}
					<-release
					return nil
				})
				b.startAnswered()
				time.Sleep(time.Hour) // an idle time is no part of the wait
				_, end := b.commit(row{"1", "a", "one"})
				time.Sleep(health.Silence - time.Second)
				if s := b.relay.Snapshot(); !s.Ready {
					t.Errorf("too early: %s", s.Reason)
				}
				for _, wait := range []time.Duration{3 * time.Second, time.Hour} {
					time.Sleep(wait)
					b.monitor.seen.Store(&slot.Observation{At: time.Now(), Err: test.monitor})
					s := b.relay.Snapshot()
					if s.Ready || s.StandbyReady || s.State != health.Holding || s.Reason != test.want || s.Hint == nil {
						t.Errorf("after %s more: ready %t, %s, reason %q, hint %q", wait, s.Ready, s.State, s.Reason, s.Hint)
					}
					b.kafka.updateStatus(func(status *sink.Status) { status.Beat = time.Now() })
					if err := b.relay.Live(); err != nil {
						t.Errorf("after %s more: %v", wait, err)
					}
				}
				close(release)
				b.awaitConfirmed(end)
				if s := b.relay.Snapshot(); !s.Ready {
					t.Errorf("afterwards: %s", s.Reason)
				}
			})
		})
	}
}

// slowRows is a table whose server pauses before its first row, and hangs after it.
type slowRows struct {
	oneRow
	resume chan struct{}
}

func (s slowRows) Rows(ctx context.Context, def *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	<-s.resume
	if err := s.oneRow.Rows(ctx, def, each); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestTableStallsOnlyAfterItsFirstRow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		resume := make(chan struct{})
		b.useRows(func() backfill.Rows {
			return slowRows{oneRow{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}, t, b.relay}, resume}
		})
		b.startAnswered()
		_, end := b.commit(row{id: "1", aggregate: "a"})
		b.awaitConfirmed(end)
		l.mu.Lock()
		l.gaps = []checkpoint.Gap{{ID: 1, From: end, To: end + 1, Reason: checkpoint.PublicationChanged, Requested: true}}
		l.mu.Unlock()
		stall := func() *health.Finding {
			time.Sleep(2 * health.Silence)
			return b.relay.pumpWait(time.Now()).Stall(time.Now())
		}
		if found := stall(); found != nil {
			t.Errorf("before the first row: %v", found)
		}
		close(resume)
		if found := stall(); found == nil || found.Code != health.Stalled {
			t.Errorf("after the first row: %v", found)
		}
	})
}

func TestFailureAtAMessageRecurs(t *testing.T) {
	t.Parallel()
	p := setup(t).relay.current().pump
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, test := range map[string]struct {
		err  error
		want bool
	}{
		"a lock anywhere":           {serverError(pgerrcode.LockNotAvailable), true},
		"a login for a session":     {serverError(pgerrcode.TooManyConnections), false},
		"a login for a message":     {p.describeHeld(t.Context(), serverError(pgerrcode.TooManyConnections)), true},
		"a timeout for a message":   {p.describeHeld(t.Context(), pg.Describe(context.DeadlineExceeded)), true},
		"a stream lost during wait": {p.describeHeld(ended, errStreamLost), false},
	} {
		if got := recurs(classify(test.err).reason, test.err); got != test.want {
			t.Errorf("%s: recurs %t", name, got)
		}
	}
}
