package changes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
)

// writeEvents commits one event for each open tenant.
func (r *round) writeEvents(ctx context.Context, db *pgx.Conn) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	for _, t := range r.tenants {
		if t.closed {
			continue
		}
		e, err := r.insertEvent(ctx, db, t, fmt.Sprint(t.name, rand.IntN(3)))
		if err != nil {
			return fmt.Errorf("the application cannot write to %s: %w", t.schema, err)
		}
		r.noteCommit(e)
	}
	return nil
}

const insertSQL = `insert into %s.outbox (aggregateid, %s) values ($1, $2)
returning pg_current_xact_id()::text::int8, (pg_current_wal_insert_lsn() - '0/0')::int8`

func (r *round) insertEvent(ctx context.Context, db *pgx.Conn, t *tenant, key string) (event, error) {
	e := event{tenant: t.name, key: key, value: fmt.Sprintf("%s#%d", key, r.inserts.Add(1))}
	column := "payload"
	if t.defect == "column" {
		column = "body"
	}
	err := db.QueryRow(ctx, fmt.Sprintf(insertSQL, t.schema, column), e.key, e.value).Scan(&e.xid, &e.lsn)
	return e, err
}

func (r *round) noteCommit(e event) {
	r.historyMu.Lock()
	defer r.historyMu.Unlock()
	e.committed = time.Now()
	r.history.events = append(r.history.events, e)
}

// holdTransaction opens a transaction that lasts into the next steps. It is "read-only", or writes "elsewhere", in another
// database, or writes an event at its start or at its end. A "long" one outlasts the time that events may wait.
func (r *round) holdTransaction(ctx context.Context, s step) error {
	dsn := r.dsn(ownerRole)
	begin := `begin; select pg_current_xact_id()`
	duration := backfillPause + s.pause
	switch s.variant {
	case "read-only":
		begin = `begin isolation level repeatable read read only; select 1`
	case "elsewhere-long":
		duration += r.mayWait()
		fallthrough
	case "elsewhere":
		dsn = r.server.DSN("template1")
	}
	db, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	if _, err := db.Exec(ctx, begin); err != nil {
		_ = db.Close(ctx)
		return err
	}
	t := r.tenants[0]
	r.transactions.Go(func() {
		defer func() { _ = db.Close(ctx) }()
		if err := r.finishTransaction(ctx, db, t, s.variant, duration); err != nil {
			r.abort(fmt.Errorf("the open transaction: %w", err))
		}
	})
	return nil
}

func (r *round) finishTransaction(ctx context.Context, db *pgx.Conn, t *tenant, variant string, duration time.Duration) (err error) {
	end := time.Now().Add(duration)
	if variant == "late-event" {
		pause(ctx, duration)
	}
	var e event
	if variant == "early-event" || variant == "late-event" {
		if e, err = r.insertEvent(ctx, db, t, fmt.Sprint("held", db.PgConn().PID())); err != nil {
			return err
		}
	}
	pause(ctx, time.Until(end))
	if _, err = db.Exec(ctx, `commit`); err == nil && e.value != "" {
		r.noteCommit(e)
	}
	r.log.Printf("the transaction of PID %d has ended", db.PgConn().PID())
	return err
}
