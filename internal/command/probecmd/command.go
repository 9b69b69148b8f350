package probecmd

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
)

// New returns the command "walpost probe".
func New(a *command.App, newRoot func() *cobra.Command) *cobra.Command {
	var ready, standby bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "probe [flags]",
		Short: "Check the local relay, as a container's health check",
		Long: `Query the relay's admin listener, and exit with 0 if the relay is live or the listener is
off. Every failure exits with 1. A relay stays live while PostgreSQL or Kafka is down,
and probe connects to neither.

The address is admin.listen. In a container, probe also reads the flags of the main
process, so it needs none of its own.`,
		Example: `  walpost probe
  walpost probe --ready --admin-listen 127.0.0.1:9000`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if timeout <= 0 {
				return cli.UsageError("--timeout must be more than zero", "use a duration such as --timeout 3s")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			result, err := probe(ctx, a, cmd.Flags(), containerCommand(a, newRoot), ready, standby)
			if err != nil {
				return err
			}
			return a.Say(result)
		},
	}
	cmd.Flags().BoolVar(&ready, "ready", false, "check readiness instead of liveness")
	cmd.Flags().BoolVar(&standby, "standby-ok", false, "like --ready, but a healthy standby passes too")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Second, "how long to wait for the response")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" })
	return cmd
}

// probe returns "live", "ready" or "no_listener" if the check passes.
func probe(ctx context.Context, a *command.App, own *pflag.FlagSet, container *cobra.Command, ready, standby bool) (string, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.Visit(flags.AddFlag)
	optional := false
	if container != nil && !own.Changed("admin-listen") {
		flags.AddFlagSet(container.Flags())
		// Only run always listens. A takeover does once it has the slot, and must not be restarted while it waits.
		optional = container.CommandPath() != "walpost run"
	}
	listen, err := config.LoadAdminListen(config.Sources{Flags: flags, Environ: a.Environ, ReadFile: a.ReadFile, Foreign: a.LocalForeign})
	switch {
	case err != nil || listen == "":
		return "no_listener", err
	case standby:
		return "ready", queryListener(ctx, listen, "/readyz?standby=ok")
	case ready:
		return "ready", queryListener(ctx, listen, "/readyz")
	}
	err = queryListener(ctx, listen, "/livez")
	if optional && errors.Is(err, syscall.ECONNREFUSED) {
		return "no_listener", nil
	}
	return "live", err
}

// containerCommand returns the walpost command that process 1 runs, with its flags parsed, or nil. A health
// check inherits a container's environment and working directory, but not its arguments.
func containerCommand(a *command.App, newRoot func() *cobra.Command) *cobra.Command {
	line, err := a.ReadFile("/proc/1/cmdline")
	if err != nil {
		return nil
	}
	words := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	for i, word := range words { // an init process may come first, as in "docker-init -- /walpost run"
		if filepath.Base(word) != "walpost" {
			continue
		}
		cmd, args, err := newRoot().Find(words[i+1:])
		if err != nil || !cmd.HasParent() || cmd.Name() == "probe" || cmd.ParseFlags(args) != nil {
			continue
		}
		if cmd.Name() == "takeover" && cmd.Flags().Set("debezium", cmd.Flags().Arg(0)) != nil {
			continue
		}
		return cmd
	}
	return nil
}
