package status

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/job"
)

const (
	// borrowTimeout bounds the wait for a borrowed connection, which may be busy or lost.
	borrowTimeout = time.Second
	// loginInterval is how often an announcer with a borrowed connection tries to open its own.
	loginInterval = 10 * time.Second
)

// announcer shows a statement of stallQuery in pg_stat_activity. It uses a session of its own. If that login fails, it
// renames a session that the relay has open, where the codes stay but the owner's queries replace the texts.
type announcer struct {
	own  *job.Conn
	open []pg.Lender

	active   bool   // something is announced
	shown    string // the last statement of its own session
	shownAt  time.Time
	loginAt  time.Time // it does not try its own session before then
	borrowed bool      // a session of open may have the announcement's name
}

// show announces a statement. Only one about waiting events is worth another session's name.
func (a *announcer) show(ctx context.Context, sql string, eventsWait bool) error {
	a.active = true
	if time.Now().After(a.loginAt) {
		if err := a.showOnOwn(ctx, sql); err == nil || !eventsWait || len(a.open) == 0 {
			a.restoreNames(ctx)
			return err
		}
		a.loginAt = time.Now().Add(loginInterval)
	}
	a.borrowed = true
	for _, lend := range a.open {
		if execBorrowed(ctx, lend, sql) == nil {
			break
		}
	}
	return nil // each turn repeats the statement, without a pause after a failure
}

// showOnOwn runs a statement in the announcer's own session, unless that still shows it.
func (a *announcer) showOnOwn(ctx context.Context, sql string) error {
	conn, err := a.own.Open(ctx)
	if err == nil && (sql != a.shown || time.Since(a.shownAt) > pg.PingInterval) { // a ping would replace the texts
		_, err = conn.PgConn().Exec(ctx, sql).ReadAll()
		a.shown = sql
		a.shownAt = time.Now()
	}
	if err != nil {
		a.shown = ""
		a.own.Close(ctx)
	}
	return err
}

// withdraw ends the announcement.
func (a *announcer) withdraw(ctx context.Context) {
	a.active = false
	a.shown = ""
	a.own.Close(ctx)
	a.restoreNames(ctx)
}

// restoreNames gives the borrowed sessions their names back. If one is busy, the next call tries again.
func (a *announcer) restoreNames(ctx context.Context) {
	if !a.borrowed {
		return
	}
	a.borrowed = false
	for _, lend := range a.open {
		if err := execBorrowed(ctx, lend, "reset application_name"); err != nil && !errors.Is(err, net.ErrClosed) {
			a.borrowed = true
		}
	}
}

// execBorrowed runs a statement on a borrowed connection. A statement that has begun gets more time than the wait for
// the connection, because cancelling it closes a connection that cannot be replaced.
func execBorrowed(ctx context.Context, lend pg.Lender, sql string) error {
	ctx, cancel := context.WithTimeout(ctx, borrowTimeout)
	defer cancel()
	return lend(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*borrowTimeout)
		defer cancel()
		_, err := conn.PgConn().Exec(ctx, sql).ReadAll()
		return err
	})
}
