package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// These checks stop or warn a command whose configuration does not fit the relay or the database.

// WarnOfUnknownSlot tells an operator whose shell lacks the name of the slot. The command would answer for a slot that
// never existed, as if all were well.
func (s *Session) WarnOfUnknownSlot(ctx context.Context) {
	selected, _ := s.Outbox.Select(ctx, s.Conn) // the tables only narrow the advice
	if unknown := s.Source.CheckKnown(ctx, s.Conn, selected.Tables); unknown != nil {
		s.Warn(unknown.Text, unknown.Remedy())
	}
}

// RefuseForeignSlot is an error if the slot belongs to another outbox, whose events this command would not see.
func (s *Session) RefuseForeignSlot(ctx context.Context) error {
	selected, err := s.Outbox.Select(ctx, s.Conn)
	if err != nil {
		return err
	}
	return source.CheckOwner(ctx, s.Conn, s.Config, selected.Tables)
}

// RefuseOtherTopics keeps a command that makes records itself from sending them to other topics than the last relay
// did: the shell of an operator may lack the relay's settings. Only "walpost run" changes the template.
func (s *Session) RefuseOtherTopics(ctx context.Context) error {
	if s.Outbox.Template == "" {
		return nil
	}
	last, err := checkpoint.LastTopic(ctx, s.SlotConn, s.Config.Postgres.Slot)
	if err := OptionalStore(err); err != nil {
		return err
	}
	if last == "" || last == s.Config.Routing() {
		return nil
	}
	hint := "run this command with the relay's configuration"
	if _, mapped := stored.ParseRouting(last); !mapped && len(s.Config.Topics.Map) == 0 {
		hint = "add --topic " + shell.Quote(last) + ", or " + hint
	}
	return &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("nothing was sent: the last relay of %q used the topic template %s, but this command uses %s", s.Config.Postgres.Slot, last, s.Config.Routing()),
		Fix: problem.Do("%s. If the change is intended, first start %q with the new template to record it", hint, walpost.Run),
	}
}

// ForgottenSource is source.ForgottenSource. A connector always has a slot.
func (s *Session) ForgottenSource(ctx context.Context) error {
	if s.Connector != nil {
		return nil
	}
	return source.ForgottenSource(ctx, s.Conn, s.Config)
}

// RequireOutboxTable refuses what cannot be where events are logical messages. why is one sentence.
func RequireOutboxTable(cfg *config.Config, why string, hint *problem.Remedy) error {
	if !cfg.Messages() {
		return nil
	}
	return &problem.Error{Code: cli.Usage, Err: errors.New(why + ": with source message, events are not stored in a table"), Fix: hint}
}

// WarnOfServer says that the server needs a minor upgrade, or will give an idle slot up. Nothing is lost so far.
func (a *App) WarnOfServer(cfg *config.Config, info *slot.Info) {
	if info.PassesOver() && !cfg.Messages() {
		a.Warn(info.PassesOverText(), problem.Plain(info.PassesOverHint()))
	}
	if risk := info.IdleRisk(); risk != nil {
		a.Warn(risk.Text, risk.Remedy())
	}
}
