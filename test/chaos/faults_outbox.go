package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// outboxFaults take the outbox table, its rows or the slot away from the relay.
func outboxFaults() []fault {
	return []fault{
		{"pg-publication-alter", "the outbox table leaves the publication and comes back between two looks of the relay", postgresDomain, operated | slotOnly, pgPublicationAlter},
		{"pg-publication-drop", "the publication is dropped and made anew between two looks of the relay", postgresDomain, operated | slotOnly, pgPublicationDrop},
		{"pg-publication-away", "one of these two happens while the relay is away", postgresDomain | relayDomain, operated | slotOnly, pgPublicationAway},
		{"pg-table", "the outbox table is renamed and replaced while the relay is away", postgresDomain | relayDomain, operated | slotOnly, pgTable},
		{"pg-slot-drop", "the slot is dropped under the relay", postgresDomain, operated | slotOnly, pgSlotDrop},
		{"pg-cleanup", "cleanup deletes all rows that may go", postgresDomain, slotOnly, pgCleanup},
		{"pg-cleanup-away", "cleanup runs while the relay is away, and then the slot is dropped", postgresDomain | relayDomain, operated | slotOnly, pgCleanupAway},
	}
}

// statements run in one transaction, which is tried again when a writer's locks
// are in the way.
func (s *servers) statements(ctx context.Context, list ...string) error {
	return s.query(ctx, func(db *pgx.Conn) error {
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
			for _, sql := range append([]string{`set local lock_timeout = '2s'`}, list...) {
				if _, err := tx.Exec(ctx, sql); err != nil {
					return fmt.Errorf("%s: %w", sql, err)
				}
			}
			return nil
		})
	})
}

func pgPublicationAlter(ctx context.Context, b *bench, r *rand.Rand) error {
	return toggle(ctx, b, r,
		`alter publication `+slotName+` drop table public.outbox_events`,
		`alter publication `+slotName+` add table public.outbox_events`)
}

func pgPublicationDrop(ctx context.Context, b *bench, r *rand.Rand) error {
	return toggle(ctx, b, r,
		`drop publication `+slotName,
		`create publication `+slotName+` for table public.outbox_events with (publish = 'insert', publish_via_partition_root = true)`)
}

func pgPublicationAway(ctx context.Context, b *bench, r *rand.Rand) error {
	b.first.stop(ctx, syscall.SIGTERM)
	change := []func(context.Context, *bench, *rand.Rand) error{pgPublicationAlter, pgPublicationDrop}[r.IntN(2)]
	if err := change(ctx, b, r); err != nil {
		return err
	}
	return b.first.start()
}

func toggle(ctx context.Context, b *bench, r *rand.Rand, off, on string) error {
	for range 1 + r.IntN(2) {
		pause(ctx, between(r, 0, time.Second))
		if err := b.servers.statements(ctx, off); err != nil {
			return err
		}
		pause(ctx, between(r, 20*time.Millisecond, 300*time.Millisecond))
		if err := b.servers.statements(ctx, on); err != nil {
			return err
		}
	}
	return nil
}

func pgTable(ctx context.Context, b *bench, r *rand.Rand) error {
	b.first.stop(ctx, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[r.IntN(2)])
	pause(ctx, between(r, 300*time.Millisecond, 2*time.Second))
	old := fmt.Sprintf("outbox_events_%d", time.Now().UnixNano())
	steps := []string{`alter table public.outbox_events rename to ` + old}
	if r.IntN(2) == 0 {
		// The application goes on writing to the old table, through a view.
		steps = append(steps, `create view public.outbox_events as select * from public.`+old)
		if err := b.servers.statements(ctx, steps...); err != nil {
			return err
		}
		pause(ctx, between(r, 100*time.Millisecond, time.Second))
		steps = []string{`drop view public.outbox_events`}
	}
	change := []string{"add", "set"}[r.IntN(2)] // the old table stays in the publication, or leaves it
	b.note("%s, publication: %s", steps, change)
	steps = append(steps,
		`create table public.outbox_events (like public.`+old+` including all)`,
		`alter publication `+slotName+` `+change+` table public.outbox_events`,
		`alter publication `+judgeSlot+` add table public.outbox_events`)
	if err := b.servers.statements(ctx, steps...); err != nil {
		return err
	}
	pause(ctx, between(r, 0, time.Second))
	return b.first.start()
}
