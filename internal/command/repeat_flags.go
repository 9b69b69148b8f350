package command

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/config"
)

// unrepeatedFlags are the flags that only concern the plan, or that the takeover's plan adds itself.
var unrepeatedFlags = []string{"plan", "dry-run", "output", "debezium", "snapshot", "terminate", "slot", "publication"}

// SelectionFlags names the slot and the publication, unless they come from the connector's file.
func (a *App) SelectionFlags(cmd *cobra.Command, cfg *config.Config, slot string) (selection string) {
	if cmd.Flags().Changed("slot") || slot != a.Connector.SlotName {
		selection += " --slot " + shell.Quote(slot)
	}
	if cmd.Flags().Changed("publication") || cfg.Postgres.Publication != a.Connector.PublicationName {
		selection += " --publication " + shell.Quote(cfg.Postgres.Publication)
	}
	return selection
}

// RepeatFlags returns the flags of cmd's command line that are in accepted and hold no secret, quoted for a shell.
func RepeatFlags(cmd *cobra.Command, accepted *pflag.FlagSet, except ...string) (text string) {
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

// SecretFlags returns the flags that RepeatFlags omits because they may hold a secret.
func SecretFlags(cmd *cobra.Command) (names []string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(unrepeatedFlags, f.Name) && config.FlagHasSecret(f) {
			names = append(names, "--"+f.Name)
		}
	})
	return names
}
