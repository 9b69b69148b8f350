package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/selection"
	"github.com/walpost/walpost/internal/pg/setup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// "walpost init" sets the database up, and warns of what will trouble a relay.

// Init creates what opt names, and grants the privileges. reason is that of --copy.
func (a *App) Init(ctx context.Context, cfg *config.Config, opt setup.Options, reason string) (*setup.Result, []setup.Step, error) {
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return nil, nil, Exit(err)
	}
	if a.Connector != nil {
		if err := a.connectorSetup(ctx, cfg, &opt); err != nil {
			return nil, nil, Exit(err)
		}
	}
	if opt.Change == nil {
		if opt.Change, err = addMatched(ctx, cfg); err != nil {
			return nil, nil, Exit(err)
		}
	}
	if err := a.refuseNeedlessSlot(ctx, cfg); err != nil {
		return nil, nil, err
	}
	if err := setup.CheckRoles(ctx, conn, opt); err != nil {
		return nil, nil, Exit(err)
	}
	var ends []func(error)
	ended := func(err error) {
		for _, end := range ends {
			end(err)
		}
	}
	if opt.Copy {
		for _, share := range SharesOf(cfg) {
			end, err := a.leaveToOriginal(ctx, cfg.ForShare(share), reason)
			if err != nil {
				ended(err)
				return nil, nil, err
			}
			ends = append(ends, end)
		}
	}
	run := setup.Run
	if opt.Polls {
		run = setup.Poll
	}
	result, err := run(ctx, conn, opt)
	ended(err)
	if err != nil {
		return nil, nil, Exit(a.proposeMapping(ctx, cfg, err))
	}
	granted, err := setup.Grant(ctx, conn, opt)
	if err != nil {
		return nil, nil, Exit(err)
	}
	source.Of(cfg).DescribeGaps(result.Gaps)
	if opt.Copy {
		a.Warn("this database counts as a copy now, and nothing keeps its relay from writing to the topics of the original",
			"give it topics of its own with --topic, or another Kafka with --brokers, before you start it")
	}
	if opt.Original {
		a.Warn("if another relay has run in place of this one, events of its database may be in the topics of this one, and consumers may have them",
			`"walpost verify" names them: it finds no row for them (unknown)`)
	}
	a.warnAfterSetup(ctx, cfg, opt, result)
	if a.Connector != nil {
		result.Older = 0 // Debezium has published them, or run takes its snapshot
	}
	if cfg.Source == config.SourcePoll && len(result.Gaps) > 0 {
		result.Older = 0 // the gap's hint is about them: a snapshot would repeat what is published, and close no gap
	}
	return result, granted, nil
}

// addMatched returns the change that adds the tables which a pattern has matched to an existing publication, or nil.
func addMatched(ctx context.Context, cfg *config.Config) (*setup.PublicationChange, error) {
	matched := slices.DeleteFunc(slices.Clone(cfg.Postgres.Tables), func(t config.Table) bool { return t.MatchedBy == nil })
	if len(matched) == 0 {
		return nil, nil
	}
	conn, err := Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	lacking, err := selection.Addable(ctx, conn, cfg.Postgres.Publication, rows.SlotTables(matched))
	if len(lacking) == 0 {
		return nil, err
	}
	return &setup.PublicationChange{Statement: selection.AddStatement(cfg.Postgres.Publication, lacking), Note: "added " + selection.Quoted(lacking)}, nil
}

// warnAfterSetup makes the checks that follow the set-up, on one connection.
func (a *App) warnAfterSetup(ctx context.Context, cfg *config.Config, opt setup.Options, result *setup.Result) {
	conn, err := Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	a.warnOfColumns(ctx, conn, cfg, opt.Tables)
	warnings, err := setup.Review(ctx, conn, opt, result)
	for _, w := range append(warnings, tablecheck.RetentionWarnings(ctx, conn, cfg, opt.Tables)...) {
		a.Warn(w.Text, w.HintText)
	}
	if err != nil {
		a.Warn("could not "+err.Error(), "run init again")
	}
	if cfg.Source == config.SourcePoll {
		a.warnOfCursors(ctx, conn, cfg)
	}
	if cfg.Messages() && result.StartLSN == "" && slices.ContainsFunc(result.Steps, func(s setup.Step) bool { return s.Name == "publication" && s.State == setup.Created }) {
		a.tellPublicationIsBack(ctx, conn)
	}
}

