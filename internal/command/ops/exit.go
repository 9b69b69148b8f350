package ops

import (
	"errors"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Exit gives an error of PostgreSQL, or of package slot, the exit code of its cause.
func Exit(err error) error {
	code := cli.Failure
	state := pg.SQLState(err)
	e, typed := errors.AsType[*slot.Error](err)
	if typed {
		state = e.SQLState
	}
	switch {
	case typed && (errors.Is(e.Kind, slot.ErrInUse) || state == pgerrcode.LockNotAvailable || state == pgerrcode.QueryCanceled):
	case typed && (e.Kind == slot.ErrTable || e.Kind == slot.ErrServer || e.Kind == slot.ErrDenied):
		code = cli.Usage
	case typed:
		code = cli.Decision
	case strings.HasPrefix(state, "28"), state == pgerrcode.InvalidCatalogName, state == pgerrcode.InsufficientPrivilege: // role, password, pg_hba, database
		code = cli.Usage
	}
	return &problem.Error{Code: code, Err: err}
}

// StoreExit is Exit for a read of walpost's own tables. It adds a hint where they are missing, outdated or not
// granted.
func StoreExit(err error, conn *pgx.Conn) error {
	hint := ""
	_, typed := errors.AsType[*slot.Error](err)
	switch state := pg.SQLState(err); {
	case typed: // it says what to do
	case state == pgerrcode.InsufficientPrivilege:
		role := pg.QuoteIdent(conn.Config().User)
		hint = "grant usage on schema walpost to " + role + "; grant select on all tables in schema walpost to " + role
	case pg.IsMissingTable(err) || state == pgerrcode.UndefinedColumn || errors.Is(err, checkpoint.ErrNoStore):
		hint = `"walpost init" makes the tables, and upgrades old ones`
	}
	if hint == "" {
		return Exit(err)
	}
	return &problem.Error{Code: cli.Usage, Err: err, HintText: hint}
}

// StartExit gives a fault of the start its exit code: what only a person can
// decide about the slot is a decision. What else PostgreSQL says may change, and so may the addresses of this machine:
// another start can do better. The rest is the configuration's fault.
func StartExit(err error) error {
	code := cli.Usage
	e, typed := errors.AsType[*slot.Error](err)
	_, refused := errors.AsType[*pg.Error](err)
	_, unheard := errors.AsType[*admin.ListenError](err)
	switch {
	case typed && (e.Kind == slot.ErrPublication || e.Kind == slot.ErrUnfit):
		code = cli.Decision
	case typed, refused, unheard, pg.SQLState(err) != "":
		code = cli.Failure
	}
	return &problem.Error{Code: code, Err: err}
}
