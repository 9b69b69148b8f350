package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

const (
	insertsPerRound = 500
	insertedPayload = `{"customer": "c-1001", "total": 129.5, "lines": [{"sku": "A-1", "n": 2}, {"sku": "B-7", "n": 1}]}`
)

// Inserts compares what the two forms of an outbox table's checks cost the server.
type Inserts struct {
	Forms []InsertCost `json:"forms"`
	// Single and Copy are the trigger's cost divided by that of the constraints in the same round.
	Single *Stat `json:"insert_trigger_vs_constraints"`
	Copy   *Stat `json:"copy_trigger_vs_constraints"`
}

// InsertCost is the backend's CPU time for one row, in microseconds.
type InsertCost struct {
	Checks string `json:"checks"`
	Single *Stat  `json:"us_per_insert"`
	Copy   *Stat  `json:"us_per_copied_row"`
}

// insertTable is an outbox with one form of the checks, and its samples in microseconds per row.
type insertTable struct {
	name         string
	single, bulk []float64
}

// compareInserts writes to a table of each form in rotating order. Commits do not wait for the
// disk, because that cost depends on the machine, and concurrent writers share it.
func compareInserts(ctx context.Context, conn *pgx.Conn, rounds int) (*Inserts, error) {
	constraints, trigger := &insertTable{name: "constraints"}, &insertTable{name: "trigger"}
	tables := []*insertTable{{name: "unchecked"}, constraints, trigger}
	for _, t := range tables {
		schema := outbox.SchemaOptions{Parts: outbox.Writing, Table: t.name, CheckByTrigger: t != constraints}
		if _, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{SchemaOptions: schema}); err != nil {
			return nil, err
		}
	}
	if _, err := conn.Exec(ctx, `drop trigger walpost_checks on unchecked; set synchronous_commit = off`); err != nil {
		return nil, err
	}
	var single, bulk []float64
	for round := range rounds {
		for i := range tables {
			t := tables[(i+round)%len(tables)]
			if err := t.sample(ctx, conn); err != nil {
				return nil, fmt.Errorf("%s: %w", t.name, err)
			}
		}
		single = append(single, trigger.single[round]/constraints.single[round])
		bulk = append(bulk, trigger.bulk[round]/constraints.bulk[round])
	}
	result := &Inserts{Single: stat(single), Copy: stat(bulk)}
	for _, t := range tables {
		result.Forms = append(result.Forms, InsertCost{t.name, stat(t.single), stat(t.bulk)})
	}
	return result, nil
}

// sample measures prepared inserts of the required columns, each in its own transaction, and then one COPY.
func (t *insertTable) sample(ctx context.Context, conn *pgx.Conn) error {
	writer, err := outbox.NewWriter(outbox.WriterOptions{Table: t.name})
	if err != nil {
		return err
	}
	insert := `insert into ` + t.name + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values ($1, $2, $3, $4, $5, now())`
	single, err := backendMicros(conn, func() error {
		for _, e := range outgoing(insertsPerRound) {
			if _, err := conn.Exec(ctx, insert, uuid.Must(uuid.NewV7()), e.AggregateType, e.AggregateID, e.Type, insertedPayload); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	bulk, err := backendMicros(conn, func() error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := writer.Copy(ctx, tx, slices.Values(outgoing(copied)))
			return err
		})
	})
	t.single, t.bulk = append(t.single, single/insertsPerRound), append(t.bulk, bulk/copied)
	return err
}

// backendMicros returns the CPU time that the connection's backend uses during the work.
func backendMicros(conn *pgx.Conn, work func() error) (float64, error) {
	pid := int(conn.PgConn().PID())
	before, err := runTimeOf(pid)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := runTimeOf(pid)
	return (after - before) / 1e3, err
}

// runTimeOf returns the CPU nanoseconds of a single-threaded process. The ticks of cpuOf are too coarse for one round.
func runTimeOf(pid int) (nanos float64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
	if err == nil {
		_, err = fmt.Sscan(string(data), &nanos)
	}
	return nanos, err
}

// floor returns the bound on the trigger's cost, without a value if n is nil.
func (n *Inserts) floor() Floor {
	f := Floor{Name: "server CPU of an insert, trigger against constraints", Limit: 0.6}
	if n != nil {
		f.Value = median(n.Single)
	}
	return f
}

func (n *Inserts) print(w io.Writer) error {
	t := &table{left: 1}
	t.add("application: server CPU", "insert", "min", "max", "row of COPY", "min", "max")
	add := func(title string, digits int, stats ...*Stat) {
		cells := []string{title}
		for _, s := range stats {
			cells = append(cells, number(s.Median, digits), number(s.Min, digits), number(s.Max, digits))
		}
		t.add(cells...)
	}
	for _, f := range n.Forms {
		add(f.Checks+", µs", 1, f.Single, f.Copy)
	}
	add("trigger against constraints", 2, n.Single, n.Copy)
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return t.print(w)
}
