package command

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// walpost's own tables are optional: "walpost init --checkpoint=false" omits them, and a role may lack the privileges.
// Package checkpoint reports both as ErrNoStore. A command either goes on without the tables or requires them.

// OptionalStore takes the error of a query on tables that the command can do without. It returns nil if they are
// missing, and describes any other failure.
func OptionalStore(err error) error {
	if checkpoint.IsOutdated(err) { // they may have gaps and quarantined events
		return outdatedError(err)
	}
	if err == nil || errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	return pg.Describe(err)
}

// outdatedError words an error for which checkpoint.IsOutdated holds. It keeps an exit code that the command has set.
func outdatedError(err error) error {
	return &problem.Error{
		Code: cmp.Or(problem.Code(err), cli.Usage), Err: err,
		Text: "walpost's tables are outdated: " + pg.Describe(err).Text, Fix: checkpoint.OutdatedHint,
	}
}

// DescribeUnlessNoStore takes the error of a query on tables that the command requires. It leaves ErrNoStore to
// RequireStore, and describes any other failure.
func DescribeUnlessNoStore(err error) error {
	if err == nil || errors.Is(err, checkpoint.ErrNoStore) {
		return err
	}
	return pg.Describe(err)
}

// RequireStore returns a usage error with the hint if err is checkpoint.ErrNoStore, and otherwise err.
func RequireStore(err error, hint *problem.Remedy) error {
	if errors.Is(err, checkpoint.ErrNoStore) {
		return &problem.Error{Code: cli.Usage, Err: err, Fix: hint}
	}
	return err
}

// RequireReadableStore is RequireStore for a command that only reads. The hint depends on whether the tables are
// missing, outdated or not granted.
func (s *Session) RequireReadableStore(err error) error {
	if _, hasHint := catalog.Definite(err); hasHint {
		return err
	}
	switch state := pg.SQLState(err); {
	case state == pgerrcode.InsufficientPrivilege:
		role := pg.QuoteIdent(s.Conn.Config().User)
		return &problem.Error{Code: cli.Usage, Err: err, Fix: problem.Plain("grant usage on schema walpost to " + role + "; grant select on all tables in schema walpost to " + role)}
	case pg.IsMissingTable(err) || state == pgerrcode.UndefinedColumn || errors.Is(err, checkpoint.ErrNoStore):
		return &problem.Error{Code: cli.Usage, Err: err, Fix: problem.Do("%q creates the tables, and upgrades old ones", walpost.Init)}
	}
	return err
}

// Checkpoint returns what the last relay stored, or nil if there is no checkpoint or no table.
func (s *Session) Checkpoint(ctx context.Context) (*checkpoint.Checkpoint, error) {
	last, err := checkpoint.Read(ctx, s.Conn, s.Config.Postgres.Slot)
	return last, OptionalStore(err)
}

// Quarantine returns the summary of the quarantine, which is empty if there is no table.
func (s *Session) Quarantine(ctx context.Context) (*checkpoint.QuarantineSummary, error) {
	summary, err := checkpoint.ReadQuarantine(ctx, s.Conn, s.Config.Postgres.Slot)
	if err != nil {
		return &checkpoint.QuarantineSummary{}, OptionalStore(err)
	}
	return summary, nil
}
