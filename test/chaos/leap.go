package main

import (
	"context"
	"fmt"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// leap changes the history of the database: f restores the server, or puts
// another one in its place. The relay goes on running. It cannot reach the server
// until the caller opens the line again.
func (b *bench) leap(ctx context.Context, f func() error) error {
	b.writers.stop()
	if err := b.judge.truth.read(ctx, b.servers); err != nil {
		return err
	}
	b.servers.pgLine.Refuse()
	b.servers.pgLine.Cut()
	// The restored database does not know what was in quarantine since its snapshot.
	if err := b.servers.query(ctx, func(db *pgx.Conn) error { return b.judge.setAside(ctx, db) }); err != nil {
		return err
	}
	if err := f(); err != nil {
		return err
	}
	b.recorder.newEra()
	b.kinds.leap()
	now, _ := b.recorder.position()
	b.note("era %d begins", now.era)
	if err := b.servers.judgeAgain(ctx); err != nil {
		return err
	}
	if err := b.judge.leap(ctx, now.era); err != nil {
		return err
	}
	b.writers.goOn()
	return nil
}

// judgeAgain gives the judge a new slot, after what writers had prepared is taken
// back: it would be committed before the judge sees it.
func (s *servers) judgeAgain(ctx context.Context) error {
	return s.query(ctx, func(db *pgx.Conn) error {
		rows, err := db.Query(ctx, `select gid from pg_prepared_xacts`)
		if err != nil {
			return err
		}
		gids, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return err
		}
		for _, gid := range gids {
			if _, err := db.Exec(ctx, `rollback prepared '`+gid+`'`); err != nil {
				return err
			}
		}
		_, err = db.Exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1`, judgeSlot)
		if err != nil {
			return err
		}
		_, err = db.Exec(ctx, `select pg_create_logical_replication_slot($1, 'pgoutput')`, judgeSlot)
		return err
	})
}

// outboxTables are all that were an outbox once; faults rename them.
const outboxTables = `select string_agg(format('select event_id from %s', oid::regclass), ' union all ')
	from pg_class where relnamespace = 'public'::regnamespace and relkind = 'r' and (relname like 'outbox_events%' or relname = 'cleaned_rows')`

func (s *servers) outboxSize(ctx context.Context) (n int, err error) {
	err = s.once(ctx, func(db *pgx.Conn) error {
		var tables string
		if err := db.QueryRow(ctx, outboxTables).Scan(&tables); err != nil {
			return err
		}
		return db.QueryRow(ctx, `select count(*) from (`+tables+`) t`).Scan(&n)
	})
	return n, err
}

// outbox is the ids of all events that the database has.
func (s *servers) outbox(ctx context.Context) (map[uuid.UUID]struct{}, error) {
	ids := map[uuid.UUID]struct{}{}
	err := s.once(ctx, func(db *pgx.Conn) error {
		var tables string
		if err := db.QueryRow(ctx, outboxTables).Scan(&tables); err != nil {
			return err
		}
		rows, err := db.Query(ctx, tables)
		if err != nil {
			return err
		}
		var id uuid.UUID
		_, err = pgx.ForEachRow(rows, []any{&id}, func() error {
			ids[id] = struct{}{}
			return nil
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the outbox tables: %w", err)
	}
	return ids, nil
}
