package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
)

// commands are the subcommands. commandGroups orders them for the help.
func commands(a *app) []*cobra.Command {
	return []*cobra.Command{
		newRunCommand(a),
		newInitCommand(a),
		newCheckCommand(a),
		newRequireEventCommand(a),
		newStatusCommand(a),
		newProbeCommand(a),
		newLocateCommand(a),
		newRecoverCommand(a), newQuarantineCommand(a), newKafkaOnlyCommand(a), newSlotCommand(a), newDrainCommand(a), newMaintenanceCommand(a),
		newOwnCompareCommand(a), newPeekCommand(a), newReplayCommand(a), newVerifyCommand(a), newCleanupCommand(a), newHoldCommand(a), newGuardCommand(a),
		newConfigCommand(a),
		newDebeziumCommand(a),
		newDrillCommand(a),
		newVersionCommand(a),
	}
}

func newRootCommand(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "walpost",
		Short: "Publish a PostgreSQL outbox to Kafka from the WAL",
		Long: `walpost publishes a transactional outbox to Kafka from PostgreSQL's write-ahead
log (WAL). Each event arrives at least once, in commit order per aggregate.

Settings come from flags, then WALPOST_* environment variables, then ./walpost.yaml.
Results go to stdout, everything else to stderr.
Exit codes: 0 success, 1 run-time failure, 2 usage or configuration error, 3 a check
found problems, 4 an operator must decide, 5 another instance took over.`,
		Example: `  walpost init --dsn postgres://owner@db/shop --create-table
  walpost run --dsn postgres://walpost@db/shop --brokers kafka:9092
  walpost status --dsn postgres://walpost@db/shop`,
		Args:              noCommand,
		PersistentPreRun:  a.bind,
		SilenceErrors:     true, // run prints them, in two lines
		SilenceUsage:      true,
		DisableAutoGenTag: true,
	}
	versionWanted := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *versionWanted {
			return a.printVersion()
		}
		return showHelp(cmd, args)
	}
	root.SetIn(a.stdin)
	root.SetOut(cli.Verbatim(a.Stdout))
	root.SetErr(a.Stderr)
	root.SetFlagErrorFunc(flagError)
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { _ = printHelp(c, false) })
	root.SetUsageFunc(func(c *cobra.Command) error { return printHelp(c, false) })

	flags := root.PersistentFlags()
	flags.SortFlags = false
	config.AddFileFlag(flags)
	config.AddFlags(flags, config.IsGlobal)
	a.Format = command.FormatTable
	flags.VarP(&choice{&a.Format, []string{command.FormatTable, command.FormatJSON}}, "output", "o", "output format")

	for _, c := range commands(a) {
		root.AddCommand(c)
	}
	addHelpCommand(root)
	addCompletionCommand(root)
	finishFlags(root)
	registerCompletions(root)
	return root
}

// finishFlags keeps the flags of help texts in the order of the option table, and lets every
// command's flags take the forms that settings take.
func finishFlags(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false
	config.AcceptForms(cmd.Flags())
	config.AcceptForms(cmd.PersistentFlags())
	for _, c := range cmd.Commands() {
		finishFlags(c)
	}
}

// addRelayFlags lets a command accept the flags of run. Its short help leaves them out.
func addRelayFlags(cmd *cobra.Command) {
	relay := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(relay, config.IsLocal)
	relay.VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	cmd.Flags().AddFlagSet(relay)
}

func showHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// noCommand is the Args of a command that only has subcommands.
func noCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := fmt.Sprintf("see %q", cmd.CommandPath()+" --help")
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		hint = fmt.Sprintf("did you mean %q?", cmd.CommandPath()+" "+near[0])
	}
	return cli.UsageError(fmt.Sprintf("unknown command %q", cmd.CommandPath()+" "+logging.Scrub(args[0])), hint)
}

// noArgs is the Args of a command that takes flags only.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return cli.UsageError(
		fmt.Sprintf("%s takes no argument, got %q", cmd.CommandPath(), logging.Scrub(args[0])),
		fmt.Sprintf("options begin with --; see %q", cmd.CommandPath()+" --help"))
}

// flagError makes a usage error of what pflag reports.
func flagError(cmd *cobra.Command, err error) error {
	hint := fmt.Sprintf("see %q", cmd.CommandPath()+" --help")
	if bad, ok := errors.AsType[*config.Error](err); ok {
		hint = bad.Hint()
	}
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		if near, ok := config.Closest(unknown.GetSpecifiedName(), names); ok {
			hint = fmt.Sprintf("did you mean --%s?", near)
		}
	}
	return cli.UsageError(err.Error(), hint)
}

// addHelpCommand adds cobra's command, which completes command names, with --all and an error for an unknown name.
func addHelpCommand(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	cmd := subcommand(root, "help")
	cmd.Short, cmd.Long = "Show help for a command", ""
	cmd.Example = "  walpost help quarantine retry\n  walpost help run --all"
	all := cmd.Flags().Bool("all", false, "list every flag that the command accepts, by subject")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		target, rest, err := root.Find(args)
		if err != nil || len(rest) > 0 {
			return cli.UsageError(fmt.Sprintf("no help for %q", strings.Join(args, " ")), `see "walpost --help" for the commands`)
		}
		return printHelp(target, *all)
	}
}

// addCompletionCommand adds cobra's command, with help texts in the form of the others.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	cmd := subcommand(root, "completion")
	cmd.Short, cmd.Long = "Print a shell completion script", ""
	examples := map[string]string{
		"bash":       "  source <(walpost completion bash)\n  walpost completion bash > /etc/bash_completion.d/walpost",
		"fish":       "  walpost completion fish > ~/.config/fish/completions/walpost.fish",
		"powershell": "  walpost completion powershell | Out-String | Invoke-Expression",
		"zsh":        `  walpost completion zsh > "${fpath[1]}/_walpost"`,
	}
	for _, shell := range cmd.Commands() {
		shell.Short, shell.Long, shell.Example = "Print the completion script for "+shell.Name(), "", examples[shell.Name()]
	}
}

// choice is a flag with a fixed set of values.
type choice struct {
	at     *string
	values []string
}

func (c *choice) Set(s string) error {
	for _, v := range c.values {
		if strings.EqualFold(strings.TrimSpace(s), v) {
			*c.at = v
			return nil
		}
	}
	return fmt.Errorf("want %s", strings.Join(c.values, " or "))
}

func (c *choice) String() string { return *c.at }

// Type is the placeholder in help texts.
func (c *choice) Type() string { return strings.Join(c.values, "|") }

// addOfflineFlags lets a command do its work without a running relay. It
// takes the options of run then, which its help leaves out.
func addOfflineFlags(cmd *cobra.Command, offline *bool) {
	cmd.Flags().BoolVar(offline, "offline", false, "do the work in this process if no relay is running")
	addRelayFlags(cmd)
}
