package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
)

// Executor is a connection or a transaction.
type Executor interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Beginner is a connection, or a transaction in which a nested one can begin.
type Beginner interface {
	Begin(context.Context) (pgx.Tx, error)
}

// args are a statement's parameters by name. A missing or surplus one is an error.
type args = pgx.StrictNamedArgs

// query is a named statement with its arguments. Its errors match ErrNoStore if walpost's tables cannot be used.
type query struct {
	name    string
	args    args
	lacking []feature
	texts   map[string]string

	reduced      string // the text to send instead, from pg.Inquire
	described    bool   // see Store.write
	unclassified bool   // see plainErrors
}

// bind returns the statement with a name in the folder sql.
func bind(name string, a args) query { return query{name: name, args: a} }

// without selects the variant that does without some features.
func (q query) without(features ...feature) query {
	q.lacking = append(slices.Clip(q.lacking), features...)
	return q
}

// fill sets the placeholder {{name}}. The caller quotes the text.
func (q query) fill(name, text string) query {
	if q.texts == nil {
		q.texts = make(map[string]string)
	}
	q.texts[name] = text
	return q
}

// plainErrors keeps the server's errors from becoming ErrNoStore, for callers that cannot work without the tables.
func (q query) plainErrors() query {
	q.unclassified = true
	return q
}

// hasBytes reports whether an argument is a bytea, or an array of them.
func (q query) hasBytes() bool {
	for _, value := range q.args {
		switch value.(type) {
		case []byte, [][]byte:
			return true
		}
	}
	return false
}

// list returns the text of each statement with q's name.
func (q query) list() []string {
	list := slices.Clone(statements()[q.name])
	if len(list) == 0 {
		panic("checkpoint: no statement is named " + q.name)
	}
	for i := range list {
		list[i] = render(list[i], q.lacking, q.texts)
	}
	return list
}

// sql returns the text to send.
func (q query) sql() string {
	if q.reduced != "" {
		return q.reduced
	}
	return strings.Join(q.list(), ";\n")
}

// run sends the query and passes its rows to read. If an insert fails because its id is taken, run advances the
// sequence and tries once more.
func (q query) run(ctx context.Context, db Executor, read func(pgx.Rows) error) error {
	send := func() error {
		options := []any{q.args}
		if q.described {
			options = []any{pgx.QueryExecModeCacheDescribe, q.args}
		}
		rows, err := db.Query(ctx, q.sql(), options...)
		if err != nil {
			return err
		}
		err = read(rows)
		if rows.Close(); err == nil {
			err = rows.Err()
		}
		return err
	}
	err := send()
	if taken, ok := errors.AsType[*pgconn.PgError](err); ok && taken.Code == pgerrcode.UniqueViolation && slices.Contains(numberedTables, taken.TableName) {
		if err = advanceSequence(ctx, db, taken); err == nil {
			err = send()
		}
	}
	if q.unclassified {
		return err
	}
	return classify(err)
}

// exec runs a statement and ignores its result.
func (q query) exec(ctx context.Context, db Executor) error {
	_, err := q.affected(ctx, db)
	return err
}

// affected runs a statement and returns the number of rows that it has changed.
func (q query) affected(ctx context.Context, db Executor) (n int64, err error) {
	err = q.run(ctx, db, func(rows pgx.Rows) error {
		rows.Close()
		n = rows.CommandTag().RowsAffected()
		return nil
	})
	return n, err
}

// execIfUsable is exec for a statement that is skipped if its table is missing, outdated or forbidden.
func (q query) execIfUsable(ctx context.Context, conn *pgx.Conn) error {
	return IgnoreNoStore(pg.Savepoint(ctx, conn, func() error { return q.exec(ctx, conn) }))
}

// inquire calls f as pg.Inquire does, for a statement that uses functions or views which the server may refuse.
func (q query) inquire(ctx context.Context, conn *pgx.Conn, f func(query) error) (complete bool, err error) {
	return pg.Inquire(ctx, conn, q.sql(), func(sql string) error {
		q.reduced = sql
		return f(q)
	})
}

