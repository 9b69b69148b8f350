package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Commands has the checks, actions and hints of the operator commands that depend on the source.
type Commands interface {
	// CheckSupported returns a usage error if the source does not support a top-level command, such as "drain", or "slot drop".
	// givesUp says that the command is "recover --give-up".
	CheckSupported(command string, givesUp bool) error
	// CheckKnown returns a warning if the configuration names a source that this database has never had, or nil. A
	// command would report on it as if all were well.
	CheckKnown(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) *problem.Error
	// CheckBeforeCleanup refuses to delete rows from tables that the source was not created for.
	CheckBeforeCleanup(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) error

	// Desired returns d with the fields set that select the source in package setup.
	Desired(d setup.Desired) setup.Desired
	// WarningsAfterInit reports what init leaves as it is although a relay will refuse it.
	WarningsAfterInit(ctx context.Context, conn *pgx.Conn) []*problem.Error

	// NoGapAnswer is what recover prints if no gap is open. It is empty if the caller must check the slot and its
	// relay first.
	NoGapAnswer(ctx context.Context, conn *pgx.Conn) (string, error)
	// PendingHint names the command that publishes the pending events. If it calls connect, it closes that connection.
	PendingHint(ctx context.Context, connect func() (*pgx.Conn, error)) *problem.Remedy
}

func (slotSource) CheckSupported(string, bool) error { return nil }

func (c cursorSource) CheckSupported(command string, givesUp bool) error {
	var hint *problem.Remedy
	switch {
	case c.cfg.Postgres.MarkColumn != "" && slices.Contains([]string{"verify", "replay", "cleanup"}, command):
		return cli.UsageError("walpost "+command+" cannot determine when a marked row was written, because setting the mark updates the row",
			`see "A table that may not be altered" in docs/polling.md`)
	case c.cfg.Postgres.MarkColumn == "" && (command == "drain" || command == "slot drop" && c.cfg.Origin("source") == "flag --source"):
		return nil
	case c.cfg.Postgres.MarkColumn == "" && command == "slot drop":
		hint = problem.Do("add --source slot to drop a slot, or --source poll to drop the cursor")
	case command == "slot", command == "slot drop", command == "guard":
		hint = problem.Do("%q shows the cursor, which retains no WAL", walpost.Status)
	case command == "drain":
		hint = problem.Do("%q publishes the pending events; stop it with SIGTERM when %q shows that none are left", walpost.Run, walpost.Status)
	case command == "peek":
		hint = problem.Do("%q prints pending events without consuming them", walpost.RunStdout)
	case command == "recover" && !givesUp:
		hint = problem.Do("%q shows why a relay is not polling, and how to publish the events of each gap", walpost.Status).
			Or("To close a gap afterwards with --give-up, see docs/polling.md")
	default:
		return nil
	}
	return cli.UsageError("walpost "+command+" needs a replication slot, and source poll has none", hint)
}

func (s slotSource) CheckKnown(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) *problem.Error {
	return checkKnown(ctx, conn, s.name(), tables)
}

// CheckKnown first looks for a cursor of the same name with another number of shares.
func (c cursorSource) CheckKnown(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) *problem.Error {
	first := c.shares()[0]
	name, _, configured := checkpoint.ShareOf(first)
	all, _ := checkpoint.Cursors(ctx, conn) // the command itself reports a server that does not answer
	for _, other := range all {
		if otherName, _, created := checkpoint.ShareOf(other); otherName == name && created != configured && !slices.Contains(all, first) {
			return &problem.Error{
				Kind: slot.ErrNotFound, Text: fmt.Sprintf("cursor %q was created with --shares %d, not %d", name, created, configured),
				Fix: problem.Plain(fmt.Sprintf("pass --shares %d", created)),
			}
		}
	}
	return checkKnown(ctx, conn, first, tables)
}

func checkKnown(ctx context.Context, conn *pgx.Conn, name string, tables []catalog.Table) *problem.Error {
	if unknown, ok := catalog.Definite(setup.CheckKnown(ctx, conn, name, tables)); ok && unknown.Kind == slot.ErrNotFound {
		return unknown
	}
	return nil
}

func (s slotSource) CheckBeforeCleanup(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) error {
	return CheckOwner(ctx, conn, s.cfg, tables)
}

// CheckBeforeCleanup has nothing to check: a cursor names its table, and the cleanup finds the cursors by that name.
func (cursorSource) CheckBeforeCleanup(context.Context, *pgx.Conn, []catalog.Table) error { return nil }

func (s slotSource) Desired(d setup.Desired) setup.Desired {
	if s.cfg.Messages() {
		d.Source = setup.Messages
	}
	return d
}

func (c cursorSource) Desired(d setup.Desired) setup.Desired {
	d.Source = setup.Window
	d.MarkColumn = c.cfg.Postgres.MarkColumn
	d.Shares = c.cfg.Postgres.Shares
	if d.MarkColumn != "" {
		d.Source = setup.Marks
	}
	return d
}

func (slotSource) WarningsAfterInit(context.Context, *pgx.Conn) []*problem.Error { return nil }

// WarningsAfterInit reports the cursors that were created in another database.
func (c cursorSource) WarningsAfterInit(ctx context.Context, conn *pgx.Conn) (warnings []*problem.Error) {
	for _, share := range c.shares() {
		err := CheckCursor(ctx, conn, c.cfg.ForShare(share))
		if refused, ok := catalog.Definite(err); ok && errors.Is(err, slot.ErrForeign) {
			warnings = append(warnings, &problem.Error{Text: "a relay will not start: " + refused.Error(), Fix: refused.Remedy()})
		}
	}
	return warnings
}

func (slotSource) NoGapAnswer(context.Context, *pgx.Conn) (string, error) { return "", nil }

func (c cursorSource) NoGapAnswer(ctx context.Context, conn *pgx.Conn) (string, error) {
	if err := CheckCursor(ctx, conn, c.cfg); relay.NeedsDecision(err) {
		return "", &problem.Error{Code: cli.Decision, Err: fmt.Errorf("no gap is open, and --give-up does not fix this: %w", err)}
	}
	return fmt.Sprintf("no gap is open, so nothing is given up; %q shows whether events are waiting", walpost.Status), nil
}

// PendingHint names drain if the slot cannot be inspected, because drain checks the slot itself.
func (s slotSource) PendingHint(ctx context.Context, connect func() (*pgx.Conn, error)) *problem.Remedy {
	conn, err := connect()
	if err != nil {
		return drainHint(nil)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	info, err := s.Inspect(ctx, conn)
	if err != nil {
		return drainHint(nil)
	}
	broken := slot.CheckSlot(info, conn.Config().Database)
	if p, err := catalog.FindPublication(ctx, conn, s.cfg.Postgres.Publication); broken == nil && err == nil && p == nil {
		return problem.Do("run %q to recreate the publication, which does not exist", walpost.Init)
	}
	return drainHint(broken)
}

// drainHint names drain, unless broken says why no relay can stream from the slot.
func drainHint(broken error) *problem.Remedy {
	switch {
	case errors.Is(broken, slot.ErrLost), errors.Is(broken, slot.ErrNotFound):
		return problem.Run(walpost.Recover)
	case broken != nil:
		return problem.Do("%s, which shows why no relay can use the slot", walpost.Status)
	}
	return problem.Run(walpost.Drain)
}

func (c cursorSource) PendingHint(context.Context, func() (*pgx.Conn, error)) *problem.Remedy {
	if c.cfg.Postgres.MarkColumn == "" {
		return drainHint(nil)
	}
	return problem.Do("%s, if no relay is running, to publish the pending events", walpost.Run)
}