// warnOfCursors says that a relay will refuse a cursor of another database. init leaves such a cursor as it is.
func (a *App) warnOfCursors(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	for _, share := range SharesOf(cfg) {
		err := source.CheckCursor(ctx, conn, cfg.ForShare(share))
		if refused, ok := errors.AsType[*slot.Error](err); ok && errors.Is(err, slot.ErrForeign) {
			a.Warn("a relay will not start: "+refused.Error(), refused.Hint())
		}
	}
}

// tellPublicationIsBack names the position from which on a slot of logical messages can be read again. No table has
// these events, so an operator must not pass over more of them than the server cannot read.
func (a *App) tellPublicationIsBack(ctx context.Context, conn *pgx.Conn) {
	if end, _, err := slot.Ended(ctx, conn); err == nil {
		a.Warn("the slot had no publication until "+end.String()+", and PostgreSQL before 17 may not be able to read that part",
			fmt.Sprintf(`only if the relay does not go on: stop it, "walpost slot advance --leave-gap --to %s", and start it again`, end))
	}
}

// refuseNeedlessSlot keeps init from making a slot beside a relay that polls, unless the configuration asks for one.
func (a *App) refuseNeedlessSlot(ctx context.Context, cfg *config.Config) error {
	if cfg.Origin("source") != "default" {
		return nil
	}
	conn, err := Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if pg.CheckSchemaOwners(ctx, conn.PgConn()) != nil {
		return nil // the tables of another role are not read; the set-up refuses them, and says why
	}
	forgotten := a.forgottenSource(ctx, conn, cfg)
	if forgotten != nil {
		if info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot); err == nil && info.Exists {
			return nil
		}
	}
	return forgotten
}

// warnOfColumns says where ids can come once more, and which columns PostgreSQL does not publish. What
// cannot be looked at is not told.
func (a *App) warnOfColumns(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []slot.Table) {
	idColumn, err := a.idColumn(cfg)
	if err != nil {
		return
	}
	a.warnOfMapping(ctx, conn, cfg)
	if info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot); err == nil && cfg.Source != config.SourcePoll {
		a.WarnOfServer(cfg, info)
	}
	if reused, ok := errors.AsType[*slot.Error](rows.Reused(ctx, conn, cfg.Postgres.Slot, tables, idColumn)); ok {
		a.Warn(reused.Error(), reused.Hint())
	}
	counted, err := rows.Counted(ctx, conn, tables, idColumn)
	if err == nil && len(counted) > 0 {
		a.Warn("the event ids of "+strings.Join(counted, ", ")+" come from a sequence: after a failover or a restore it can give them once more, and consumers that remember ids drop the new events",
			"use UUIDs, as docs/contract.md says")
	}
}

// WarnOfServer says that the server needs a minor upgrade, or will give an idle slot up. Nothing is lost so far.
func (a *App) WarnOfServer(cfg *config.Config, info *slot.Info) {
	if info.PassesOver() && !cfg.Messages() {
		a.Warn(info.PassesOverText(), info.PassesOverHint())
	}
	if risk := info.IdleRisk(); risk != nil {
		a.Warn(risk.Text, risk.HintText)
	}
}

// warnOfMapping prints the warnings about walpost's own mapping. A connector maps the columns itself.
func (a *App) warnOfMapping(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	if a.Connector != nil {
		return
	}
	for _, w := range tablecheck.Warnings(ctx, conn, cfg) {
		a.Warn(w.Text, w.HintText)
	}
}

// proposeMapping prints a configuration to stdout if init has failed for want of a mapping. It returns the error to report.
func (a *App) proposeMapping(ctx context.Context, cfg *config.Config, failure error) error {
	if reject, ok := errors.AsType[*event.Reject](failure); !ok || !reject.Unmapped || a.Connector != nil {
		return failure
	}
	conn, err := Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return errors.Join(failure, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	file, err := tablecheck.ProposeMapping(ctx, conn, cfg)
	if err != nil {
		return err
	}
	if a.JSON() {
		err = cli.WriteJSON(a.Stdout, struct {
			Proposal string `json:"proposal"`
		}{file})
	} else {
		_, err = fmt.Fprint(cli.Verbatim(a.Stdout), file)
	}
	if err != nil {
		return err
	}
	save := "save it as " + config.DefaultFile
	if cfg.File != "" {
		save = "merge it into " + cfg.File
	}
	return &slot.Error{
		Kind: slot.ErrTable, Text: failure.Error(),
		HintText: fmt.Sprintf(`check the mapping that is proposed on standard output, %s, and run "walpost init" again`, save),
	}
}
