package ops

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/setup"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// These checks stop or warn a command whose configuration does not fit the relay or the database.

// warnOfUnknownSlot tells an operator whose shell lacks the name of the slot. The command would answer for a slot that
// never existed, as if all were well.
func (a *App) warnOfUnknownSlot(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	name := SharesOf(cfg)[0]
	if cfg.Source == config.SourcePoll && a.warnOfOtherShares(ctx, conn, name) {
		return
	}
	if unknown, ok := errors.AsType[*slot.Error](setup.CheckKnown(ctx, conn, name, a.NamedTables(cfg))); ok && unknown.Kind == slot.ErrNotFound {
		a.Warn(unknown.Text, unknown.HintText)
	}
}

func (a *App) ownSlot(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	tables, err := a.tables(ctx, conn, cfg)
	if err == nil {
		err = source.CheckOwner(ctx, conn, cfg, tables)
	}
	if err != nil {
		return Exit(err)
	}
	return nil
}

// refuseOtherTopics keeps a command that makes records itself from sending them to other topics than the last relay
// did: the shell of an operator may lack the relay's settings. Only "walpost run" changes the template.
func (a *App) refuseOtherTopics(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if a.Connector != nil { // its file names the topics, and there is no template
		return nil
	}
	last, err := checkpoint.LastTopic(ctx, conn, cfg.Postgres.Slot)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return Exit(pg.Describe(err))
	}
	if last == "" || last == cfg.Topic {
		return nil
	}
	return &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("nothing is sent: the last relay of %q had the topic template %s, and this command has %s", cfg.Postgres.Slot, last, cfg.Topic),
		HintText: "add --topic " + shell.Quote(last) + `, or give this command the relay's configuration. If the change is meant, start "walpost run" with the new template first: it notes the change`,
	}
}

// forgottenSource is source.ForgottenSource. A connector always has a slot.
func (a *App) forgottenSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if a.Connector != nil {
		return nil
	}
	return source.ForgottenSource(ctx, conn, cfg)
}

// NeedsTable refuses what cannot be where events are logical messages. why is one sentence.
func NeedsTable(cfg *config.Config, why, hint string) error {
	if !cfg.Messages() {
		return nil
	}
	return &problem.Error{Code: cli.Usage, Err: errors.New(why + ": with source message no table has the events"), HintText: hint}
}
