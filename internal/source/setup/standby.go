package setup

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// A DSN can ask for a standby, which then decodes. Everything but the slot is made on
// the primary, and comes to the standby with the WAL.

// primary connects to the primary, if the DSN names it beside the standby. Otherwise it gives the
// connection to the standby: then everything but the slot must be there already.
func primary(ctx context.Context, cfg *pgx.ConnConfig, standby *pgx.Conn, application string) *pgx.Conn {
	conn, err := pg.Connect(ctx, pg.Primary(cfg), application)
	if err != nil {
		return standby
	}
	return conn
}

const replayedSQL = `select pg_last_wal_replay_lsn() >= $1::pg_lsn`

// createOnStandby waits until the standby has what was made on the primary, and then
// lets the primary say which transactions are running: on a quiet one, the slot would
// wait for that.
func createOnStandby(ctx context.Context, primary, standby *pgx.Conn, create func() (pglogrepl.LSN, error)) (lsn pglogrepl.LSN, err error) {
	if primary == standby {
		return create()
	}
	var made string
	if err := primary.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&made); err != nil {
		return 0, failed("read the end of the primary's WAL", err)
	}
	asked := time.Now()
	for there := false; !there; {
		if err := standby.QueryRow(ctx, replayedSQL, made).Scan(&there); err != nil {
			return 0, failed("wait for the standby", err)
		}
		if !there && time.Since(asked) > pg.LongWait {
			asked = time.Now()
			pg.TellWait(ctx, slot.Lagging(ctx, standby))
		}
		if !there && !pause(ctx) {
			return 0, context.Cause(ctx)
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		lsn, err = create()
	}()
	slot.LogRunning(ctx, primary, done)
	return lsn, err
}

func pause(ctx context.Context) bool {
	select {
	case <-time.After(50 * time.Millisecond):
		return true
	case <-ctx.Done():
		return false
	}
}

// readOnly is the refusal of a standby to make anything but a slot.
func readOnly(err error, steps []step) error {
	if pg.SQLState(err) != pgerrcode.ReadOnlySQLTransaction {
		return err
	}
	var missing []string
	for _, s := range steps {
		if s.State != Unchanged {
			missing = append(missing, s.Name+" "+s.Object)
		}
	}
	return onlyPrimary("only the primary can create or change: "+strings.Join(missing, ", "), errors.Unwrap(err))
}

func onlyPrimary(why string, cause error) error {
	return &slot.Error{
		Kind: slot.ErrServer, SQLState: pgerrcode.ReadOnlySQLTransaction, Err: cause,
		Text:     "the server is a standby, and " + why,
		HintText: "name the primary in --dsn as well as the standby",
	}
}
