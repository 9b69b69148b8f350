package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/status"
	"github.com/walpost/walpost/internal/tablecheck"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// initFlags are those that only init has.
type initFlags struct {
	createTable bool
	payload     string
	failover    bool
	checkpoint  bool

	wait  time.Duration
	print bool

	relays, writers []string

	consumer, consumerOnly bool

	copy, original bool
	reason         string
}

func newInitCommand(a *app) *cobra.Command {
	f := initFlags{payload: setup.Payloads[0]}
	cmd := &cobra.Command{
		Use:   "init [flags]",
		Short: "Create the publication, the slot and optionally the table",
		Long: `Create the publication, the replication slot and walpost's own tables. From then on,
PostgreSQL retains WAL until the relay confirms it. It is safe to run init again,
which also upgrades the tables of an earlier version.

The role must own the outbox tables and have REPLICATION and CREATE on the database.
Alternatively, give the output of --print to your DBA.`,
		Example: `  walpost init --dsn postgres://owner@db/shop --create-table
  walpost init --grant-relay walpost_relay --grant-writer shop_app
  walpost init --create-table --payload json --print
  walpost init --slot orders --publication orders --table sales.outbox
  walpost init --source poll --create-table`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.init(cmd, f) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.createTable, "create-table", false, "create missing outbox tables, as append-only")
	flags.Var(&choice{&f.payload, setup.Payloads[:]}, "payload", "type of a new table's payload column")
	flags.BoolVar(&f.checkpoint, "checkpoint", true, "create the tables that prevent duplicates after a restart")
	flags.BoolVar(&f.failover, "failover", true, "let standbys synchronize the slot (PostgreSQL 17 and later)")
	flags.DurationVar(&f.wait, "wait", 30*time.Second, "how long slot creation may wait for open transactions")
	flags.BoolVar(&f.print, "print", false, "print the SQL instead of running it; needs no connection")
	flags.StringArrayVar(&f.relays, "grant-relay", nil, "grant this `role` what the relay needs, except REPLICATION; repeatable")
	flags.StringArrayVar(&f.writers, "grant-writer", nil, "grant this `role` what it needs to write events; repeatable")
	flags.BoolVar(&f.consumer, "consumer", false, "with --print: include a consumer's tables")
	flags.BoolVar(&f.consumerOnly, "consumer-only", false, "with --print: print only a consumer's tables")
	flags.BoolVar(&f.copy, "copy", false, "declare this database a clone that gets its own relay and topics")
	flags.BoolVar(&f.original, "original", false, "declare this database the original; the other database's relay is stopped")
	flags.StringVar(&f.reason, "reason", "", "with --copy: why quarantined events and open gaps are given up")
	return cmd
}

func (a *app) init(cmd *cobra.Command, f initFlags) error {
	if (f.consumer || f.consumerOnly) && !f.print {
		return cli.UsageError("--consumer goes with --print: a consumer's tables belong to its own database",
			"add --print and run the SQL there, or call outbox.Migrate in the consumer")
	}
	if f.copy && f.original || (f.copy || f.original) && (f.print || !f.checkpoint) {
		return cli.UsageError("--copy and --original exclude each other, --print and --checkpoint=false", "see docs/high-availability.md")
	}
	for _, role := range slices.Concat(f.relays, f.writers) {
		if f.consumerOnly {
			return cli.UsageError("--consumer-only prints no grants", "omit --grant-relay and --grant-writer")
		}
		if role == "" || role == "public" { // GRANT reads "public" as every role, even in quotes
			return cli.UsageError(fmt.Sprintf("%q is not a role", role), "give --grant-relay and --grant-writer the name of an existing role")
		}
	}
	if f.consumerOnly {
		return a.printSQL(setup.Options{}, setup.ConsumerSQL)
	}
	need := config.NeedPostgres
	if f.print {
		need = 0
	}
	cfg, err := a.load(cmd, need)
	if err != nil {
		return err
	}
	check, err := rows.CheckTable(cfg)
	if err != nil {
		return &cli.Exit{Code: cli.Usage, Err: err}
	}
	if cfg.Messages() && f.createTable {
		return cli.UsageError("--create-table: with source message the services write events without a table", "omit it")
	}
	if err := a.fitsConnector(cfg, f); err != nil {
		return err
	}
	opt := setup.Options{
		Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication, Tables: rows.SlotTables(cfg.Postgres.Tables),
		CreateTables: f.createTable, Payload: f.payload, Failover: f.failover, Wait: f.wait, CheckTable: check, Checkpoint: f.checkpoint,
		CheckIDs:  tablecheck.CheckIDs(cfg),
		Topic:     cfg.Topic,
		Messages:  cfg.Messages(),
		Marks:     cfg.Postgres.MarkColumn,
		Shares:    cfg.Postgres.Shares,
		Consumer:  f.consumer,
		Copy:      f.copy,
		Original:  f.original,
		LaterSlot: cfg.Postgres.Snapshot == config.SnapshotInitial,
		NoteOlder: a.connector == nil && cfg.Origin("postgres.snapshot") == "default",
		Relays:    f.relays,
		Writers:   f.writers,
		Polls:     cfg.Source == config.SourcePoll,
		Deletes:   cfg.Retention.Published > 0,
	}
	if f.print && opt.Polls {
		return a.printSQL(opt, setup.PollSQL)
	}
	if f.print {
		return a.printSQL(opt, setup.SQL)
	}
	result, granted, err := a.initialize(cmd.Context(), cfg, opt, f.reason)
	if err != nil {
		return err
	}
	return a.printSetup(result, granted, followUp(cmd, cfg))
}

