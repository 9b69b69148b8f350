package debeziumcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/command/takeovercmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/start"
)

// New returns the command "walpost debezium".
func New(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "debezium",
		Short: "Check, convert or take over a Debezium connector",
		Args:  command.NoCommand,
		RunE:  command.ShowHelp,
	}
	cmd.AddCommand(newExplainCommand(a), newConvertCommand(a), comparecmd.NewForDebezium(a), takeovercmd.New(a))
	return cmd
}

// addReadFlags gives a command the options that say how the file is read.
func addReadFlags(cmd *cobra.Command) *cobra.Command {
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool {
		return !config.IsGlobal(o) && strings.HasPrefix(o.Name, "debezium.") && !o.NoFlag
	})
	return cmd
}

func newConvertCommand(a *command.App) *cobra.Command {
	return addReadFlags(&cobra.Command{
		Use:   "convert FILE [flags]",
		Short: "Convert a connector's configuration to walpost.yaml",
		Long: `Print a walpost.yaml that produces the same records as the connector in FILE. Secrets
are not printed; comments show where to put them.`,
		Example: `  walpost debezium convert connector.json > walpost.yaml
  walpost debezium convert connector.json --worker connect-distributed.properties`,
		Args: command.OneFile,
		RunE: func(cmd *cobra.Command, args []string) error { return convert(a, cmd, args[0]) },
	})
}

func convert(a *command.App, cmd *cobra.Command, file string) error {
	ignored := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(ignored, func(o *config.Option) bool {
		return !strings.HasPrefix(o.Name, "debezium.") && !strings.HasPrefix(o.Name, "log.")
	})
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if ignored.Lookup(flag.Name) != nil {
			a.Warn("convert writes the connector's own settings, and ignores --"+flag.Name, problem.Plain("edit the converted file"))
		}
	})
	spec, report, d, err := a.ReadConnector(cmd, file)
	if err != nil {
		return err
	}
	from := file
	if d.Worker != "" {
		from += " and " + d.Worker
	}
	if err := connectorconfig.Convert(cli.Verbatim(a.Stdout), spec, from); err != nil {
		return err
	}
	unnamed := func(o connectorconfig.Overlay) bool {
		return o.Name == "postgres.publication" && o.Origin == connectorconfig.DefaultOrigin
	}
	if spec.PublicationAutocreate == "all_tables" && slices.ContainsFunc(spec.Overlay(), unnamed) {
		a.Note(fmt.Sprintf("unless Debezium or a DBA has created publication %s, set postgres.publication to %s",
			spec.PublicationName, start.OwnPublication(spec.SlotName)))
	}
	for _, e := range report.Sorted() {
		if e.Severity == connectorconfig.SeverityDiffers {
			a.Warn(e.Key+": "+e.Does+"; "+e.Difference, e.Hint)
		}
	}
	return nil
}
