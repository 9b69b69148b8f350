package recovercmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

// New returns the command "walpost recover".
func New(a *command.App) *cobra.Command {
	f := Options{}
	cmd := &cobra.Command{
		Use:   "recover [flags]",
		Short: "Backfill missing events from the outbox table",
		Long: `Close the gaps that "walpost status" shows. A gap is a range of events that may be
missing from Kafka, for example after the slot was lost.

recover recreates the slot if necessary, then waits while the relay publishes the
missing rows from the outbox table. It is safe to interrupt and run again. To keep each
aggregate in order, run it before you start the relay.`,
		Example: `  walpost recover --plan
  walpost recover
  walpost recover --confirm "only walpost deletes outbox rows"
  walpost recover --gap 12 --give-up "test data"`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runRecover(a, cmd, f) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.Plan, "plan", false, "show the gaps, the steps and how many events would be sent, without changing anything")
	flags.StringVar(&f.from, "from", "", "publish only rows written since this `time` (2026-12-02T14:00, 90m or all), and give up older ones")
	flags.StringVar(&f.Confirm, "confirm", "", "close only gaps that are backfilled but unproven, with the `reason` why no row was deleted")
	flags.StringVar(&f.GiveUp, "give-up", "", "close a gap without publishing anything, for this `reason`")
	flags.Int64SliceVar(&f.Gaps, "gap", nil, "select gaps by their `numbers`, such as 3,4")
	flags.DurationVar(&f.Wait, "wait", 10*time.Minute, "how long to wait for open transactions that delay a new slot, and then for the relay")
	command.AddOfflineFlags(cmd, &f.Offline)
	return cmd
}

func runRecover(a *command.App, cmd *cobra.Command, f Options) error {
	if f.Plan && f.GiveUp != "" {
		return cli.UsageError("--plan and --give-up cannot be used together", "run it with --plan first")
	}
	if cmd.Flags().Changed("confirm") && (strings.TrimSpace(f.Confirm) == "" || strings.HasPrefix(f.Confirm, "--")) {
		return cli.UsageError("--confirm needs a reason", `add one for the operator log, such as --confirm "only walpost deletes outbox rows"`)
	}
	if f.Confirm != "" && (f.GiveUp != "" || f.from != "") {
		return cli.UsageError("--confirm cannot be used with --give-up or --from", "--confirm closes only gaps that are already backfilled")
	}
	wanted := checkpoint.Wanted{All: f.from == "all"}
	if f.from != "" && !wanted.All {
		from, err := config.ParseTime(f.from, time.Now())
		if err != nil {
			return cli.UsageError("--from: "+err.Error(), `use a timestamp (2026-12-02T14:00, UTC by default), an age (90m) or "all"`)
		}
		if wanted.From = from; from.After(time.Now()) {
			return cli.UsageError("--from: "+from.UTC().Format(time.RFC3339)+" is in the future, so nothing would be published", "a time without a zone is in UTC: add the zone, or use an age such as 90m")
		}
	}
	f.Wanted = wanted
	return Run(cmd.Context(), a, f)
}

// print is the plan.
func (r *recovering) print(ctx context.Context) error {
	steps := r.steps(ctx)
	lacking := r.lacking(ctx)
	cost, unknown := r.cost(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	if r.JSON() {
		return cli.WriteJSON(r.Stdout, struct {
			Gaps        []diagnose.Gap `json:"gaps"`
			Lacking     string         `json:"lacking,omitempty"`
			Steps       []string       `json:"steps"`
			Cost        *Cost          `json:"cost"` // null: not known
			CostUnknown string         `json:"cost_unknown,omitempty"`
		}{diagnose.GapsFrom(r.gaps), lacking, steps, cost, unknown})
	}
	printRecovery(r.Stdout, r.gaps, lacking, steps)
	_, err := fmt.Fprintln(r.Stdout, cli.OneLine(costText(cost, unknown)))
	return err
}

func costText(cost *Cost, unknown string) string {
	if cost == nil {
		return "cost: unknown: " + unknown
	}
	return fmt.Sprintf("cost: sends %s, %d of them again (Kafka has them), and %d after newer events of their aggregates", words.Plural(cost.Events, "event"), cost.Again, cost.BehindNewer)
}

// printRecovery gives each text one line: the relay's role writes the words of a gap.
func printRecovery(w io.Writer, gaps []checkpoint.Gap, lacking string, steps []string) {
	for _, g := range gaps {
		_, _ = fmt.Fprintf(w, "gap %d, recorded %s: %s\n", g.ID, g.NotedAt.UTC().Format(time.RFC3339), cli.OneLine(gaphint.Describe(g)))
		if g.Backfill.Ended() {
			_, _ = fmt.Fprintf(w, "  hint: %s\n", cli.OneLine(gaphint.Remedy(g).String()))
		}
	}
	if lacking != "" {
		_, _ = fmt.Fprintln(w, cli.OneLine(lacking))
	}
	for i, step := range steps {
		_, _ = fmt.Fprintf(w, "%d. %s\n", i+1, cli.OneLine(step))
	}
}