// scanRow reads a row into a struct by column name, or its only column into any other type. Every column needs a
// field. Every field needs a column too, except in a struct that begins with an embedded one.
func scanRow[T any](row pgx.CollectableRow) (T, error) {
	switch t := reflect.TypeFor[T](); {
	case t.Kind() != reflect.Struct:
		return pgx.RowTo[T](row)
	case t.Field(0).Anonymous:
		return pgx.RowToStructByNameLax[T](row)
	}
	return pgx.RowToStructByName[T](row)
}

// visit returns a reader that calls f for each row.
func visit[T any](f func(*T) error) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		defer rows.Close()
		for rows.Next() {
			row, err := scanRow[T](rows)
			if err == nil {
				err = f(&row)
			}
			if err != nil {
				return err
			}
		}
		return rows.Err()
	}
}

// queue adds a query to a batch, which calls f for each of its rows.
func queue[T any](b *pg.Batch, q query, f func(*T) error) {
	b.AddRows(q.sql(), []any{q.args}, visit(f))
}

// allAs returns all rows, each converted by f.
func allAs[Row, T any](ctx context.Context, db Executor, q query, f func(*Row) (T, error)) ([]T, error) {
	list := []T{}
	err := q.run(ctx, db, visit(func(row *Row) error {
		value, err := f(row)
		list = append(list, value)
		return err
	}))
	if err != nil {
		return nil, err
	}
	return list, nil
}

// all returns all rows.
func all[T any](ctx context.Context, db Executor, q query) ([]T, error) {
	return allAs(ctx, db, q, func(row *T) (T, error) { return *row, nil })
}

// one returns the first row, or pgx.ErrNoRows.
func one[T any](ctx context.Context, db Executor, q query) (row T, err error) {
	err = q.run(ctx, db, func(rows pgx.Rows) error {
		row, err = pgx.CollectOneRow(rows, scanRow[T])
		return err
	})
	return row, err
}

// oneOrZero returns the first row, or the zero value.
func oneOrZero[T any](ctx context.Context, db Executor, q query) (T, error) {
	row, err := one[T](ctx, db, q)
	if errors.Is(err, pgx.ErrNoRows) {
		err = nil
	}
	return row, err
}

// inquireOne is one for a statement that needs query.inquire.
func inquireOne[T any](ctx context.Context, conn *pgx.Conn, q query) (row T, complete bool, err error) {
	complete, err = q.inquire(ctx, conn, func(q query) (err error) {
		row, err = one[T](ctx, conn, q)
		return err
	})
	return row, complete, err
}

// first returns the first element of a result, or nil.
func first[T any](list []T, err error) (*T, error) {
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return &list[0], nil
}

// classify makes an error match ErrNoStore if it shows that the tables are missing, outdated, forbidden or read-only.
func classify(err error) error {
	if err == nil || errors.Is(err, ErrNoStore) {
		return err
	}
	switch pg.SQLState(err) {
	case pgerrcode.UndefinedTable, pgerrcode.InvalidSchemaName, pgerrcode.InsufficientPrivilege, pgerrcode.UndefinedColumn, pgerrcode.ReadOnlySQLTransaction:
		return fmt.Errorf("%w: %w", ErrNoStore, pg.Describe(err))
	}
	return err
}

// IgnoreNoStore returns nil for an ErrNoStore, and otherwise err.
func IgnoreNoStore(err error) error {
	if errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}

// column returns one value for each element of a list, as an array parameter.
func column[E, T any](list []E, value func(*E) T) []T {
	values := make([]T, len(list))
	for i := range list {
		values[i] = value(&list[i])
	}
	return values
}

// notNull returns an array parameter that is empty rather than NULL.
func notNull[T any](list []T) []T { return append([]T{}, list...) }

// nullIfZero converts the zero time to NULL, and zeroIfNull converts it back.
func nullIfZero(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func zeroIfNull[T any](t *T) (zero T) {
	if t == nil {
		return zero
	}
	return *t
}
