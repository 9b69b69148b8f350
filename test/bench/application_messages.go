package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

var (
	colBulkMicros = col("bulk_us_per_event", "µs/event in bulk", 1)
	colBulkRatio  = rangedCol("bulk_ratio", "ratio in bulk")
	colWALBytes   = col("wal_bytes_per_event", "WAL bytes/event", 0)
	colWALRatio   = rangedCol("wal_ratio", "ratio of WAL")
)

// compareMessages writes the same events as rows and as logical messages, in turn.
func compareMessages(ctx context.Context, conn *pgx.Conn, rounds int) (*Sheet, error) {
	const many = 1000
	sheet := newSheet("a row against a logical message, alone and among 1,000", colEventMicros, colRatio, colBulkMicros, colBulkRatio, colWALBytes, colWALRatio)
	err := sheet.alternate(rounds, []string{"row", "message"}, func(form string) (values, error) {
		writer, err := outbox.NewWriter(outbox.WriterOptions{Messages: form == "message"})
		if err != nil {
			return nil, err
		}
		single, _, singleErr := timeWrites(ctx, conn, writer, perRound, 1)
		bulk, wal, bulkErr := timeWrites(ctx, conn, writer, many, many)
		return values{colEventMicros: single, colBulkMicros: bulk, colWALBytes: wal}, cmp.Or(singleErr, bulkErr)
	})
	if err != nil {
		return nil, err
	}
	for of, into := range map[column]column{colEventMicros: colRatio, colBulkMicros: colBulkRatio, colWALBytes: colWALRatio} {
		sheet.relate("", "row", "message", of, into)
	}
	return sheet, nil
}

// timeWrites writes n events, and returns the microseconds and the bytes of WAL for each.
func timeWrites(ctx context.Context, conn *pgx.Conn, writer *outbox.Writer, n, perTx int) (micros, wal float64, err error) {
	const position = `select (pg_current_wal_insert_lsn() - '0/0')::float8`
	var before, after float64
	if err := conn.QueryRow(ctx, position).Scan(&before); err != nil {
		return 0, 0, err
	}
	events := outgoing(n)
	began := time.Now()
	for some := range slices.Chunk(events, perTx) {
		if err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return writer.Write(ctx, tx, some...) }); err != nil {
			return 0, 0, err
		}
	}
	micros = time.Since(began).Seconds() * 1e6 / float64(n)
	err = conn.QueryRow(ctx, position).Scan(&after)
	return micros, (after - before) / float64(n), err
}
