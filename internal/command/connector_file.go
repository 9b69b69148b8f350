package command

import (
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
)

// ReadConnector reads the file with the options that say how.
func (a *App) ReadConnector(cmd *cobra.Command, file string) (*connectorconfig.Spec, *connectorconfig.Report, config.Debezium, error) {
	_, d, err := a.ConnectorSources(cmd, file)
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

// ConnectorSources returns the sources of the options that go with a connector's file, and those that say how to read it.
func (a *App) ConnectorSources(cmd *cobra.Command, file string) (config.Sources, config.Debezium, error) {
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
