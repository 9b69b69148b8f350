package initcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// "walpost init" sets the database up, and warns of what will trouble a relay.

// Run creates what opt names, and grants the privileges. reason is that of --copy.
func Run(ctx context.Context, a *command.App, cfg *config.Config, opt setup.Desired, reason string) (*setup.Report, error) {
	result, err := initialize(ctx, a, cfg, opt, reason)
	return result, command.WithExitCode(err)
}

// inspectSpec is the session of each check before and after the set-up. Package setup opens its own connections.
var inspectSpec = command.Spec{Purpose: "init", Server: command.Newest}

func initialize(ctx context.Context, a *command.App, cfg *config.Config, opt setup.Desired, reason string) (*setup.Report, error) {
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return nil, err
	}
	if err := a.ConnectorSetup(ctx, cfg, &opt); err != nil {
		return nil, err
	}
	if opt.Patterns {
		if err := a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error { return addSelected(ctx, s, &opt) }); err != nil {
			return nil, err
		}
	}
	if err := refuseNeedlessSlot(ctx, a, cfg); err != nil {
		return nil, err
	}
	if err := a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error { return refuseFirstUse(ctx, s, opt.Tables) }); err != nil {
		return nil, err
	}
	if err := refuseOmittingSnapshot(ctx, a, cfg, opt); err != nil {
		return nil, err
	}
	var ends []func(error)
	ended := func(err error) {
		for _, end := range ends {
			end(err)
		}
	}
	if opt.Copy {
		for _, share := range command.SharesOf(cfg) {
			end, err := leaveToOriginal(ctx, a, cfg.ForShare(share), reason)
			if err != nil {
				ended(err)
				return nil, err
			}
			ends = append(ends, end)
		}
	}
	src := source.Of(cfg)
	others := prepareSwitch(ctx, a, cfg, &opt)
	opt.Progress = a.Note
	result, err := setup.Install(ctx, conn, opt)
	if result == nil {
		ended(err)
		return nil, a.NameServer(ProposeMapping(ctx, a, cfg, opt.Tables, err, walpost.Init), pg.Address(conn), nil)
	}
	ended(nil)
	recordStart(ctx, a, cfg, others, result)
	if opt.OlderRows == setup.SnapshotFirst { // the next command publishes them
		result.Older = 0
	}
	if opt.Switches && result.Older > 0 {
		a.Note("the older rows need no snapshot, unless the new relay publishes to another Kafka cluster")
		result.Older = 0
	}
	if err != nil { // only the grants have failed
		return nil, a.NameServer(err, pg.Address(conn), nil)
	}
	src.DescribeGaps(result.Gaps)
	if opt.Copy {
		a.Warn("this database is now marked as a clone, and nothing prevents its relay from writing to the original's topics",
			problem.Do("before you start the relay, give it separate topics with --topic or another Kafka cluster with --brokers"))
	}
	if opt.Original {
		a.Warn("if another database's relay ran in place of this one, its events may be in this relay's topics and may have reached consumers",
			problem.Do("%q lists them as records without a row (unknown)", walpost.Verify))
	}
	_ = a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error { // the set-up is done, so a failed connection is no error
		warnAfterSetup(ctx, s, opt, result)
		if s.Connector == nil { // a connector maps the columns itself
			warnAll(s.App, tablecheck.Warnings(ctx, s.Conn, s.Config, opt.Tables))
			reportTopics(ctx, s, opt.Tables)
		} else {
			warnOfNarrowing(ctx, s)
			warnAll(s.App, tablecheck.UnsentIndexWarnings(ctx, s.Conn, s.Config, opt.Tables))
			noteNewPublication(ctx, s, result)
			result.Older = 0 // Debezium has published them, or run takes its snapshot
		}
		result.Undecided = opt.OlderRows == setup.Ask && !opt.Switches && awaitsFirstDecision(ctx, s) ||
			s.Connector != nil && relayAsksAboutSnapshot(ctx, s)
		return nil
	})
	return result, nil
}