// initialize creates what opt names, and grants the privileges. reason is that of --copy.
func (a *App) initialize(ctx context.Context, cfg *config.Config, opt setup.Options, reason string) (*setup.Result, []setup.Step, error) {
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return nil, nil, ops.Exit(err)
	}
	if a.connector != nil {
		if err := a.connectorSetup(ctx, cfg, &opt); err != nil {
			return nil, nil, ops.Exit(err)
		}
	}
	if err := a.refuseNeedlessSlot(ctx, cfg); err != nil {
		return nil, nil, err
	}
	if err := setup.CheckRoles(ctx, conn, opt); err != nil {
		return nil, nil, ops.Exit(err)
	}
	var ends []func(error)
	ended := func(err error) {
		for _, end := range ends {
			end(err)
		}
	}
	if opt.Copy {
		for _, share := range sharesOf(cfg) {
			end, err := a.leaveToOriginal(ctx, wire.OfShare(cfg, share), reason)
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
		return nil, nil, ops.Exit(a.proposeMapping(ctx, cfg, err))
	}
	granted, err := setup.Grant(ctx, conn, opt)
	if err != nil {
		return nil, nil, ops.Exit(err)
	}
	status.OfSource(cfg, result.Gaps)
	if opt.Copy {
		a.warn("this database counts as a copy now, and nothing keeps its relay from writing to the topics of the original",
			"give it topics of its own with --topic, or another Kafka with --brokers, before you start it")
	}
	if opt.Original {
		a.warn("if another relay has run in place of this one, events of its database may be in the topics of this one, and consumers may have them",
			`"walpost verify" names them: it finds no row for them (unknown)`)
	}
	a.warnAfterSetup(ctx, cfg, opt, result)
	if a.connector != nil {
		result.Older = 0 // Debezium has published them, or run takes its snapshot
	}
	if cfg.Source == config.SourcePoll && len(result.Gaps) > 0 {
		result.Older = 0 // the gap's hint is about them: a snapshot would repeat what is published, and close no gap
	}
	return result, granted, nil
}

// warnAfterSetup makes the checks that follow the set-up, on one connection.
func (a *App) warnAfterSetup(ctx context.Context, cfg *config.Config, opt setup.Options, result *setup.Result) {
	conn, err := ops.Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	a.warnOfColumns(ctx, conn, cfg, opt.Tables)
	warnings, err := setup.Review(ctx, conn, opt, result)
	for _, w := range warnings {
		a.warn(w.Text, w.HintText)
	}
	if err != nil {
		a.warn("could not "+err.Error(), "run init again")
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
	for _, share := range sharesOf(cfg) {
		err := wire.CheckCursor(ctx, conn, wire.OfShare(cfg, share))
		if refused, ok := errors.AsType[*slot.Error](err); ok && errors.Is(err, slot.ErrForeign) {
			a.warn("a relay will not start: "+refused.Error(), refused.Hint())
		}
	}
}

// tellPublicationIsBack names the position from which on a slot of logical messages can be read again. No table has
// these events, so an operator must not pass over more of them than the server cannot read.
func (a *App) tellPublicationIsBack(ctx context.Context, conn *pgx.Conn) {
	if end, _, err := slot.Ended(ctx, conn); err == nil {
		a.warn("the slot had no publication until "+end.String()+", and PostgreSQL before 17 may not be able to read that part",
			fmt.Sprintf(`only if the relay does not go on: stop it, "walpost slot advance --leave-gap --to %s", and start it again`, end))
	}
}

// refuseNeedlessSlot keeps init from making a slot beside a relay that polls, unless the configuration asks for one.
func (a *App) refuseNeedlessSlot(ctx context.Context, cfg *config.Config) error {
	if cfg.Origin("source") != "default" {
		return nil
	}
	conn, err := ops.Connect(ctx, cfg, "init", pg.Newest)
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
		a.warnOfServer(cfg, info)
	}
	if reused, ok := errors.AsType[*slot.Error](rows.Reused(ctx, conn, cfg.Postgres.Slot, tables, idColumn)); ok {
		a.warn(reused.Error(), reused.Hint())
	}
	counted, err := rows.Counted(ctx, conn, tables, idColumn)
	if err == nil && len(counted) > 0 {
		a.warn("the event ids of "+strings.Join(counted, ", ")+" come from a sequence: after a failover or a restore it can give them once more, and consumers that remember ids drop the new events",
			"use UUIDs, as docs/contract.md says")
	}
}

