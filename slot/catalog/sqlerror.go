package catalog

import (
	"context"
	"errors"
	"strconv"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
)

// Describe says what a statement on an ordinary connection failed at. Only a
// *problem.Error is a definite answer; a *pg.Error says that there is none now.
func Describe(doing string, err error) error {
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		if pg.IsPluginRefused(err) {
			return AppendCause(&problem.Error{Kind: ErrServer, Text: doing, Err: err, Fix: pg.Describe(err).Remedy()})
		}
		if pe.Code == pgerrcode.InsufficientPrivilege {
			return AppendCause(&problem.Error{Kind: ErrDenied, Text: doing, Err: err, Fix: deniedHint})
		}
		return &pg.Error{Text: doing + ": " + err.Error(), Fix: pg.Describe(err).Remedy(), Err: err}
	}
	d := pg.Describe(err)
	return &pg.Error{Text: doing + ": " + d.Text, Fix: d.Remedy(), Err: err}
}

// QueryAll returns the rows of a query, with the columns in the order of T's fields. doing is that of Describe.
func QueryAll[T any](ctx context.Context, conn *pgx.Conn, doing, sql string, args ...any) ([]T, error) {
	rows, _ := conn.Query(ctx, sql, args...) // CollectRows returns the error
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[T])
	if err != nil {
		return nil, Describe(doing, err)
	}
	return list, nil
}

var deniedHint = problem.Do("grant walpost's role the privilege named in the error; %q grants the privileges that the relay needs", walpost.InitGrantRelay)

func quote(s string) string { return strconv.Quote(s) }

// DescribeOnSlot is Describe for a statement that needs the slot for itself.
func DescribeOnSlot(name, doing string, err error) error {
	if pg.SQLState(err) == pgerrcode.ObjectInUse {
		return AppendCause(&problem.Error{Kind: ErrInUse, Text: "slot " + strconv.Quote(name) + " is in use", Err: err,
			Fix: problem.Plain("stop the program that streams from it")})
	}
	return Describe(doing, err)
}
