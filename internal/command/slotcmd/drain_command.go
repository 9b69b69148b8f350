package slotcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/command"
)

// NewDrain returns the command "walpost drain".
func NewDrain(a *command.App) *cobra.Command {
	var wait time.Duration
	var plan bool
	cmd := &cobra.Command{
		Use:   "drain [flags]",
		Short: "Publish everything committed so far, then exit",
		Long: `Wait until every event committed so far is in Kafka or in quarantine, and the slot has
confirmed it. If no relay is running, drain publishes the events itself. Use it before
an upgrade, a move to another server or "walpost slot drop".`,
		Example: `  walpost drain
  walpost drain --wait 1h && pg_ctl stop`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return onSlot(cmd.Context(), a, &Options{Wait: 30 * time.Second}, func(r *slotRun, ctx context.Context) error { return r.drain(ctx, wait, plan) })
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Minute, "how long to wait for the events to be published")
	cmd.Flags().BoolVar(&plan, "plan", false, "show what would happen without changing anything")
	command.AddRelayFlags(cmd)
	return cmd
}
