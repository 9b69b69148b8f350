package main

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
)

// What is different where the table has marks, and where instances divide it into shares.

// markedTable is made before "walpost init". Only the bench reads written_by: xmin would name a
// subtransaction, and changes with the mark.
const markedTable = `
create table public.outbox_events (seq bigserial unique, event_id uuid primary key, aggregate_type text not null, aggregate_id text not null,
  event_type text not null, payload jsonb not null, occurred_at timestamptz not null, created_at timestamptz not null default now(),
  published_at timestamptz, written_by xid8 not null default pg_current_xact_id());
create index on public.outbox_events (seq) where published_at is null`

// allMarkedSQL says whether each row that is visible in a snapshot has its mark.
const allMarkedSQL = `
select format('%s rows without a mark, from %s on', count(*), min(seq)), count(*) = 0 from public.outbox_events
  where published_at is null and pg_visible_in_snapshot(written_by, $1::text::pg_snapshot)`

// markedSQL also writes a row, so that its commit makes the snapshot durable. Else the server could
// give the ids of that snapshot to other transactions after a crash.
const markedSQL = `
with flush as (insert into foreign_traffic (pad) values ('flush'))
select pg_current_snapshot()::text, array(select distinct written_by::text::int8 from public.outbox_events where published_at is null)`

// marked is a snapshot of the transactions whose rows all have their marks.
func (s *servers) marked(ctx context.Context) (*snapshot, error) {
	var text string
	var waiting []uint64
	if err := s.once(ctx, func(db *pgx.Conn) error { return db.QueryRow(ctx, markedSQL).Scan(&text, &waiting) }); err != nil {
		return nil, err
	}
	now, err := parseSnapshot(text)
	if err != nil {
		return nil, err
	}
	now.running = append(now.running, waiting...)
	return now, nil
}

// standing are the instances that run all the time.
func (b *bench) standing() []*instance { return append([]*instance{b.first}, b.peers...) }

// instances are all, also those that come only for some faults.
func (b *bench) instances() []*instance {
	return slices.DeleteFunc(append(b.standing(), b.second, b.third), func(i *instance) bool { return i == nil })
}

// startStanding starts those of them that do not run.
func (b *bench) startStanding() error {
	for _, i := range b.standing() {
		if err := i.start(); err != nil {
			return err
		}
	}
	return nil
}
