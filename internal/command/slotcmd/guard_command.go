package slotcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

// NewGuard returns the command "walpost guard".
func NewGuard(a *command.App) *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use:   "guard [flags]",
		Short: "Monitor retained WAL while no relay is running",
		Long: `Report how close retained WAL is to its limit (max_slot_wal_keep_size or
guard.wal_budget), when it will get there, and what retains it. A running relay reports
the same through "walpost status" and its metrics. Exit code 3 means that you must act
now.`,
		Example: `  walpost guard --once --guard-wal-budget 50GiB
  walpost guard --once --guard-on-critical release`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return onSlot(cmd.Context(), a, &Options{}, func(r *slotRun, ctx context.Context) error { return r.watch(ctx, once) })
		},
	}
	cmd.Flags().BoolVar(&once, "once", false, "check once and exit, for example from cron")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "guard.wal_budget" || o.Name == "guard.on_critical" })
	return cmd
}

func printVerdict(a *command.App, v *guard.Verdict, i *slot.Info) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, command.NewGuardReport(v))
	}
	_, err := fmt.Fprintf(a.Stdout, "%s: %s\n", v.Stage, diagnose.WALText(i, v))
	return err
}
