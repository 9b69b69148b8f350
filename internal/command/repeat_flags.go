package command

import (
	"slices"
	"strings"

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

// RepeatFlags returns the flags of cmd's command line that are in accepted, as RepeatFlag writes them.
func RepeatFlags(cmd *cobra.Command, accepted *pflag.FlagSet, except ...string) (text string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if accepted.Lookup(f.Name) != nil && !slices.Contains(unrepeatedFlags, f.Name) && !slices.Contains(except, f.Name) {
			text += RepeatFlag(f)
		}
	})
	return text
}

// RepeatFlag returns a given flag with a leading space, quoted for a shell. A placeholder replaces a value that may be a secret.
func RepeatFlag(f *pflag.Flag) (text string) {
	if config.FlagHasSecret(f) {
		return " --" + f.Name + " " + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
	}
	alone := pflag.NewFlagSet("", pflag.ContinueOnError)
	alone.AddFlag(f)
	values, err := alone.GetStringArray(f.Name)
	if err != nil { // the flag has another type
		values = config.FlagValues(f)
	}
	for _, value := range values {
		text += " --" + f.Name
		if f.NoOptDefVal == "" {
			text += " " + shell.Quote(value)
		} else if value != f.NoOptDefVal {
			text += "=" + shell.Quote(value)
		}
	}
	return text
}
