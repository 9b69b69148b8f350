package slot

import (
	"errors"
	"strconv"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
)

// describe says what a statement on an ordinary connection failed at. Only an
// *Error is a definite answer; a *pg.Error says that there is none now.
func describe(doing string, err error) error {
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		if pg.IsPluginRefused(err) {
			return withWay(&Error{Kind: ErrServer, Text: doing, SQLState: pe.Code, Err: err, HintText: pg.Describe(err).HintText})
		}
		if pe.Code == pgerrcode.InsufficientPrivilege {
			return withWay(&Error{Kind: ErrDenied, Text: doing, SQLState: pe.Code, Err: err, HintText: deniedHint})
		}
		return &pg.Error{Text: doing + ": " + err.Error(), HintText: pg.Describe(err).HintText, SQLState: pe.Code, Err: err}
	}
	d := pg.Describe(err)
	return &pg.Error{Text: doing + ": " + d.Text, HintText: d.HintText, Err: err}
}

const deniedHint = `grant walpost's role the privilege named in the error; "walpost init --grant-relay ROLE" grants the privileges that the relay needs`

// protocolError is for a message that no PostgreSQL sends.
func protocolError(text string) *Error {
	return withWay(&Error{Kind: ErrProtocol, Text: text, HintText: "check that no proxy alters the replication connection; if there is none, report a bug and include the PostgreSQL version"})
}

func quote(s string) string { return strconv.Quote(s) }
