package main

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/takeover"
)

// unrepeatedFlags are the flags that only concern the plan, or that planCommands adds itself.
var unrepeatedFlags = []string{"plan", "dry-run", "output", "debezium", "snapshot", "terminate", "slot", "publication"}

// planCommands returns the commands that the plan prints for a slot. Each has those of the operator's flags that it accepts.
func (a *app) planCommands(cmd *cobra.Command, cfg *config.Config, f takeoverFlags, slot string) takeover.Commands {
	selection := a.selectionFlags(cmd, cfg, slot)
	var once string
	if f.snapshot != "" {
		once += " --snapshot " + shell.Quote(f.snapshot)
	}
	if f.terminate && slot == cfg.Postgres.Slot {
		once += " --terminate"
	}
	globalFlags := cmd.Root().PersistentFlags()
	runFlags := newRunCommand(a).Flags()
	runFlags.AddFlagSet(globalFlags)
	file := shell.Quote(config.Mask(cfg.Debezium.Config, false))
	return takeover.Commands{
		Init:     "walpost init --debezium " + file + repeatFlags(cmd, globalFlags) + selection,
		Takeover: "walpost debezium takeover " + file + repeatFlags(cmd, cmd.Flags()) + once + selection,
		Status:   "walpost status --debezium " + file + repeatFlags(cmd, globalFlags) + selection,
		Run:      "walpost run --debezium " + file + repeatFlags(cmd, runFlags) + selection,
	}
}

// takeoverAfterInit returns the takeover that has init's settings, except its login, which is the owner's.
func (a *app) takeoverAfterInit(cmd *cobra.Command, cfg *config.Config) string {
	next := "walpost debezium takeover " + shell.Quote(config.Mask(cfg.Debezium.Config, false))
	next += repeatFlags(cmd, cmd.Root().PersistentFlags(), "dsn-file") + a.selectionFlags(cmd, cfg, cfg.Postgres.Slot)
	if cmd.Flags().Changed("snapshot") {
		next += " --snapshot " + cfg.Postgres.Snapshot
	}
	if len(cfg.Kafka.Brokers) == 0 {
		next += " --brokers HOST:9092"
	}
	if a.Connector.SlotDropOnStop && cfg.Postgres.Slot == a.Connector.SlotName { // other steps must come first
		next += " --plan"
	}
	return next
}

// compareCommand returns the comparison that has the plan's settings.
func (a *app) compareCommand(cmd *cobra.Command, cfg *config.Config) walpost.Command {
	settings := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(settings, config.IsLocal)
	settings.AddFlagSet(cmd.Root().PersistentFlags())
	flags := repeatFlags(cmd, settings) + a.selectionFlags(cmd, cfg, cfg.Postgres.Slot)
	return walpost.Compare.With(config.Mask(cfg.Debezium.Config, false)).For(flags)
}

// selectionFlags names the slot and the publication, unless they come from the connector's file.
func (a *app) selectionFlags(cmd *cobra.Command, cfg *config.Config, slot string) (selection string) {
	if cmd.Flags().Changed("slot") || slot != a.Connector.SlotName {
		selection += " --slot " + shell.Quote(slot)
	}
	if cmd.Flags().Changed("publication") || cfg.Postgres.Publication != a.Connector.PublicationName {
		selection += " --publication " + shell.Quote(cfg.Postgres.Publication)
	}
	return selection
}

// repeatFlags returns the flags of cmd's command line that are in accepted and hold no secret, quoted for a shell.
func repeatFlags(cmd *cobra.Command, accepted *pflag.FlagSet, except ...string) (text string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if accepted.Lookup(f.Name) == nil || slices.Contains(unrepeatedFlags, f.Name) || slices.Contains(except, f.Name) || config.FlagHasSecret(f) {
			return
		}
		for _, value := range config.FlagValues(f) {
			text += " --" + f.Name
			if f.NoOptDefVal == "" {
				text += " " + shell.Quote(value)
			} else if value != f.NoOptDefVal {
				text += "=" + shell.Quote(value)
			}
		}
	})
	return text
}

// secretFlags returns the flags that repeatFlags omits because they may hold a secret.
func secretFlags(cmd *cobra.Command) (names []string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(unrepeatedFlags, f.Name) && config.FlagHasSecret(f) {
			names = append(names, "--"+f.Name)
		}
	})
	return names
}
