package cleanupcmd

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
)

// NewHold returns the command "walpost hold".
func NewHold(a *command.App) *cobra.Command {
	f := &HoldOptions{}
	cmd := &cobra.Command{
		Use:   "hold",
		Short: "Exempt outbox rows from cleanup (legal hold)",
		Long: `A legal hold keeps the outbox rows of a tenant, an aggregate or an aggregate type,
however old they are. It applies to every relay and cleanup of the database.`,
		Args: command.NoCommand,
		RunE: command.ShowHelp,
	}
	add := &cobra.Command{
		Use:   "add [flags]",
		Short: "Place a legal hold",
		Example: `  walpost hold add --aggregate order/4711 --reason "litigation"
  walpost hold add --tenant acme --until 2027-06-30 --reason "audit"`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return AddHold(cmd.Context(), a, f) },
	}
	flags := add.Flags()
	flags.StringVar(&f.Aggregate, "aggregate", "", "keep the rows of this aggregate, or of this aggregate type: `TYPE[/ID]`")
	flags.StringVar(&f.Tenant, "tenant", "", "keep the rows with this value in the column tenant_id or tenant, or in a table's constant header of that name")
	flags.StringVar(&f.Until, "until", "", "date or `time` at which the hold expires, or its duration; never by default")
	flags.StringVar(&f.Reason, "reason", "", "reason, shown by \"walpost hold list\"")
	flags.BoolVar(&f.Plan, "plan", false, "show what would happen without changing anything")
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the legal holds",
		Example: `  walpost hold list`,
		Args:    command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runOnHolds(cmd.Context(), a, func(s *command.Session) error { return listHolds(cmd.Context(), s) })
		},
	}
	remove := &cobra.Command{
		Use:     "remove ID",
		Short:   "Lift a legal hold",
		Example: `  walpost hold remove 3 --reason "case closed"`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return RemoveHold(cmd.Context(), a, f, args[0])
		},
	}
	remove.Flags().StringVar(&f.Reason, "reason", "", "why the hold is lifted")
	remove.Flags().BoolVar(&f.Plan, "plan", false, "show what would happen without changing anything")
	cmd.AddCommand(add, list, remove)
	return cmd
}

type reportHold struct {
	ID        int64      `json:"id"`
	Tenant    *string    `json:"tenant"`
	Type      *string    `json:"aggregate_type"`
	Aggregate *string    `json:"aggregate_id"`
	Until     *time.Time `json:"until"` // null: until it is removed
	Reason    string     `json:"reason"`
	By        string     `json:"by"`
	Since     time.Time  `json:"since"`
}

func listHolds(ctx context.Context, s *command.Session) error {
	list, err := checkpoint.RetentionHolds(ctx, s.Conn)
	if err != nil {
		return err
	}
	if s.JSON() {
		out := make([]reportHold, len(list))
		for i, h := range list {
			out[i] = reportHold{h.ID, words.NilIfEmpty(h.Tenant), words.NilIfEmpty(h.AggregateType), words.NilIfEmpty(h.Aggregate), diagnose.Instant(h.Until), h.Reason, h.By, h.Since.UTC()}
		}
		return cli.WriteJSON(s.Stdout, struct {
			Holds []reportHold `json:"holds"`
		}{out})
	}
	if len(list) == 0 {
		return s.Say("there are no legal holds")
	}
	t := cli.NewTable(cli.Verbatim(s.Stdout))
	t.Row("ID", "SINCE", "SCOPE", "REASON", "BY")
	for i := range list {
		h := &list[i]
		t.Row(strconv.FormatInt(h.ID, 10), h.Since.UTC().Format(time.RFC3339), HoldText(h), h.Reason, h.By)
	}
	return t.Flush()
}
