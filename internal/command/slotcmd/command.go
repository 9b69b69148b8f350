package slotcmd

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/command"
)

// New returns the command "walpost slot".
func New(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "slot",
		Short: "Advance or drop the replication slot",
		Args:  command.NoCommand,
		RunE:  command.ShowHelp,
	}
	sub := func(c *cobra.Command, run func(*slotRun, context.Context) error) {
		f := &Options{}
		c.Args = command.NoArgs
		c.RunE = func(cmd *cobra.Command, _ []string) error { return onSlot(cmd.Context(), a, f, run) }
		flags := c.Flags()
		if strings.HasPrefix(c.Use, "advance") {
			flags.StringVar(&f.To, "to", "", "new position, as an `LSN`; the end of the WAL by default")
		}
		flags.BoolVar(&f.Gap, "leave-gap", false, "record unpublished events as a gap, for \"walpost recover\" to backfill")
		flags.BoolVar(&f.Skip, "skip-undelivered", false, "give up unpublished events; cleanup treats their rows as published")
		flags.StringVar(&f.Reason, "reason", "", "reason, stored in walpost.gap")
		flags.BoolVar(&f.Plan, "plan", false, "show what would happen without changing anything")
		flags.DurationVar(&f.Wait, "wait", time.Minute, "time limit for reading the WAL to count the events, and for a successor to publish them")
		cmd.AddCommand(c)
	}
	sub(&cobra.Command{
		Use:   "advance [flags]",
		Short: "Move the slot forward to free WAL",
		Long: `Move the slot forward so that PostgreSQL can remove the WAL before it. Stop the relay
first. The command refuses to pass unpublished events: publish them with "walpost
drain", or choose --leave-gap or --skip-undelivered.`,
		Example: `  walpost slot advance --plan
  walpost slot advance --skip-undelivered --reason "load test"
  walpost slot advance --to 0/5A3F2B8`,
	}, (*slotRun).advance)
	sub(&cobra.Command{
		Use:   "drop [flags]",
		Short: "Drop the slot permanently",
		Long: `Drop the slot of an outbox that walpost no longer publishes. The command refuses while a
relay uses the slot, or while events are unpublished or quarantined: publish them, or
choose --leave-gap, which leaves them to the next slot, or --skip-undelivered.

Events count as published if another slot or cursor has published them to the same topics.
With the flag --source poll, the command drops a polling cursor.`,
		Example: `  walpost slot drop --plan
  walpost slot drop --reason "the service is retired"`,
	}, (*slotRun).drop)
	return cmd
}
