package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/checkcmd"
	"github.com/walpost/walpost/internal/command/cleanupcmd"
	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/command/configcmd"
	"github.com/walpost/walpost/internal/command/debeziumcmd"
	"github.com/walpost/walpost/internal/command/drillcmd"
	"github.com/walpost/walpost/internal/command/initcmd"
	"github.com/walpost/walpost/internal/command/locatecmd"
	"github.com/walpost/walpost/internal/command/maintenancecmd"
	"github.com/walpost/walpost/internal/command/peekcmd"
	"github.com/walpost/walpost/internal/command/probecmd"
	"github.com/walpost/walpost/internal/command/quarantinecmd"
	"github.com/walpost/walpost/internal/command/recovercmd"
	"github.com/walpost/walpost/internal/command/replaycmd"
	"github.com/walpost/walpost/internal/command/requirecmd"
	"github.com/walpost/walpost/internal/command/slotcmd"
	"github.com/walpost/walpost/internal/command/statuscmd"
	"github.com/walpost/walpost/internal/command/verifycmd"
	"github.com/walpost/walpost/internal/config"
)

// commands are the subcommands. commandGroups orders them for the help.
func commands(a *app) []*cobra.Command {
	shared := &a.App
	return []*cobra.Command{
		newRunCommand(a),
		checkcmd.New(shared),
		cleanupcmd.New(shared),
		cleanupcmd.NewHold(shared),
		comparecmd.New(shared),
		configcmd.New(shared),
		debeziumcmd.New(shared),
		drillcmd.New(shared),
		initcmd.New(shared),
		locatecmd.New(shared),
		maintenancecmd.New(shared),
		peekcmd.New(shared),
		probecmd.New(shared, func() *cobra.Command { return newRootCommand(&app{}) }),
		quarantinecmd.New(shared),
		recovercmd.New(shared),
		recovercmd.NewKafkaOnly(shared),
		replaycmd.New(shared),
		requirecmd.New(shared),
		slotcmd.New(shared),
		slotcmd.NewDrain(shared),
		slotcmd.NewGuard(shared),
		statuscmd.New(shared),
		verifycmd.New(shared),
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
found problems, 4 an operator must decide, 5 another instance took over.

Manual: https://github.com/walpost/walpost#documentation`,
		Example: `  walpost init --dsn postgres://owner@db/shop --create-table
  walpost run --dsn postgres://walpost@db/shop --brokers kafka:9092
  walpost status --dsn postgres://walpost@db/shop`,
		Args:              command.NoCommand,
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
		return command.ShowHelp(cmd, args)
	}
	root.SetIn(a.Stdin)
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
	flags.VarP(&command.Choice{At: &a.Format, Values: []string{command.FormatTable, command.FormatJSON}}, "output", "o", "output format")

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
