package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// pgSlotDrop drops the slot under the relay, which connects again at once.
func pgSlotDrop(ctx context.Context, b *bench, _ *rand.Rand) error {
	return b.servers.statements(ctx,
		`select pg_terminate_backend(active_pid, 2000) from pg_replication_slots where slot_name = '`+slotName+`'`,
		`select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '`+slotName+`'`)
}

// pgCleanup deletes all rows that may go. The judge's slot is one of those that cleanup waits for.
func pgCleanup(ctx context.Context, b *bench, _ *rand.Rand) error {
	if err := b.servers.statements(ctx, // the table may be a new one
		`create or replace trigger note after delete on public.outbox_events referencing old table as gone execute function note_cleaned()`); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		done <- b.servers.walpost(ctx, "cleanup", "--retention-published", "1h", "--retention-time-column", "occurred_at", "--wait", "5s")
	}()
	for {
		if err := b.judge.truth.read(ctx, b.servers); err != nil {
			return err
		}
		select {
		case err := <-done: // it may refuse, as under an open gap
			deleted, _ := b.servers.number(ctx, `select count(*) from cleaned_rows`)
			b.note("cleanup has deleted %d rows so far; its error: %v", deleted, err)
			b.count(fmt.Sprintf("cleanup: ended well: %v; rows are deleted: %v", err == nil, deleted > 0))
			return nil
		case <-time.After(300 * time.Millisecond):
		}
	}
}

// pgCleanupAway cleans up while rows wait, and then drops the slot: only the table has their events.
func pgCleanupAway(ctx context.Context, b *bench, r *rand.Rand) error {
	b.first.stop(ctx, syscall.SIGKILL)
	away, err := b.servers.number(ctx, `select (extract(epoch from now()) * 1000000)::bigint`)
	if err != nil {
		return err
	}
	pause(ctx, between(r, 300*time.Millisecond, 2*time.Second))
	if err := pgCleanup(ctx, b, r); err != nil {
		return err
	}
	early, err := b.servers.number(ctx, fmt.Sprintf(`select count(*) from cleaned_rows where extract(epoch from created_at) * 1000000 > %d`, away))
	if err != nil {
		return err
	}
	if early > 0 {
		b.complain("cleanup has deleted %d rows that were written while no relay ran", early)
	}
	if err := pgSlotDrop(ctx, b, r); err != nil {
		return err
	}
	return b.first.start()
}

// number gives the one answer of a query.
func (s *servers) number(ctx context.Context, sql string) (n int64, err error) {
	err = s.query(ctx, func(db *pgx.Conn) error { return db.QueryRow(ctx, sql).Scan(&n) })
	return n, err
}
