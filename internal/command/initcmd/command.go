package initcmd

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/setup"
)

// initFlags are those that only init has.
type initFlags struct {
	createTable bool
	payload     string
	checks      string
	failover    bool
	checkpoint  bool

	wait      time.Duration
	print     bool
	migration bool

	relays, writers []string

	consumer, consumerOnly bool

	copy, original bool
	reason         string
}

// New returns the command "walpost init".
func New(a *command.App) *cobra.Command {
	f := initFlags{payload: setup.Payloads[0], checks: "constraints"}
	cmd := &cobra.Command{
		Use:   "init [flags]",
		Short: "Create the publication, the slot and optionally the table",
		Long: `Create the publication, the replication slot and walpost's own tables. From then on,
PostgreSQL retains WAL until the relay confirms it. It is safe to run init again,
which also upgrades walpost's tables.

The role must own the outbox tables and have CREATE on the database; a new slot needs REPLICATION.
Alternatively, give the output of --print to your DBA. With --source poll that script
blocks writes while it builds indexes: see docs/polling.md.`,
		Example: `  walpost init --dsn postgres://owner@db/shop --create-table
  walpost init --grant-relay walpost_relay --grant-writer shop_app
  walpost init --create-table --payload json --print
  walpost init --slot orders --publication orders --table sales.outbox
  walpost init --source poll --create-table`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runInit(a, cmd, f) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.createTable, "create-table", false, "create missing outbox tables, as append-only")
	flags.Var(&command.Choice{At: &f.payload, Values: setup.Payloads[:]}, "payload", "type of a new table's payload column")
	flags.Var(&command.Choice{At: &f.checks, Values: []string{"constraints", "trigger"}}, "checks", "how a new table checks rows; trigger makes single inserts cheaper")
	flags.BoolVar(&f.checkpoint, "checkpoint", true, "create the tables that prevent duplicates after a restart")
	flags.BoolVar(&f.failover, "failover", true, "let standbys synchronize the slot (PostgreSQL 17 and later)")
	flags.DurationVar(&f.wait, "wait", 30*time.Second, "how long slot creation may wait for open transactions")
	flags.BoolVar(&f.print, "print", false, "print the SQL instead; needs no connection")
	flags.BoolVar(&f.migration, "migration", false, "with --print: print the tables as a migration")
	flags.StringArrayVar(&f.relays, "grant-relay", nil, "grant this `role` what the relay needs, except REPLICATION; repeatable")
	flags.StringArrayVar(&f.writers, "grant-writer", nil, "let this `role` write events; repeatable")
	flags.BoolVar(&f.consumer, "consumer", false, "with --print: include a consumer's tables")
	flags.BoolVar(&f.consumerOnly, "consumer-only", false, "with --print: print only a consumer's tables")
	flags.BoolVar(&f.copy, "copy", false, "declare this database a clone with its own relay")
	flags.BoolVar(&f.original, "original", false, "declare this database the original; the other database's relay is stopped")
	flags.StringVar(&f.reason, "reason", "", "with --copy: why the quarantine and gaps are given up")
	return cmd
}

