package drillcmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/drill"
	"github.com/walpost/walpost/internal/command/replaycmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/wire"
)

// childCommand is the hidden command that a drill's children run.
const childCommand = "drill-child"

// New returns the command "walpost drill".
func New(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Inject a fault and check the guarantees",
		Long: `A drill injects a fault and reports which checks passed. It uses its own schema, slot,
publication and topic and removes them afterwards, so it can run on a shared server.`,
		Args: command.NoCommand,
		RunE: command.ShowHelp,
	}
	cmd.AddCommand(newDrillListCommand(a), newDrillRunCommand(a), newDrillCleanCommand(a), newDrillChildCommand(a))
	return cmd
}

func newDrillListCommand(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the drills, and the leftovers of killed drills",
		Example: `  walpost drill list`,
		Args:    command.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return drillList(a, cmd) },
	}
}

func newDrillRunCommand(a *command.App) *cobra.Command {
	events, keep := 200, false
	cmd := &cobra.Command{
		Use:   "run NAME [flags]",
		Short: "Run a drill",
		Long: `Create a temporary schema, slot, publication and topic, inject the fault, and print the
expected and observed result of each check. The exit code is 3 if a check fails.`,
		Example: `  walpost drill run kill-relay-after-ack
  walpost drill run repeat-message --events 50 -o json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.UsageError("drill run takes the name of one drill", problem.Do("see %q for the names", walpost.DrillList))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return drillRun(a, cmd, args[0], events, keep) },
	}
	for _, d := range drill.List() {
		cmd.ValidArgs = append(cmd.ValidArgs, cobra.CompletionWithDesc(d.Name, d.Shows))
	}
	cmd.Flags().IntVar(&events, "events", events, "number of events to commit")
	cmd.Flags().BoolVar(&keep, "keep", keep, "keep the schema, slot, publication and topic; the slot retains WAL until it is dropped")
	command.AddRelayFlags(cmd)
	return cmd
}

func newDrillCleanCommand(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clean",
		Short: "Remove the leftovers of killed or kept drills",
		Long: `Remove the schemas, slots, publications, topics and consumer groups of drills that are
no longer running.`,
		Example: `  walpost drill clean`,
		Args:    command.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return drillClean(a, cmd) },
	}
	command.AddRelayFlags(cmd)
	return cmd
}

func newDrillChildCommand(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: childCommand, Short: "Run a drill's service or relay process", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return drillChild(cmd.Context(), a, args[0]) },
	}
}

func drillOptions(a *command.App, cmd *cobra.Command) (drill.Options, error) {
	var opt drill.Options
	cfg, err := a.Load(config.NeedPostgres | config.NeedSink)
	if err != nil {
		return opt, err
	}
	if err := command.RequireOutboxTable(cfg, "a drill writes rows", problem.Do("omit source: a drill creates its own table, slot and topic")); err != nil {
		return opt, err
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return opt, cli.UsageError("a drill needs Kafka, but no brokers are configured", "set --brokers or WALPOST_BROKERS")
	}
	opt.Brokers, opt.Polls = cfg.Kafka.Brokers, cfg.Source == config.SourcePoll
	if opt.Conn, err = connection.Postgres(cfg); err != nil {
		return opt, &problem.Error{Code: cli.Usage, Err: err}
	}
	security, err := connection.Security(cfg, a.ReadFile)
	if err != nil {
		return opt, &problem.Error{Code: cli.Usage, Err: err}
	}
	opt.TLS = security.TLS
	if opt.SASL, err = security.SASL(); err != nil {
		return opt, &problem.Error{Code: cli.Usage, Err: err}
	}
	if security.OAuth != nil { // the drill's own Kafka clients do not wait for a slow token service
		if _, err := security.OAuth.Token(cmd.Context()); err != nil {
			return opt, err
		}
	}
	if opt.Config, err = json.Marshal(cfg); err != nil {
		return opt, err
	}
	opt.Command = func(role string) (*exec.Cmd, error) {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("locate the walpost executable: %w", err)
		}
		return exec.Command(self, "drill", childCommand, role), nil
	}
	return opt, nil
}

func drillRun(a *command.App, cmd *cobra.Command, name string, events int, keep bool) error {
	if err := drill.Validate(name, events); err != nil {
		return &problem.Error{Code: cli.Usage, Err: err}
	}
	opt, err := drillOptions(a, cmd)
	if err != nil {
		return err
	}
	opt.Events, opt.Keep = events, keep
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	report, err := drill.Run(ctx, name, opt)
	if err != nil {
		return a.NameServer(err, pg.Address(opt.Conn), opt.Brokers)
	}
	if a.JSON() {
		err = cli.WriteJSON(a.Stdout, report)
	} else {
		err = writeDrill(a, report)
	}
	if err != nil {
		return err
	}
	if !report.Held() {
		return &problem.Error{Code: cli.Findings, Err: errors.New("the drill failed at least one check"), Fix: problem.Plain("see the lines that end with FAILED")}
	}
	return nil
}

func writeDrill(a *command.App, r *drill.Report) error {
	t := cli.NewTable(a.Stdout)
	t.Row("CHECK", "EXPECTED", "SEEN", "VERDICT")
	for _, c := range r.Checks {
		verdict := "passed"
		if !c.Held {
			verdict = "FAILED"
		}
		t.Row(c.Must, c.Expected, c.Seen, verdict)
	}
	for _, what := range slices.Sorted(maps.Keys(r.Observed)) {
		t.Row(what, "", r.Observed[what], "")
	}
	if r.Kept {
		t.Row()
		t.Row(a.Textf("kept: %s, topic %s; remove with %s", r.Name, r.Topic, walpost.DrillClean))
	}
	return t.Flush()
}

func drillList(a *command.App, cmd *cobra.Command) error {
	result := struct {
		Drills    []drill.Info `json:"drills"`
		Leftovers []string     `json:"leftovers"`
	}{Drills: drill.List(), Leftovers: []string{}}
	cfg, err := a.Load(0)
	if err != nil {
		return err
	}
	if cfg.Postgres.DSN != "" {
		conn, err := connection.Postgres(cfg)
		if err != nil {
			return &problem.Error{Code: cli.Usage, Err: err}
		}
		left, err := drill.Leftovers(cmd.Context(), conn)
		if err != nil {
			return a.NameServer(err, pg.Address(conn), nil)
		}
		result.Leftovers = append(result.Leftovers, left...)
	}
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, result)
	}
	t := cli.NewTable(a.Stdout)
	for _, i := range result.Drills {
		t.Row(i.Name, i.Shows)
	}
	for _, name := range result.Leftovers {
		t.Row("leftover "+name, a.Textf("remove with %s", walpost.DrillClean))
	}
	return t.Flush()
}

func drillClean(a *command.App, cmd *cobra.Command) error {
	opt, err := drillOptions(a, cmd)
	if err != nil {
		return err
	}
	left, err := drill.Leftovers(cmd.Context(), opt.Conn)
	if err != nil {
		return a.NameServer(err, pg.Address(opt.Conn), nil)
	}
	for _, name := range left {
		if err := drill.Clean(cmd.Context(), opt, name); err != nil {
			return fmt.Errorf("clean up %s: %w", name, a.NameServer(err, pg.Address(opt.Conn), opt.Brokers))
		}
		if !a.JSON() {
			_, _ = fmt.Fprintln(a.Stdout, "removed", name)
		}
	}
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			Removed []string `json:"removed"`
		}{append([]string{}, left...)})
	}
	return nil
}

// drillChild is all that a child process of a drill does. It ends when its standard input ends.
func drillChild(ctx context.Context, a *command.App, role string) error {
	// Ctrl-C goes to the whole process group; the drill says when to end.
	signal.Ignore(os.Interrupt, syscall.SIGTERM)
	in := bufio.NewReader(a.Stdin)
	line, err := in.ReadBytes('\n')
	if err != nil {
		return cli.UsageError("this command is internal to drills", problem.Do("see %q", walpost.DrillHelp))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	intake, stop := context.WithCancelCause(ctx)
	go func() { // ends with the process
		if _, err := in.ReadByte(); err == nil { // told to come to an end
			stop(wire.ErrStopped)
			_, _ = io.Copy(io.Discard, in)
		}
		cancel()
	}()
	var spec drill.Spec
	var cfg config.Config
	if err := json.Unmarshal(line, &spec); err != nil {
		return fmt.Errorf("read the drill's instructions: %w", err)
	}
	if err := json.Unmarshal(spec.Config, &cfg); err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	switch role {
	case drill.RoleService:
		conn, err := connection.Postgres(&cfg)
		if err != nil {
			return err
		}
		return drill.Service(ctx, conn, spec, a.Stdout)
	case drill.RoleRelay:
		return drillRelay(a, intake, ctx, drillConfig(&cfg, spec), spec)
	case drill.RoleReplay:
		return replaycmd.ReplayTopic(ctx, a, drillConfig(&cfg, spec))
	default:
		return cli.UsageError(fmt.Sprintf("unknown role %q", role), problem.Do("see %q", walpost.DrillHelp))
	}
}

// drillConfig is the configuration with the drill's names.
func drillConfig(cfg *config.Config, spec drill.Spec) *config.Config {
	cfg.Postgres.Slot, cfg.Postgres.Publication, cfg.Postgres.Snapshot = spec.Source, spec.Name, config.SnapshotNone
	cfg.Postgres.MarkColumn, cfg.Postgres.Shares = "", 1
	cfg.Postgres.Tables = []config.Table{{Schema: spec.Name, Name: "outbox_events"}}
	cfg.Topic, cfg.Topics = spec.Topic, config.Topics{Partitions: -1, ReplicationFactor: -1}
	cfg.Sink, cfg.Admin, cfg.Debezium, cfg.Retention = config.SinkKafka, config.Admin{}, config.Debezium{}, config.Retention{}
	cfg.Quarantine.Enabled, cfg.Records = true, config.Records{}
	return cfg
}

// drillRelay relays as run does.
func drillRelay(a *command.App, intake, hard context.Context, cfg *config.Config, spec drill.Spec) error {
	log, err := a.NewLogger(cfg)
	if err != nil {
		return err
	}
	defer logging.Flush(log)
	instance, err := wire.New(wire.Options{
		Config: cfg, Outbox: tables.Own(cfg), Stdout: a.Stdout, ReadFile: a.ReadFile, Dial: drill.Via(spec.Proxy), Log: log,
		Metrics: wire.NewMetrics(cfg, "", ""),
	})
	if err != nil {
		return err
	}
	return instance.Run(intake, hard)
}
