package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command/slotcmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

func newGuardCommand(a *app) *cobra.Command {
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
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return slotcmd.Guard(cmd.Context(), &a.App, once, a.printVerdict)
		},
	}
	cmd.Flags().BoolVar(&once, "once", false, "check once and exit, for example from cron")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "guard.wal_budget" || o.Name == "guard.on_critical" })
	return cmd
}

// reportGuard is the JSON of a verdict.
type reportGuard struct {
	Stage       string   `json:"stage"`
	Limit       *string  `json:"limit"`      // the nearer one: slot or budget; null: there is none
	Used        *float64 `json:"used_ratio"` // used share of the limit
	SecondsLeft *float64 `json:"seconds_left"`
	HeldBy      *string  `json:"held_by"` // slot, transaction, other_slot, archiver, wal_keep_size; null: nothing does
}

func newReportGuard(v *guard.Verdict) reportGuard {
	r := reportGuard{Stage: v.Stage.String(), Limit: known(v.Limit), HeldBy: known(string(v.Fault))}
	if v.Limit != "" {
		r.Used = &v.Share
	}
	if v.Left >= 0 {
		r.SecondsLeft = new(v.Left.Seconds())
	}
	return r
}

func (a *app) printVerdict(v *guard.Verdict, i *slot.Info) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, newReportGuard(v))
	}
	_, err := fmt.Fprintf(a.Stdout, "%s: %s\n", v.Stage, diagnosis.WALText(i, v))
	return err
}