// warnOfServer says that the server needs a minor upgrade, or will give an idle slot up. Nothing is lost so far.
func (a *App) warnOfServer(cfg *config.Config, info *slot.Info) {
	if info.PassesOver() && !cfg.Messages() {
		a.warn(info.PassesOverText(), info.PassesOverHint())
	}
	if risk := info.IdleRisk(); risk != nil {
		a.warn(risk.Text, risk.HintText)
	}
}

// warnOfMapping prints the warnings about walpost's own mapping. A connector maps the columns itself.
func (a *App) warnOfMapping(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	if a.connector != nil {
		return
	}
	for _, w := range tablecheck.Warnings(ctx, conn, cfg) {
		a.warn(w.Text, w.HintText)
	}
}

func (a *app) printSQL(opt setup.Options, text func(setup.Options) (string, error)) error {
	sql, err := text(opt)
	if err != nil {
		return ops.Exit(err)
	}
	if a.json() {
		return cli.WriteJSON(a.stdout, struct {
			SQL string `json:"sql"`
		}{sql})
	}
	_, err = fmt.Fprint(a.stdout, sql)
	return err
}

func (a *app) printSetup(result *setup.Result, granted []setup.Step, next string) error {
	for i := range result.Steps {
		result.Steps[i].Note = a.withFlags(result.Steps[i].Note)
	}
	for _, g := range result.Gaps {
		p := ops.GapProblem(g)
		a.warn(p.Error(), p.Hint())
	}
	if result.Marked {
		a.warn("rows have marks already, and count as published. If walpost has polled this table before, those that were in its quarantine have marks and are not in Kafka",
			`if another program has set the marks, nothing is to be done. Else delete no rows yet, and take the marks away since the oldest event in quarantine: see "When walpost's tables were dropped" in docs/polling.md`)
	}
	if result.Older > 0 {
		rows := "1 row is"
		if result.Older > setup.MostOlder {
			rows = fmt.Sprintf("more than %d rows are", setup.MostOlder)
		} else if result.Older > 1 {
			rows = fmt.Sprintf("%d rows are", result.Older)
		}
		a.warn(rows+" older than the "+result.Steps[len(result.Steps)-1].Name+", which does not bring them", next+" --snapshot initial publishes them, too")
	}
	result.Steps = append(result.Steps, granted...)
	if a.json() {
		var start *string
		if result.StartLSN != "" {
			start = &result.StartLSN
		}
		return cli.WriteJSON(a.stdout, struct {
			Steps    []setup.Step `json:"steps"`
			StartLSN *string      `json:"start_lsn"` // null when the slot was there
			Gaps     []admin.Gap  `json:"gaps"`
			Older    int          `json:"older_rows"` // 1001: more than 1000
			Next     string       `json:"next"`
		}{result.Steps, start, admin.GapsFrom(result.Gaps), result.Older, next})
	}
	table := cli.NewTable(a.stdout)
	for _, s := range result.Steps {
		table.Row(string(s.State), s.Name, s.Object)
		if s.Note != "" {
			table.Row("", "", s.Note)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if result.Older > 0 { // only the operator knows whether another tool has published them
		next += " --snapshot initial\n      or, if the older rows are not to be published: " + next + " --snapshot none"
	}
	_, err := fmt.Fprintf(a.stdout, "next: %s\n", next)
	return err
}

// followUp is the command that comes next, with the flags that init was given.
func followUp(cmd *cobra.Command, cfg *config.Config) string {
	next := "walpost run" + givenTo(cmd, cfg).missing("")
	if len(cfg.Kafka.Brokers) == 0 && cfg.Sink == config.SinkKafka {
		next += " --brokers HOST:9092"
	}
	return next
}