func runInit(a *command.App, cmd *cobra.Command, f initFlags) error {
	if (f.consumer || f.consumerOnly) && !f.print {
		return cli.UsageError("--consumer requires --print: a consumer's tables belong to its own database",
			"add --print and run the SQL there, or call outbox.Migrate in the consumer")
	}
	if f.migration && (!f.print || !f.createTable && !f.consumerOnly || len(f.relays)+len(f.writers) > 0) {
		return cli.UsageError("--migration requires --print with --create-table or --consumer-only, and prints no grants",
			"see docs/recipes.md#migration-tools-and-test-databases")
	}
	if f.copy && f.original || (f.copy || f.original) && (f.print || !f.checkpoint) {
		return cli.UsageError("--copy and --original cannot be used with each other, --print or --checkpoint=false", "see docs/high-availability.md")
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
		return printScript(a, "", true)
	}
	need := config.NeedPostgres
	if f.print {
		need = 0
	}
	cfg, err := a.Load(need)
	if err != nil {
		return err
	}
	if cfg.Postgres.HasPatterns() && f.print {
		return cli.UsageError("--print cannot resolve table patterns, because it does not connect to the database", "omit --print, or name the tables in full")
	}
	outbox := a.NewOutbox(cfg, &pgx.ConnConfig{})
	if err := tables.Own(cfg).Validate(); err != nil { // a connector is validated at its start
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	if cfg.Messages() && f.createTable {
		return cli.UsageError("--create-table cannot be used with source message, which has no outbox table", "omit --create-table")
	}
	if err := fitsConnector(a, cfg, f); err != nil {
		return err
	}
	opt := source.Of(cfg).Desired(setup.Desired{
		RelayFlags: a.RelayFlags,
		Slot:       cfg.Postgres.Slot, Publication: cfg.Postgres.Publication, Tables: rows.SlotTables(cfg.Postgres.Named()),
		CreateTables: f.createTable, Payload: f.payload, Failover: f.failover, Wait: f.wait, CheckTable: outbox.CheckTable, Checkpoint: f.checkpoint,
		CheckIDs:  tablecheck.CheckIDs(cfg),
		Topic:     cfg.Topic,
		Patterns:  cfg.Postgres.HasPatterns(),
		Copy:      f.copy,
		Original:  f.original,
		OlderRows: olderRows(cfg, outbox),
		Confirm:   func(warning *problem.Error) error { return confirmWarning(a, warning) },
		Relays:    f.relays,
		Writers:   f.writers,
		Deletes:   cfg.Retention.Published > 0,
	})
	opt.CheckByTrigger = f.checks == "trigger"
	if a.Connector != nil {
		opt.Connector = true
		opt.ConnectorUser = a.Connector.Database.User
	}
	if f.migration {
		sql, err := setup.MigrationScript(opt)
		if err != nil {
			return command.WithExitCode(err)
		}
		return printScript(a, sql, f.consumer)
	}
	if f.print {
		if a.IsPublicationUndecided(cfg) { // the script decides
			opt.Publication = start.OwnPublication(opt.Slot)
			opt.OtherPublication = cfg.Postgres.Publication
		}
		sql, warnings, err := setup.Script(opt)
		if err != nil {
			return command.WithExitCode(err)
		}
		warnAll(a, warnings)
		return printScript(a, sql, f.consumer)
	}
	if err := a.ChoosePublication(cmd.Context(), cfg); err != nil {
		return command.WithExitCode(err)
	}
	opt.Publication = cfg.Postgres.Publication
	result, err := Run(cmd.Context(), a, cfg, opt, f.reason)
	if err != nil {
		return err
	}
	return printSetup(a, result, followUp(a, cmd, cfg))
}

// olderRows returns what the configuration does with the rows that precede a new slot or cursor.
func olderRows(cfg *config.Config, outbox *tables.Outbox) setup.OlderRows {
	switch {
	case outbox.BeginsWithSnapshot(cfg) && outbox.SnapshotMode == "initial_only":
		return setup.SnapshotOnly
	case outbox.BeginsWithSnapshot(cfg):
		return setup.SnapshotFirst
	case outbox.SnapshotMode == "" && cfg.Origin("postgres.snapshot") == "default":
		return setup.Ask
	}
	return setup.Skip
}

// confirmWarning prints a warning. On a terminal, it asks whether to go on.
func confirmWarning(a *command.App, warning *problem.Error) error {
	a.Warn(warning.Text, warning.Remedy())
	if a.JSON() || !cli.IsTerminal(a.Stdin) || !cli.IsTerminal(a.Stderr) {
		return nil
	}
	if askToContinue(a.Stdin, a.Stderr) {
		return nil
	}
	return &problem.Error{Code: cli.Decision, Text: "init was cancelled, and has created nothing", Fix: problem.Plain("follow the hint above, and run it again")}
}

// askToContinue prompts on a terminal, and reports whether the answer is yes.
func askToContinue(in io.Reader, out io.Writer) bool {
	_, _ = fmt.Fprint(out, "Continue? [y/N] ")
	answer, _ := bufio.NewReader(in).ReadString('\n') // no answer means no
	_, _ = fmt.Fprintln(out)                          // cli.BusyLine does not see the terminal's echo, and waits for the end of the line
	return slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer)))
}

