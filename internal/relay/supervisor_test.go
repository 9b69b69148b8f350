package relay

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReconnectBackoff: after ten minutes without a primary, events resume at once. Other failures back off,
// and none floods the log.
func TestReconnectBackoff(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		err         error
		maxAttempts int
		resumesIn   time.Duration
	}{
		"server down":          {&pg.Error{Err: syscall.ECONNREFUSED, Kind: pg.ErrNoPrimary}, 1500, 500 * time.Millisecond},
		"not yet promoted":     {&pg.Error{Err: pg.ErrStandby, Kind: pg.ErrNoPrimary}, 1500, 500 * time.Millisecond},
		"broken after login":   {io.ErrUnexpectedEOF, 35, 30 * time.Second},
		"too many connections": {&pgconn.PgError{Code: pgerrcode.TooManyConnections}, 35, 30 * time.Second},
		"wrong password":       {&pgconn.PgError{Code: pgerrcode.InvalidPassword}, 20, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				core, logs := observer.New(zap.WarnLevel)
				b.kafka.auto, b.relay.opt.Log = true, zap.New(core)
				b.rebuild()
				_, end := b.commit(row{"1", "a", "one"})
				b.start()
				b.awaitConfirmed(end)

				b.refuse(test.err)
				b.cut()
				time.Sleep(10 * time.Minute)
				if n := b.sessions(); n > test.maxAttempts {
					t.Errorf("%d attempts, want at most %d", n, test.maxAttempts)
				}
				if n := logs.Len(); n < 10 || n > 35 {
					t.Errorf("%d log lines, want 10 to 35", n)
				}

				b.commit(row{"2", "a", "two"})
				b.refuse(nil)
				time.Sleep(test.resumesIn)
				synctest.Wait()
				if got := b.kafka.values(); len(got) != 2 {
					t.Errorf("Kafka has %q after %v", got, test.resumesIn)
				}
			})
		})
	}
}

// TestStopWithoutStreamDrains loses the stream before or after the signal, while an event is in flight.
func TestStopWithoutStreamDrains(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ signalFirst, acked bool }{{false, true}, {false, false}, {true, true}, {true, false}} {
		synctest.Test(t, func(t *testing.T) {
			b := setup(t)
			b.start()
			b.commit(row{"1", "a", "one"})
			b.awaitRecords(1)
			b.refuse(io.ErrUnexpectedEOF)
			timeout := b.relay.opt.DrainTimeout
			began := time.Now()
			if test.signalFirst {
				b.stop(nil)
				time.Sleep(timeout / 4)
			}
			b.cut()
			synctest.Wait()
			b.stop(nil)
			time.Sleep(timeout / 4)
			if state := b.relay.Snapshot().State; state != health.Draining {
				t.Errorf("%+v: the state is %s", test, state)
			}
			if test.acked {
				b.kafka.ack(0)
				must.OK(t, b.result())
			} else if err := b.result(); !errors.Is(err, ErrDrainIncomplete) || time.Since(began).Round(time.Second) != timeout {
				t.Errorf("%+v: got %v after %s", test, err, time.Since(began))
			}
		})
	}
}
