package main

import (
	"context"
	"fmt"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

var colPending = col("backend_mb", "backend MB", 0)

// benchRequireEvent alternates between two tables, each with a default outbox of its own. Commits do not wait for the disk.
func benchRequireEvent(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	if err := createGuardTables(ctx, r.sql, []string{"plain", "guarded"}); err != nil {
		return nil, nil, err
	}
	sheets, floors, err := r.compareServerCPU(ctx, "plain", "guarded", Floor{Limit: 1.5, Goal: 1.2}, func(table string) error {
		return updateWithEvents(ctx, r.sql, table)
	})
	if err != nil {
		return nil, nil, err
	}
	bytes, err := measurePendingRows(ctx, r.sql)
	pending := newSheet("memory until the commit", colPending)
	pending.add("", "a million updated rows", values{colPending: float64(bytes) / 1e6})
	return append(sheets, pending), floors, err
}

func createGuardTables(ctx context.Context, conn *pgx.Conn, tables []string) error {
	statements := []string{
		`create unlogged table million as select 'new' as status, 0 as total from generate_series(1, 1000000)`,
	}
	for _, table := range tables {
		schema := outbox.SchemaOptions{Parts: outbox.Writing, Table: table + "_events"}
		if _, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{SchemaOptions: schema}); err != nil {
			return err
		}
		statements = append(statements,
			`create table `+table+` (id int primary key, status text, total bigint)`,
			fmt.Sprintf(`insert into %s select i, 'new', 0 from generate_series(0, %d) i`, table, perRound))
	}
	for _, table := range []string{"guarded", "million"} {
		guard, err := outbox.RequireEventStatements(outbox.RequireEventOptions{
			Table: table, Columns: []string{"status", "total"}, Outboxes: []string{"guarded_events"},
		})
		if err != nil {
			return err
		}
		statements = append(statements, guard...)
	}
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// updateWithEvents commits one round of transactions, each with a prepared update and a prepared insert.
func updateWithEvents(ctx context.Context, conn *pgx.Conn, table string) error {
	insert := `insert into ` + table + `_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values ($1, $2, $3, $4, $5, now())`
	for i, e := range outgoing(perRound) {
		err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, `update `+table+` set total = total + 1 where id = $1`, i); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, insert, uuid.Must(uuid.NewV7()), e.AggregateType, e.AggregateID, e.Type, insertedPayload)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measurePendingRows returns the growth of the backend's memory while a million updated rows await the commit.
func measurePendingRows(ctx context.Context, conn *pgx.Conn) (int64, error) {
	const allocated = `select sum(total_bytes)::bigint from pg_backend_memory_contexts`
	var before, after int64
	if err := conn.QueryRow(ctx, allocated).Scan(&before); err != nil {
		return 0, err
	}
	if _, err := conn.Exec(ctx, `begin; update million set total = 1`); err != nil {
		return 0, err
	}
	if err := conn.QueryRow(ctx, allocated).Scan(&after); err != nil {
		return 0, err
	}
	_, err := conn.Exec(ctx, `rollback`)
	return after - before, err
}