// refuseFirstUse is tablecheck.CheckFirstUse, except for a connector, which only gets a warning.
func refuseFirstUse(ctx context.Context, s *command.Session, tables []catalog.Table) error {
	if s.Connector != nil || pg.CheckSchemaOwners(ctx, s.Conn.PgConn()) != nil { // the set-up refuses the tables of another role
		return nil
	}
	return tablecheck.CheckFirstUse(ctx, s.Conn, s.Config, tables)
}

// awaitsFirstDecision reports whether older rows are undecided and no relay has started. It is false if the checkpoint
// cannot be read.
func awaitsFirstDecision(ctx context.Context, s *command.Session) bool {
	name := checkpoint.Shares(s.Config.Postgres.Slot, s.Config.Postgres.Shares)[0]
	if undecided, err := checkpoint.Undecided(ctx, s.Conn, name); err != nil || !undecided {
		return false
	}
	stored, err := checkpoint.Read(ctx, s.Conn, name)
	return err == nil && stored != nil && stored.Epoch == 0
}

// warnAfterSetup makes the checks that follow the set-up, on one connection.
func warnAfterSetup(ctx context.Context, s *command.Session, opt setup.Desired, result *setup.Report) {
	warnOfColumns(ctx, s, opt.Tables)
	warnings, err := setup.Review(ctx, s.Conn, opt, result)
	warnAll(s.App, slices.Concat(warnings, tablecheck.RetentionWarnings(ctx, s.Conn, s.Config, opt.Tables), tablecheck.TraceWarnings(ctx, s.Conn, s.Config, opt.Tables)))
	if err != nil {
		s.Warn("could not "+err.Error(), problem.Do("run init again"))
	}
	warnAll(s.App, s.Source.WarningsAfterInit(ctx, s.Conn))
	if s.Config.Messages() && result.StartLSN == "" && hasCreatedPublication(result) {
		tellPublicationIsBack(ctx, s)
	}
}

func hasCreatedPublication(result *setup.Report) bool {
	return slices.ContainsFunc(result.Items, func(s setup.Item) bool { return s.Name == "publication" && s.State == setup.Created })
}

// noteNewPublication says what Kafka Connect must know about a new publication: it would not choose walpost's own name,
// and one of all tables does not suit other connectors, which may use the same name.
func noteNewPublication(ctx context.Context, s *command.Session, result *setup.Report) {
	if !hasCreatedPublication(result) {
		return
	}
	if own := start.OwnPublication(s.Config.Postgres.Slot); s.Outbox.Publication == own {
		s.Note("before you hand this slot to Debezium, set publication.name=" + own + ": with another publication, it can skip the slot's events")
		return
	}
	p, err := catalog.FindPublication(ctx, s.Conn, s.Outbox.Publication)
	if err == nil && p != nil && p.AllTables {
		s.Note(fmt.Sprintf("publication %q covers all tables, but only inserts: other connectors need their own publication, with another publication.name", p.Name))
	}
}

// warnOfNarrowing warns if a connector's publication covers fewer tables than Debezium's would.
func warnOfNarrowing(ctx context.Context, s *command.Session) {
	spec := *s.Connector
	spec.PublicationName = s.Outbox.Publication
	if narrowed, err := start.IsNarrowed(ctx, s.Conn, &spec); err != nil {
		s.Warn("could not check the publication: "+err.Error(), problem.Do("run init again"))
	} else if narrowed {
		s.Warn(fmt.Sprintf("publication %q covers only the selected tables, whereas Debezium's would cover all tables: "+
			"a new or recreated outbox loses the events whose rows are deleted before the relay adds it", spec.PublicationName),
			problem.If("the application recreates its outbox and deletes its rows",
				"have a superuser create a publication FOR ALL TABLES, and set publication.name to it: "+
					"see docs/reference/debezium.md#tables-created-later"))
	}
}

