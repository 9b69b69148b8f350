package requirecmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/slot/catalog"
)

// Options are the command's argument and flags. Run takes Outboxes from the configuration.
type Options struct {
	outbox.RequireEventOptions
	OnlyNamed   bool // --table is given, and chooses among a connector's outboxes
	Print       bool
	LockTimeout time.Duration
}

// Run installs or removes the guard of a table, or prints the SQL for that.
func Run(ctx context.Context, a *command.App, o Options) error {
	table, err := catalog.ParseTable(o.Table)
	if err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	o.Table = table.String()
	need := config.NeedPostgres
	if o.Print {
		need = 0
	}
	cfg, err := a.Load(need)
	if err != nil {
		return err
	}
	switch {
	case cfg.Messages():
		return cli.UsageError("require-event needs an outbox table, because no trigger fires for a logical message", "write the events to a table")
	case cfg.Postgres.HasPatterns(), cfg.Postgres.ByLists && !o.OnlyNamed:
		return cli.UsageError("require-event does not support table patterns, because a table that matches later would lack its trigger",
			"name the outbox table with --table")
	}
	// Only the catalog shows which tables of a connector's list are outboxes, and how they are spelled.
	if configured := a.NewOutbox(cfg, &pgx.ConnConfig{}); o.Print && !configured.HasPatterns {
		statements, err := o.generate(cfg, configured.Named)
		if err != nil {
			return err
		}
		return printSQL(a, statements)
	}
	return a.Run(ctx, cfg, command.Spec{Purpose: "require-event"}, func(s *command.Session) error { return o.runIn(ctx, s) })
}

func (o Options) runIn(ctx context.Context, s *command.Session) error {
	selected, err := s.Outbox.Select(ctx, s.Conn)
	if err != nil {
		return err
	}
	statements, err := o.generate(s.Config, selected.Candidates)
	if err != nil {
		return err
	}
	if o.Print {
		return printSQL(s.App, statements)
	}
	step, outcome := o.describe()
	return s.Operate(ctx, command.Operation{Plan: []string{step}}, func(ctx context.Context, _ string) (string, error) {
		return outcome, o.apply(ctx, s, statements)
	})
}

func (o Options) generate(cfg *config.Config, outboxes []catalog.Table) ([]string, error) {
	if o.OnlyNamed {
		named := rows.SlotTables(cfg.Postgres.Named())
		for _, t := range named {
			if !slices.Contains(outboxes, t) {
				return nil, cli.UsageError(t.String()+" is not an outbox of the connector", "give --table a table that the connector's lists select")
			}
		}
		outboxes = named
	}
	if len(outboxes) == 0 {
		return nil, cli.UsageError("the configuration selects no outbox table", "name the outbox table with --table")
	}
	o.Outboxes = append(o.Outboxes, catalog.TableNames(outboxes)...)
	statements, err := outbox.RequireEventStatements(o.RequireEventOptions)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	return statements, nil
}

func printSQL(a *command.App, statements []string) error {
	return a.PrintSQL(strings.Join(statements, ";\n\n") + ";\n")
}

func (o Options) describe() (step, outcome string) {
	if o.Remove {
		return "remove the guard of " + o.Table, "changes to " + o.Table + " need no event"
	}
	target := o.Table
	if len(o.Columns) > 0 {
		target += " (" + strings.Join(o.Columns, ", ") + ")"
	}
	effect := "fails at commit"
	if o.Warn {
		effect = "raises a warning"
	}
	return "guard " + target, "a transaction that changes " + target + " without an event " + effect
}

// apply commits each statement separately, so that it never waits for one table while it locks the other.
// The last statement drops unused triggers, and so undoes the first ones after a failure.
func (o Options) apply(ctx context.Context, s *command.Session, statements []string) error {
	last := len(statements) - 1
	var failed error
	for i, statement := range statements[:last] {
		if failed = o.execute(ctx, s.Conn, statement); failed == nil {
			continue
		}
		if i == 0 {
			return failed
		}
		break
	}
	err := o.execute(ctx, s.Conn, statements[last])
	if err != nil {
		s.Warn("an unused trigger may remain on the outbox", problem.Do("run the command again"))
	}
	return cmp.Or(failed, err)
}

func (o Options) execute(ctx context.Context, conn *pgx.Conn, statement string) error {
	err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		if err := pg.Set(ctx, conn, "lock_timeout", strconv.FormatInt(o.LockTimeout.Milliseconds(), 10)); err != nil {
			return err
		}
		if err := pg.Set(ctx, conn, "statement_timeout", "0"); err != nil { // it could be shorter than the wait
			return err
		}
		_, err := tx.Exec(ctx, statement)
		return err
	})
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		switch e.Code {
		case pgerrcode.UndefinedTable, pgerrcode.InvalidSchemaName:
			return cli.UsageError(e.Message, "names are case-sensitive, and the default schema is public; --table names the outbox")
		case pgerrcode.UndefinedColumn, pgerrcode.WrongObjectType:
			return cli.UsageError(e.Message, e.Hint)
		case pgerrcode.InsufficientPrivilege:
			return cli.UsageError(e.Message, "use a role that owns the table, the outbox and any function of an earlier guard, or give it the SQL of --print")
		}
	}
	return pg.Describe(err)
}
