package replaycmd

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/command"
)

// New returns the command "walpost replay".
func New(a *command.App) *cobra.Command {
	f := &Options{}
	cmd := &cobra.Command{
		Use:   "replay [flags]",
		Short: "Republish events from the outbox table",
		Long: `Republish events whose rows are still in the outbox table, with the same id, key,
payload and headers, plus the header walpost-replay. The relay can keep running.
Consumers that deduplicate by id skip these events. To apply them again, see
docs/recipes.md#rebuilding-a-read-model.

A time is a date (2026-12-02), a timestamp (2026-12-02T14:00, UTC by default) or an age
(90m).`,
		Example: `  walpost replay --from 2026-12-02T14:00 --in-topic 'outbox.event.*' --plan
  walpost replay --aggregate order/4711
  walpost replay --from 24h --to-topic outbox.event.rebuild --keep-aggregate-type
  walpost replay --resume k3v9q0x2m5ab`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			selectors := []string{"from", "to", "in-topic", "aggregate", "event", "to-topic", "keep-aggregate-type", "time-column"}
			if i := slices.IndexFunc(selectors, cmd.Flags().Changed); i >= 0 {
				f.Selector = selectors[i]
			}
			f.HasRate = cmd.Flags().Changed("rate")
			return Replay(cmd.Context(), a, f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.From, "from", "", "select events from this `time` on")
	flags.StringVar(&f.To, "to", "", "select events before this `time`")
	flags.StringSliceVar(&f.Topics, "in-topic", nil, "select the events of this `topic`, a name or a pattern with *, ? and [a-z]; repeatable")
	flags.StringArrayVar(&f.Aggregates, "aggregate", nil, "select an aggregate or an aggregate type, as `TYPE[/ID]`; repeatable")
	flags.StringArrayVar(&f.Events, "event", nil, "select the event with this `id`; repeatable")
	flags.StringVar(&f.ToTopic, "to-topic", "", "publish to this `topic` instead")
	flags.BoolVar(&f.KeepAggregateType, "keep-aggregate-type", false, "with --to-topic, add the header aggregate_type where consumers derive it from the topic")
	flags.Float64Var(&f.Rate, "rate", 1000, "events per second; 0 is unlimited")
	flags.BoolVar(&f.Plan, "plan", false, "show what would happen and how much the topics still have, without changing anything")
	flags.StringVar(&f.Resume, "resume", "", "resume the interrupted run with this `name`")
	flags.BoolVar(&f.Overwrite, "overwrite", false, "allow a compacted topic, where an old event becomes the latest value of its key")
	flags.BoolVar(&f.WithoutQuarantined, "without-quarantined", false, "skip aggregates that have quarantined events")
	flags.StringVar(&f.TimeColumn, "time-column", "", "`column` with the time of a row; by default the column that the server fills from its clock, or else the commit time")
	flags.DurationVar(&f.Wait, "wait", 10*time.Second, "time limit for the relay's confirmation, and for reading the topics with --plan")
	command.AddRelayFlags(cmd)
	return cmd
}