// tellPublicationIsBack names the position from which on a slot of logical messages can be read again. No table has
// these events, so an operator must not pass over more of them than the server cannot read.
func tellPublicationIsBack(ctx context.Context, s *command.Session) {
	if end, _, err := slot.Ended(ctx, s.Conn); err == nil {
		s.Warn("the slot had no publication until "+end.String()+", and PostgreSQL before 17 may not be able to read that part of the WAL",
			problem.Do("only if the relay stalls: stop it, run %q, and start it again", walpost.SlotSkipTo.With(end)))
	}
}

// refuseNeedlessSlot keeps init from making a slot beside a relay that polls, unless the configuration asks for one.
func refuseNeedlessSlot(ctx context.Context, a *command.App, cfg *config.Config) error {
	if cfg.Origin("source") != "default" {
		return nil
	}
	return a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error {
		if pg.CheckSchemaOwners(ctx, s.Conn.PgConn()) != nil {
			return nil // the tables of another role are not read; the set-up refuses them, and says why
		}
		forgotten := s.ForgottenSource(ctx)
		if forgotten != nil {
			if info, err := slot.Inspect(ctx, s.Conn, cfg.Postgres.Slot); err == nil && info.Exists {
				return nil
			}
		}
		return forgotten
	})
}

// warnOfColumns says where ids can come once more, and which columns PostgreSQL does not publish. What
// cannot be looked at is not told.
func warnOfColumns(ctx context.Context, s *command.Session, tables []catalog.Table) {
	if info, err := s.Source.Inspect(ctx, s.Conn); err == nil {
		s.WarnOfServer(s.Config, info)
	}
	if reused, ok := catalog.Definite(s.Outbox.Reused(ctx, s.Conn, tables)); ok {
		s.Warn(reused.Error(), reused.Remedy())
	}
	counted, err := s.Outbox.Counted(ctx, s.Conn, tables)
	if err == nil && len(counted) > 0 {
		s.Warn("the event ids of "+strings.Join(counted, ", ")+" come from a sequence: after a failover or a restore it can reuse ids, and consumers that deduplicate by id then drop the new events",
			problem.Do("use UUIDs; see docs/contract.md"))
	}
}

func warnAll(a *command.App, warnings []*problem.Error) {
	for _, w := range warnings {
		a.Warn(w.Text, w.Remedy())
	}
}

// reportTopics shows the topics of existing rows. A role without SELECT gets no report.
func reportTopics(ctx context.Context, s *command.Session, tables []catalog.Table) {
	report, _ := tablecheck.ReviewTopics(ctx, s.Conn, s.Config, tables)
	if report.Routes != "" && !s.JSON() {
		s.Note(report.Routes)
	}
	if report.Illegal != nil {
		s.Warn(report.Illegal.Text, report.Illegal.Remedy())
	}
	warnAll(s.App, report.Warnings)
}

// ProposeMapping prints a configuration to stdout if a command has failed for want of a mapping. It returns the error to report.
func ProposeMapping(ctx context.Context, a *command.App, cfg *config.Config, tables []catalog.Table, failure error, again walpost.Command) error {
	if reject, ok := errors.AsType[*event.Reject](failure); !ok || !reject.Unmapped || a.Connector != nil {
		return failure
	}
	var file string
	connected := false
	err := a.Run(ctx, cfg, inspectSpec, func(s *command.Session) (err error) {
		connected = true
		file, err = tablecheck.ProposeMapping(ctx, s.Conn, cfg, tables)
		return err
	})
	if !connected {
		return errors.Join(command.WithExitCode(failure), err)
	}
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
	return &problem.Error{
		Kind: catalog.ErrTable, Text: failure.Error(),
		Fix: problem.Do("check the mapping that is proposed on standard output, %s, and run %q again", save, again),
	}
}
