package pg

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Batch is a list of queries that take one round trip together. They run in order and in one transaction, each
// with its own snapshot, and the first error skips the rest. Do not add a write: it would keep its row locks
// while a frozen client does not read the later results.
type Batch struct {
	sql  []string
	args [][]any
	read []func(pgx.Rows) error
}

// Add appends a query. Each row is scanned into dest, and then each is called unless it is nil.
func (b *Batch) Add(sql string, args, dest []any, each func() error) {
	if each == nil {
		each = func() error { return nil }
	}
	b.AddRows(sql, args, func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, dest, each)
		return err
	})
}

// AddStatement appends a statement whose result is ignored.
func (b *Batch) AddStatement(sql string) { b.AddRows(sql, nil, func(pgx.Rows) error { return nil }) }

// AddRows appends a query whose rows are passed to read.
func (b *Batch) AddRows(sql string, args []any, read func(pgx.Rows) error) {
	b.sql, b.args, b.read = append(b.sql, sql), append(b.args, args), append(b.read, read)
}

// Collect appends a query whose rows replace list. The fields of T are in the order of the columns.
func Collect[T any](b *Batch, list *[]T, sql string, args ...any) {
	b.AddRows(sql, args, func(rows pgx.Rows) (err error) {
		*list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[T])
		return err
	})
}

// Run sends the queries and reads their results.
func (b *Batch) Run(ctx context.Context, conn *pgx.Conn) error { return b.run(ctx, conn, b.sql) }

// Inquire is Run for queries that need the function Inquire. After a refusal, all of them are read again.
func (b *Batch) Inquire(ctx context.Context, conn *pgx.Conn) error {
	const separator = "\x00" // no statement can contain it
	_, err := Inquire(ctx, conn, strings.Join(b.sql, separator), func(all string) error {
		return b.run(ctx, conn, strings.Split(all, separator))
	})
	return err
}

func (b *Batch) run(ctx context.Context, conn *pgx.Conn, statements []string) error {
	var batch pgx.Batch
	if end := pinSyntax(ctx, conn.PgConn(), "select"); end != nil {
		defer end()
	}
	for i, sql := range statements {
		batch.Queue(sql, b.args[i]...).Query(b.read[i])
	}
	err := conn.SendBatch(ctx, &batch).Close()
	nameLockHolder(ctx, conn, err) // pgx does not call a query tracer for a batch
	return err
}
