package main

import (
	"context"
	"fmt"
	"io"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// Guards is what "walpost require-event" costs the server.
type Guards struct {
	// Plain and Guarded are the backend's CPU time for a transaction of one update and one event.
	Plain   *Stat `json:"us_without_guard"`
	Guarded *Stat `json:"us_with_guard"`
	// Ratio is Guarded divided by Plain in the same round.
	Ratio *Stat `json:"guarded_vs_plain"`
	// Bytes is the growth of the backend's memory while a million updated rows await the commit.
	Bytes int64 `json:"bytes_per_million_rows"`
}

// compareGuards alternates between two tables, each with a default outbox of its own. Commits do not wait for the disk.
func compareGuards(ctx context.Context, conn *pgx.Conn, rounds int) (*Guards, error) {
	tables := []string{"plain", "guarded"}
	if err := createGuardTables(ctx, conn, tables); err != nil {
		return nil, err
	}
	var plain, guarded, ratios []float64
	for round := range rounds + 1 {
		micros := map[string]float64{}
		for i := range tables {
			table := tables[(i+round)%len(tables)]
			total, err := backendMicros(conn, func() error { return updateWithEvents(ctx, conn, table) })
			if err != nil {
				return nil, err
			}
			micros[table] = total / perRound
		}
		if round > 0 { // the first one warms up
			plain = append(plain, micros["plain"])
			guarded = append(guarded, micros["guarded"])
			ratios = append(ratios, micros["guarded"]/micros["plain"])
		}
	}
	bytes, err := measurePendingRows(ctx, conn)
	return &Guards{stat(plain), stat(guarded), stat(ratios), bytes}, err
}

func createGuardTables(ctx context.Context, conn *pgx.Conn, tables []string) error {
	statements := []string{
		`set synchronous_commit = off`,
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

// measurePendingRows returns Guards.Bytes.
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

// floor returns the bound on the guard's cost, without a value if g is nil.
func (g *Guards) floor() Floor {
	f := Floor{Name: "server CPU of a transaction with require-event against without", Limit: 1.2}
	if g != nil {
		f.Value = median(g.Ratio)
	}
	return f
}

func (g *Guards) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "application: server CPU with require-event: %s µs against %s µs, %s times (%s to %s); %s MB for a million changed rows\n",
		number(g.Guarded.Median, 0), number(g.Plain.Median, 0),
		number(g.Ratio.Median, 2), number(g.Ratio.Min, 2), number(g.Ratio.Max, 2), number(float64(g.Bytes)/1e6, 0))
	return err
}
