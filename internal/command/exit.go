package command

import (
	"errors"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// WithExitCode gives an error that has no exit code the code of its cause. Run applies it to a command's result.
func WithExitCode(err error) error {
	if checkpoint.IsOutdated(err) {
		return outdatedError(err)
	}
	if err == nil || problem.Code(err) != 0 {
		return err
	}
	if pg.IsMissingOwnTable(err) {
		return &problem.Error{Code: cli.Usage, Err: err, Fix: problem.RemedyOr(err, problem.Do("%q creates the tables, and upgrades old ones", walpost.Init))}
	}
	return &problem.Error{Code: exitCodeOf(err), Err: err}
}

func exitCodeOf(err error) int {
	if e, ok := catalog.Definite(err); ok {
		switch state := catalog.SQLState(err); {
		case errors.Is(e.Kind, catalog.ErrInUse), state == pgerrcode.LockNotAvailable, state == pgerrcode.QueryCanceled:
			return cli.Failure // a later attempt may succeed
		case e.Kind == catalog.ErrTable, e.Kind == catalog.ErrServer, e.Kind == catalog.ErrDenied:
			return cli.Usage
		}
		return cli.Decision
	}
	switch state := pg.SQLState(err); {
	case pgerrcode.IsInvalidAuthorizationSpecification(state), state == pgerrcode.InvalidCatalogName, state == pgerrcode.InsufficientPrivilege:
		return cli.Usage // a wrong role, password, pg_hba.conf entry or database
	case errors.Is(err, checkpoint.ErrNoStore) && state != pgerrcode.ReadOnlySQLTransaction: // a standby may be promoted
		return cli.Usage
	}
	return cli.Failure
}

// KeepExitCode fixes the exit code that err has so far, which is Failure if it has none, so that Run derives no other.
func KeepExitCode(err error) error {
	if err == nil {
		return nil
	}
	return &problem.Error{Code: cli.ExitCode(err), Err: err}
}

// Coded returns the outermost problem.Error in err's chain that sets an exit code, or nil. Commands set exit codes;
// the packages below them use the same type only for hints.
func Coded(err error) *problem.Error {
	for {
		e, ok := errors.AsType[*problem.Error](err)
		if !ok || e.Code != 0 {
			return e
		}
		err = e.Err
	}
}

// StartExit gives the exit code to an error from starting a relay or building its translator. An unfit slot or
// publication needs an operator's decision. Other PostgreSQL errors and a taken listen address may pass, so a
// supervisor should restart. Everything else is a configuration error.
func StartExit(err error) error {
	code := cli.Usage
	e, typed := catalog.Definite(err)
	_, fromPostgres := errors.AsType[*pg.Error](err)
	switch {
	case typed && (e.Kind == catalog.ErrPublication || e.Kind == catalog.ErrUnfit):
		code = cli.Decision
	case typed, fromPostgres, errors.Is(err, admin.ErrListen), pg.SQLState(err) != "":
		code = cli.Failure
	}
	return &problem.Error{Code: code, Err: err}
}
