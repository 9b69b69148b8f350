package recovercmd

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
)

// NewKafkaOnly returns the command "walpost kafka-only".
func NewKafkaOnly(a *command.App) *cobra.Command {
	var reason string
	var plan bool
	cmd := &cobra.Command{
		Use:   "kafka-only [flags]",
		Short: "List events that Kafka has but the database lost",
		Long: `After a restore, or a failover to a lagging standby, Kafka can have events whose
transactions the database has lost. walpost cannot retract them. This command lists them
so that you can compensate, with the lowest version that each aggregate's next event
must have.`,
		Example: `  walpost kafka-only
  walpost kafka-only -o json | jq -r '.list[].event_id'
  walpost kafka-only --close "refunded, ticket 4711"`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return KafkaOnly(cmd.Context(), a, reason, plan)
		},
	}
	cmd.Flags().StringVar(&reason, "close", "", "mark the events as resolved, for this `reason`")
	cmd.Flags().BoolVar(&plan, "plan", false, "with --close: show what would happen without changing anything")
	command.AddRelayFlags(cmd)
	return cmd
}

// reportKafkaOnly is an event for scripts; or several that are not named.
type reportKafkaOnly struct {
	EventID   string    `json:"event_id"`
	Key       string    `json:"key"`
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Events    int64     `json:"events"` // above 1: the number of events from that offset on, which are not named one by one
	Time      time.Time `json:"time"`
	Uncertain bool      `json:"uncertain"` // not compared with the outbox table
}

// reportVersion is an aggregate whose versions would be given twice.
type reportVersion struct {
	Topic string `json:"topic"`
	Key   string `json:"key"`
	Next  int64  `json:"next_version"` // of the next event, at least
}

func reportVersions(list []checkpoint.KafkaOnly) []reportVersion {
	versions := []reportVersion{}
	known := make(map[[2]string]int)
	for _, e := range list {
		if e.Version <= 0 {
			continue
		}
		i, ok := known[[2]string{e.Topic, e.Key}]
		if !ok {
			i = len(versions)
			known[[2]string{e.Topic, e.Key}] = i
			versions = append(versions, reportVersion{Topic: e.Topic, Key: e.Key})
		}
		versions[i].Next = max(versions[i].Next, e.Version+1)
	}
	return versions
}

func printKafkaOnly(a *command.App, sum checkpoint.KafkaOnlySummary, list []checkpoint.KafkaOnly) error {
	versions := reportVersions(list)
	if a.JSON() {
		out := make([]reportKafkaOnly, len(list))
		for i, e := range list {
			out[i] = reportKafkaOnly{e.EventID, e.Key, e.Topic, e.Partition, e.Offset, e.Events, e.Time.UTC(), e.Uncertain}
		}
		return cli.WriteJSON(a.Stdout, struct {
			Events    int64             `json:"events"`
			Uncertain int64             `json:"uncertain"`
			List      []reportKafkaOnly `json:"list"`
			Versions  []reportVersion   `json:"versions"`
		}{sum.Events, sum.Uncertain, out, versions})
	}
	table := cli.NewTable(cli.Verbatim(a.Stdout))
	table.Row("TIME", "TOPIC", "PARTITION", "OFFSET", "KEY", "EVENT")
	for _, e := range list {
		id := cli.Printable([]byte(e.EventID))
		if e.EventID == "" {
			id = fmt.Sprintf("%d events from here on", e.Events)
		}
		if e.Uncertain {
			id += " (not compared with the table)"
		}
		table.Row(e.Time.UTC().Format(time.RFC3339), e.Topic, strconv.Itoa(int(e.Partition)), strconv.FormatInt(e.Offset, 10), cli.Printable([]byte(e.Key)), id)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(a.Stdout, sum); err != nil || len(versions) == 0 {
		return err
	}
	_, _ = fmt.Fprintln(a.Stdout, "\nConsumers drop new events of these aggregates as stale, if their version is below this one:")
	table = cli.NewTable(cli.Verbatim(a.Stdout))
	table.Row("TOPIC", "KEY", "NEXT VERSION")
	for _, v := range versions {
		table.Row(v.Topic, cli.Printable([]byte(v.Key)), strconv.FormatInt(v.Next, 10))
	}
	return table.Flush()
}
