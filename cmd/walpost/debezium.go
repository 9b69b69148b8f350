package main

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
)

func newDebeziumCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "debezium",
		Short: "Check, convert or take over a Debezium connector",
		Args:  noCommand,
		RunE:  showHelp,
	}
	cmd.AddCommand(newExplainCommand(a), newConvertCommand(a), newCompareCommand(a), newTakeoverCommand(a))
	return cmd
}

// addReadFlags gives a command the options that say how the file is read.
func addReadFlags(cmd *cobra.Command) *cobra.Command {
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool {
		return !config.IsGlobal(o) && strings.HasPrefix(o.Name, "debezium.") && !o.NoFlag
	})
	return cmd
}

func newConvertCommand(a *app) *cobra.Command {
	return addReadFlags(&cobra.Command{
		Use:   "convert FILE [flags]",
		Short: "Convert a connector's configuration to walpost.yaml",
		Long: `Print a walpost.yaml that produces the same records as the connector in FILE. Secrets
are not printed; comments show where to put them.`,
		Example: `  walpost debezium convert connector.json > walpost.yaml
  walpost debezium convert connector.json --worker connect-distributed.properties`,
		Args: oneFile,
		RunE: func(cmd *cobra.Command, args []string) error { return a.convert(cmd, args[0]) },
	})
}

// oneFile is the Args of a command that reads a file.
func oneFile(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] != "" {
		return nil
	}
	return cli.UsageError(fmt.Sprintf("%s takes one file, got %d arguments", cmd.CommandPath(), len(args)),
		fmt.Sprintf("name the connector's file; see %q", cmd.CommandPath()+" --help"))
}

// readConnector reads the file with the options that say how.
func (a *app) readConnector(cmd *cobra.Command, file string) (*connectorconfig.Spec, *connectorconfig.Report, config.Debezium, error) {
	_, d, err := a.connectorSources(cmd, file)
	if err != nil {
		return nil, nil, d, err
	}
	opt, err := a.ReadOptions(cmd.Context(), d)
	if err != nil {
		return nil, nil, d, err
	}
	opt.Config, opt.Lenient = file, true
	spec, report, err := connectorconfig.Read(opt)
	return spec, report, d, err
}

// connectorSources returns the sources of the options that go with a connector's file, and those that say how to read it.
func (a *app) connectorSources(cmd *cobra.Command, file string) (config.Sources, config.Debezium, error) {
	var d config.Debezium
	if err := cmd.Flags().Set("debezium", file); err != nil {
		return config.Sources{}, d, err
	}
	sources := config.Sources{
		Flags: cmd.Flags(), Environ: a.Environ, ReadFile: a.ReadFile,
		Foreign: func(found config.Debezium) ([]config.Value, []config.Warning, error) {
			d = found
			return nil, nil, nil
		},
	}
	_, err := config.Load(sources)
	if err != nil {
		// A walpost.yaml that happens to be here, such as a converted one, must not
		// stand in the way; one that was named must be right.
		sources.ReadFile = func(path string) ([]byte, error) {
			if path == config.DefaultFile || path == config.OtherDefaultFile {
				return nil, fs.ErrNotExist
			}
			return a.ReadFile(path)
		}
		if _, again := config.Load(sources); again != nil {
			return config.Sources{}, d, err
		}
	}
	return sources, d, nil
}

func (a *app) convert(cmd *cobra.Command, file string) error {
	ignored := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(ignored, func(o *config.Option) bool {
		return !strings.HasPrefix(o.Name, "debezium.") && !strings.HasPrefix(o.Name, "log.")
	})
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if ignored.Lookup(flag.Name) != nil {
			a.Warn("convert writes the connector's own settings, and ignores --"+flag.Name, problem.Plain("edit the converted file"))
		}
	})
	spec, report, d, err := a.readConnector(cmd, file)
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
	for _, e := range report.Sorted() {
		if e.Severity == connectorconfig.SeverityDiffers {
			a.Warn(e.Key+": "+e.Does+"; "+e.Difference, e.Remedy())
		}
	}
	return nil
}
