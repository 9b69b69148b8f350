package main

import (
	"context"
	"fmt"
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

// benchInsert writes to a table of each form in rotating order. Commits do not wait for the
// disk, because that cost depends on the machine, and concurrent writers share it.
func benchInsert(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	tables := []string{"unchecked", "constraints", "trigger"}
	for _, table := range tables {
		schema := outbox.SchemaOptions{Parts: outbox.Writing, Table: table, CheckByTrigger: table != "constraints"}
		if _, err := outbox.Migrate(ctx, r.sql, outbox.MigrateOptions{SchemaOptions: schema}); err != nil {
			return nil, nil, err
		}
	}
	if err := r.exec(ctx, `drop trigger walpost_checks on unchecked; set synchronous_commit = off`); err != nil {
		return nil, nil, err
	}
	sheet := newSheet("server CPU of an insert with its commit, and of a row in bulk (COPY); ratios are against the constraints", colServerCPU, colRatio, colBulkMicros, colBulkRatio)
	if err := sheet.alternate(r.opt.libraryRounds(), tables, func(table string) (values, error) { return sampleInserts(ctx, r.sql, table) }); err != nil {
		return nil, nil, err
	}
	sheet.relate("", "trigger", "constraints", colBulkMicros, colBulkRatio)
	ratio := sheet.relate("", "trigger", "constraints", colServerCPU, colRatio)
	return []*Sheet{sheet}, []Floor{{Name: "server CPU of an insert, trigger against constraints", Limit: 0.6, Value: ratio}}, nil
}

// sampleInserts measures prepared inserts of the required columns, each in its own transaction, and then one COPY.
func sampleInserts(ctx context.Context, conn *pgx.Conn, table string) (values, error) {
	writer, err := outbox.NewWriter(outbox.WriterOptions{Table: table})
	if err != nil {
		return nil, err
	}
	insert := `insert into ` + table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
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
		return nil, err
	}
	bulk, err := backendMicros(conn, func() error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := writer.Copy(ctx, tx, slices.Values(outgoing(copied)))
			return err
		})
	})
	return values{colServerCPU: single / insertsPerRound, colBulkMicros: bulk / copied}, err
}

// compareServerCPU alternates between two ways to commit perRound transactions, and bounds the cost of the second against the first.
func (r *rig) compareServerCPU(ctx context.Context, base, way string, floor Floor, work func(way string) error) ([]*Sheet, []Floor, error) {
	if err := r.exec(ctx, `set synchronous_commit = off`); err != nil {
		return nil, nil, err
	}
	sheet := newSheet("server CPU of a transaction, "+way+" against "+base, colServerCPU, colRatio)
	err := sheet.alternate(r.opt.libraryRounds(), []string{base, way}, func(way string) (values, error) {
		total, err := backendMicros(r.sql, func() error { return work(way) })
		return values{colServerCPU: total / perRound}, err
	})
	if err != nil {
		return nil, nil, err
	}
	floor.Name, floor.Value = sheet.Title, sheet.relate("", way, base, colServerCPU, colRatio)
	return []*Sheet{sheet}, []Floor{floor}, nil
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
