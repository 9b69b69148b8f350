package takeovercmd

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/takeover"
)

// planCommands returns the commands that the plan prints for a slot. Each has those of the operator's flags that it accepts.
func planCommands(a *command.App, cmd *cobra.Command, cfg *config.Config, f takeoverFlags, slot string) takeover.Commands {
	selection := a.SelectionFlags(cmd, cfg, slot)
	var once string
	if f.snapshot != "" {
		once += " --snapshot " + shell.Quote(f.snapshot)
	}
	if f.terminate && slot == cfg.Postgres.Slot {
		once += " --terminate"
	}
	globalFlags := cmd.Root().PersistentFlags()
	file := shell.Quote(config.Mask(cfg.Debezium.Config, false))
	return takeover.Commands{
		Init:     "walpost init --debezium " + file + command.RepeatFlags(cmd, globalFlags, "dsn") + selection,
		Takeover: "walpost debezium takeover " + file + command.RepeatFlags(cmd, cmd.Flags()) + once + selection,
		Status:   "walpost status --debezium " + file + command.RepeatFlags(cmd, globalFlags) + selection,
		Run:      "walpost run --debezium " + file + command.RepeatFlags(cmd, settingFlags(cmd)) + selection,
	}
}

// compareCommand returns the comparison that has the plan's settings.
func compareCommand(a *command.App, cmd *cobra.Command, cfg *config.Config) walpost.Command {
	flags := command.RepeatFlags(cmd, settingFlags(cmd)) + a.SelectionFlags(cmd, cfg, cfg.Postgres.Slot)
	return walpost.Compare.With(config.Mask(cfg.Debezium.Config, false)).For(flags)
}

// settingFlags returns the flags that "walpost run" accepts.
func settingFlags(cmd *cobra.Command) *pflag.FlagSet {
	settings := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(settings, config.IsLocal)
	settings.AddFlagSet(cmd.Root().PersistentFlags())
	return settings
}
