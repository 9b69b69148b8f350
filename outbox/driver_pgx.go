package outbox

import (
	"cmp"
	"context"
	"reflect"
	"strings"

	"github.com/jackc/pgx/v5"
)

// pgxDatabase is the driver for pgx.
type pgxDatabase struct{ Beginner }

func (d pgxDatabase) begin(ctx context.Context) (transaction, error) {
	tx, err := d.Begin(ctx)
	if err != nil {
		return nil, err
	}
	return pgxTransaction{tx: tx}, nil
}

type pgxTransaction struct {
	tx   pgx.Tx
	lent *handlerTx // nil unless the transaction is lent
	// pipelined is set if the guard was declared together with BEGIN, and is closed together with COMMIT.
	pipelined bool
}

// handlerTx is the transaction that a handler gets. It notes an attempt to end it, and refuses to commit.
type handlerTx struct {
	pgx.Tx
	ended bool
}

// Commit fails, because the event would count as applied without the rest of the handler's work.
func (t *handlerTx) Commit(context.Context) error {
	t.ended = true
	return errEndedTx
}

// Rollback rolls back, and so fails the event.
func (t *handlerTx) Rollback(ctx context.Context) error {
	t.ended = true
	return t.Tx.Rollback(ctx)
}

func (t pgxTransaction) exec(ctx context.Context, query string, args ...any) error {
	_, err := t.tx.Exec(ctx, query, args...)
	return err
}

func (t pgxTransaction) queryRow(ctx context.Context, query string, args ...any) scanner {
	return t.tx.QueryRow(ctx, query, args...)
}

func (t pgxTransaction) queryRows(ctx context.Context, query string, args []any, scan func(scanner) error) error {
	rows, err := t.tx.Query(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (t pgxTransaction) queryBatch(ctx context.Context, queries []rowQuery) error {
	return scanBatch(sendBatch(ctx, t.tx, &pgx.Batch{}, queries), queries)
}

func (t pgxTransaction) savepoint(ctx context.Context) (transaction, error) {
	return pgxDatabase{t.tx}.begin(ctx)
}

func (t pgxTransaction) commit(ctx context.Context) (err error) {
	if t.status() == 'E' { // closing the guard would fail, and pgx would then close the connection
		return pgx.ErrTxCommitRollback
	}
	if t.lent != nil && !t.pipelined {
		err = t.exec(ctx, closeGuardSQL)
	}
	if err == nil {
		err = t.tx.Commit(ctx)
	}
	if sqlState(err) == invalidCursorName {
		return errEndedTx
	}
	return err
}

// status returns the server's letter for the state of the transaction, or 0 if a wrapper hides the connection.
func (t pgxTransaction) status() byte {
	if conn := t.tx.Conn(); conn != nil {
		return conn.PgConn().TxStatus()
	}
	return 0
}

func (t pgxTransaction) rollback(ctx context.Context) { rollback(ctx, t.tx) }

func (t pgxTransaction) lend(ctx context.Context) (transaction, error) {
	t.lent = &handlerTx{Tx: t.tx}
	if t.pipelined {
		return t, nil
	}
	return t, t.exec(ctx, declareGuardSQL)
}

// forHandler returns the transaction that a handler gets. That of ProcessTx is the caller's own.
func (t pgxTransaction) forHandler() pgx.Tx {
	if t.lent == nil {
		return t.tx
	}
	return t.lent
}

func (t pgxTransaction) wasEnded(bool) bool {
	return t.lent.ended || t.status() == 'I' // ended by a statement
}

func (t pgxTransaction) abort() {
	if conn := t.tx.Conn(); conn != nil {
		_ = conn.PgConn().Conn().Close() // only the socket is safe for concurrent use
	}
}

type batchSender interface {
	SendBatch(context.Context, *pgx.Batch) pgx.BatchResults
}

// sendBatch appends the queries to the batch and sends it.
func sendBatch(ctx context.Context, to batchSender, batch *pgx.Batch, queries []rowQuery) pgx.BatchResults {
	for _, q := range queries {
		batch.Queue(q.sql, q.args...)
	}
	return to.SendBatch(ctx, batch)
}

// scanBatch reads the queries' rows and closes the results.
func scanBatch(results pgx.BatchResults, queries []rowQuery) error {
	for _, q := range queries {
		if err := results.QueryRow().Scan(q.dest...); err != nil {
			_ = results.Close() // returns the same error, or none
			return err
		}
	}
	return results.Close()
}

// pipeline sends BEGIN in the same round trip as a transaction's first queries.
type pipeline struct {
	db      batchSender
	options pgx.TxOptions
}

// newPipeline returns nil unless db is a pool or connection of pgx itself. The Begin of any other
// type must be called, because it may do more, such as choosing a schema.
func newPipeline(db Beginner) *pipeline {
	var inner any = db
	var options pgx.TxOptions
	if with, ok := db.(*beginWith); ok {
		inner = with.db
		options = with.options
	}
	sender, sends := inner.(batchSender)
	_, nested := inner.(pgx.Tx)
	// A BeginQuery may be several statements, which a batch cannot hold as one.
	if !sends || nested || options.BeginQuery != "" || !isPgxType(inner) {
		return nil
	}
	return &pipeline{db: sender, options: options}
}

// isPgxType reports whether v points to a type that pgx declares.
func isPgxType(v any) bool {
	t := reflect.TypeOf(v)
	return t != nil && t.Kind() == reflect.Pointer && strings.HasPrefix(t.Elem().PkgPath()+"/", "github.com/jackc/pgx/v5/")
}

// begin begins a transaction, declares its guard, and runs the queries in it.
func (p *pipeline) begin(ctx context.Context, queries []rowQuery) (transaction, error) {
	var batch pgx.Batch
	options := p.options
	options.CommitQuery = closeGuardSQL + "; " + cmp.Or(options.CommitQuery, "commit")
	batch.BeginTx(options)
	batch.Queue(declareGuardSQL)
	results := sendBatch(ctx, p.db, &batch, queries)
	tx := results.Tx()
	_, err := results.Exec() // BEGIN
	if err == nil {
		_, err = results.Exec() // the guard
	}
	if err == nil {
		err = scanBatch(results, queries)
	} else {
		_ = results.Close() // returns the same error
	}
	if err == nil {
		return pgxTransaction{tx: tx, pipelined: true}, nil
	}
	if tx != nil {
		rollback(ctx, tx)
	}
	return nil, err
}

// queryBatch runs the queries outside a transaction.
func (p *pipeline) queryBatch(ctx context.Context, queries []rowQuery) error {
	return scanBatch(sendBatch(ctx, p.db, &pgx.Batch{}, queries), queries)
}