// printScript prints a script, and optionally that of a consumer after it.
func printScript(a *command.App, sql string, withConsumer bool) error {
	if withConsumer {
		consumer, err := setup.ConsumerScript("")
		if err != nil {
			return err
		}
		sql = strings.TrimPrefix(sql+"\n"+consumer, "\n")
	}
	return a.PrintSQL(sql)
}

func printSetup(a *command.App, result *setup.Report, next string) error {
	for _, g := range result.Gaps {
		p := command.GapProblem(g)
		a.Warn(p.Error(), problem.RemedyOf(p))
	}
	for _, w := range result.Warnings {
		a.Warn(w.Error(), w.Remedy())
	}
	if result.Older > 0 {
		rows := "1 row is"
		if result.Older > setup.MostOlder {
			rows = fmt.Sprintf("more than %d rows are", setup.MostOlder)
		} else if result.Older > 1 {
			rows = fmt.Sprintf("%d rows are", result.Older)
		}
		a.Warn(rows+" older than the "+result.Items[len(result.Items)-1].Name+", and will not be streamed",
			problem.Do("%s --snapshot initial also publishes the older rows", next))
	}
	result.Items = append(result.Items, result.Grants...)
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			Steps    []setup.Item   `json:"steps"`
			StartLSN *string        `json:"start_lsn"` // null when the slot was there
			Gaps     []diagnose.Gap `json:"gaps"`
			Older    int            `json:"older_rows"` // 1001: more than 1000
			Next     string         `json:"next"`
			// Undecided means that next needs --snapshot initial or --snapshot none.
			Undecided bool `json:"older_rows_undecided,omitempty"`
		}{result.Items, words.NilIfEmpty(result.StartLSN), diagnose.GapsFrom(result.Gaps), result.Older, next, result.Undecided})
	}
	table := cli.NewTable(a.Stdout)
	for _, s := range result.Items {
		table.Row(string(s.State), s.Name, s.Object)
		if s.Note != "" {
			table.Row("", "", s.Note)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if result.Older > 0 || result.Undecided { // only the operator knows whether another tool has published them
		next += " --snapshot initial\n      or, if the older rows are not to be published: " + next + " --snapshot none"
	}
	_, err := fmt.Fprintf(a.Stdout, "next: %s\n", next)
	return err
}

// followUp is the command that comes next, with the flags that init was given.
func followUp(a *command.App, cmd *cobra.Command, cfg *config.Config) string {
	if a.Connector != nil && NeedsTakeover(cmd.Context(), a, cfg) {
		return takeoverAfterInit(a, cmd, cfg)
	}
	run := walpost.Run
	if len(cfg.Kafka.Brokers) == 0 && cfg.Sink == config.SinkKafka {
		run = walpost.RunBrokers
	}
	if cfg.Postgres.Snapshot == config.SnapshotInitial { // the relay's role may be unable to read that the snapshot is owed
		return a.Textf("%s --snapshot initial", run)
	}
	return a.Textf("%s", run)
}

// fitsConnector refuses what init cannot do for a connector.
func fitsConnector(a *command.App, cfg *config.Config, f initFlags) error {
	switch {
	case a.Connector == nil:
		return nil
	case f.createTable:
		return cli.UsageError("--create-table creates walpost's default table, but the connector expects its own columns",
			"create the table that the connector expects, and run init without --create-table")
	case f.print && a.SelectsByLists(cfg) && cfg.Origin("postgres.tables") == "default":
		return cli.UsageError("--print cannot determine which tables the connector selects, because it does not connect to the database",
			"omit --print, or use literal table names in table.include.list")
	}
	return nil
}
