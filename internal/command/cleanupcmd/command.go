package cleanupcmd

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay/retention"
)

// New returns the command "walpost cleanup".
func New(a *command.App) *cobra.Command {
	f := Options{}
	cmd := &cobra.Command{
		Use:   "cleanup [flags]",
		Short: "Delete published rows from the outbox tables",
		Long: `Delete published outbox rows that are older than retention.published. Rows that are
unpublished, quarantined, in a gap or under a legal hold are kept. A relay with that
setting cleans up on its own; use this command from cron or with another role.

With --aggregate, cleanup deletes only that aggregate's published rows, whatever their
age, and exits with 3 if it has to keep any. See docs/recipes.md#erasing-a-customers-events.

On a terminal, cleanup only shows its plan unless you pass --yes. Elsewhere it deletes
at once unless you pass --plan.`,
		Example: `  walpost cleanup --retention-published 72h --plan
  walpost cleanup --retention-published 72h --yes
  walpost cleanup --aggregate customer/42 --reason "erasure request" --yes
  walpost cleanup --forget-topic outbox.event.cart --reason "service retired"`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Run(cmd.Context(), a, f)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.Plan, "plan", false, "show what would happen without changing anything")
	flags.BoolVar(&f.Yes, "yes", false, "delete rows even when run on a terminal")
	flags.DurationVar(&f.Wait, "wait", 10*time.Second, "how long to wait for the database's other slots to confirm current commits")
	flags.StringArrayVar(&f.Aggregates, "aggregate", nil, "erase the rows of this aggregate, given as `TYPE/ID`; write a slash in TYPE as \\/")
	flags.StringVar(&f.InTable, "in-table", "", "with --aggregate and several outbox tables: the `SCHEMA.TABLE` to erase from")
	flags.StringVar(&f.Forget, "forget-topic", "", "retire this `topic`, which was deleted on purpose or which topics.allow excludes")
	flags.StringVar(&f.Reason, "reason", "", "reason for the operator log; required with --forget-topic")
	config.AddFlags(flags, func(o *config.Option) bool {
		return strings.HasPrefix(o.Name, "retention.") && o.Name != "retention.interval" || o.Name == "admin.listen" || o.Name == "topics.allow"
	})
	for _, rare := range []string{"topics-allow", "retention-partitions-ahead", "admin-listen", "retention-only-walpost-deletes"} {
		flags.Lookup(rare).Hidden = true // the short help omits it
	}
	return cmd
}

// reportCleanup is a table's part for scripts.
type reportCleanup struct {
	Table   string           `json:"table"`
	Rows    int64            `json:"deletable_rows"`
	Oldest  *time.Time       `json:"oldest"` // time of the oldest deletable row
	Newest  *time.Time       `json:"newest"`
	Kept    map[string]int64 `json:"kept_rows"` // by reason
	Blocked *string          `json:"blocked"`   // null: it is not
	Hint    *string          `json:"hint"`
	Dropped []string         `json:"partitions_dropped"`
	Made    []string         `json:"partitions_made"`
}

func printCleanup(a *command.App, steps []string, results []*retention.Result) error {
	if !a.JSON() {
		return a.PrintSteps(steps)
	}
	tables := make([]reportCleanup, len(results))
	for i, r := range results {
		t := reportCleanup{
			Table: r.Table, Rows: r.Deleted.Rows, Kept: make(map[string]int64), Blocked: words.NilIfEmpty(r.Blocked), Hint: words.NilIfEmpty(a.WithFlags(r.Fix)),
			Dropped: append([]string{}, r.Dropped...), Made: append([]string{}, r.Made...),
		}
		if r.Deleted.Rows > 0 && !r.Timeless {
			t.Oldest, t.Newest = new(r.Deleted.Oldest.UTC()), new(r.Deleted.Newest.UTC())
		}
		for why, c := range r.Kept {
			t.Kept[string(why)] = c.Rows
		}
		tables[i] = t
	}
	return cli.WriteJSON(a.Stdout, struct {
		Plan   []string        `json:"plan"`
		Tables []reportCleanup `json:"tables"`
	}{steps, tables})
}
