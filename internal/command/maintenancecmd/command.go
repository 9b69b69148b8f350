package maintenancecmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
)

// New returns the command "walpost maintenance".
func New(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "maintenance",
		Short: "Announce planned work so that delays raise no alerts",
		Long: `During a maintenance window, "walpost status" does not count delays as problems, and the
metric walpost_maintenance is 1 for use in alert rules. Gaps, a lost slot and refused
events are still reported. A change of routing during the window counts as announced.`,
		Args: command.NoCommand,
		RunE: command.ShowHelp,
	}
	var last time.Duration
	var reason string
	var plan bool
	start := &cobra.Command{
		Use:     "start [flags]",
		Short:   "Start a maintenance window, or change its end",
		Example: `  walpost maintenance start --for 30m --reason "broker upgrade"`,
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Start(cmd.Context(), a, last, reason, plan)
		},
	}
	start.Flags().DurationVar(&last, "for", time.Hour, "length of the window, at most 4h")
	start.Flags().StringVar(&reason, "reason", "", "description of the work, shown by \"walpost status\"")
	start.Flags().BoolVar(&plan, "plan", false, "show what would happen without changing anything")
	stop := &cobra.Command{
		Use:     "stop",
		Short:   "Close the maintenance window early",
		Long:    `Close the maintenance window and wait until the relay has noticed.`,
		Example: `  walpost maintenance stop`,
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Stop(cmd.Context(), a)
		},
	}
	config.AddFlags(stop.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" })
	acknowledge := &cobra.Command{
		Use:   "acknowledge [flags]",
		Short: "Accept an unannounced routing change or a recreated slot",
		Long: `"walpost status" reports a change of the topic template, the partitioner or a topic's
partition count until you acknowledge it. The same ends the report of a slot that a
relay has recreated.`,
		Example: `  walpost maintenance acknowledge --reason "orders has 12 partitions on purpose"`,
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Acknowledge(cmd.Context(), a, reason)
		},
	}
	acknowledge.Flags().StringVar(&reason, "reason", "", "why the change is acceptable, for the operator log")
	cmd.AddCommand(start, stop, acknowledge)
	return cmd
}
