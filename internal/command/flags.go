package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/config"
)

// AddRelayFlags lets a command accept the flags of run. Its short help leaves them out.
func AddRelayFlags(cmd *cobra.Command) {
	relay := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(relay, config.IsLocal)
	relay.VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	cmd.Flags().AddFlagSet(relay)
}

// Choice is a flag with a fixed set of values.
type Choice struct {
	At     *string
	Values []string
}

// Set implements pflag.Value.
func (c *Choice) Set(s string) error {
	for _, v := range c.Values {
		if strings.EqualFold(strings.TrimSpace(s), v) {
			*c.At = v
			return nil
		}
	}
	return fmt.Errorf("want %s", strings.Join(c.Values, " or "))
}

func (c *Choice) String() string { return *c.At }

// Type is the placeholder in help texts.
func (c *Choice) Type() string { return strings.Join(c.Values, "|") }

// AddOfflineFlags lets a command do its work without a running relay. It
// takes the options of run then, which its help leaves out.
func AddOfflineFlags(cmd *cobra.Command, offline *bool) {
	cmd.Flags().BoolVar(offline, "offline", false, "do the work in this process if no relay is running")
	AddRelayFlags(cmd)
}

// ShowHelp is the action of a command that only has subcommands.
func ShowHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// NoCommand is the Args of a command that only has subcommands.
func NoCommand(cmd *cobra.Command, args []string) error {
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

// NoArgs is the Args of a command that takes flags only.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return cli.UsageError(
		fmt.Sprintf("%s takes no argument, got %q", cmd.CommandPath(), logging.Scrub(args[0])),
		fmt.Sprintf("options begin with --; see %q", cmd.CommandPath()+" --help"))
}

// OneFile is the Args of a command that reads a file.
func OneFile(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] != "" {
		return nil
	}
	return cli.UsageError(fmt.Sprintf("%s takes one file, got %d arguments", cmd.CommandPath(), len(args)),
		fmt.Sprintf("name the connector's file; see %q", cmd.CommandPath()+" --help"))
}
