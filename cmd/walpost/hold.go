package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cleanup"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/replay"
	"github.com/walpost/walpost/internal/retention"
)

// holdFlags are the options of add and remove.
type holdFlags struct {
	tenant, aggregate, until, reason string
	plan                             bool
}

func newHoldCommand(a *app) *cobra.Command {
	f := &holdFlags{}
	cmd := &cobra.Command{
		Use:   "hold",
		Short: "Exempt outbox rows from cleanup (legal hold)",
		Long: `A legal hold keeps the outbox rows of a tenant, an aggregate or an aggregate type,
however old they are. It applies to every relay and cleanup of the database.`,
		Args: noCommand,
		RunE: showHelp,
	}
	add := &cobra.Command{
		Use:   "add [flags]",
		Short: "Place a legal hold",
		Example: `  walpost hold add --aggregate order/4711 --reason "litigation"
  walpost hold add --tenant acme --until 2027-06-30 --reason "audit"`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.addHold(cmd.Context(), f) },
	}
	flags := add.Flags()
	flags.StringVar(&f.aggregate, "aggregate", "", "keep the rows of this aggregate, or of this aggregate type: `TYPE[/ID]`")
	flags.StringVar(&f.tenant, "tenant", "", "keep the rows with this value in the column tenant_id or tenant")
	flags.StringVar(&f.until, "until", "", "date or `time` at which the hold expires, or its duration; never by default")
	flags.StringVar(&f.reason, "reason", "", "reason, shown by \"walpost hold list\"")
	flags.BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the legal holds",
		Example: `  walpost hold list`,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.onHolds(cmd.Context(), func(ctx context.Context, conn *pgx.Conn, _ *config.Config) error { return a.listHolds(ctx, conn) })
		},
	}
	remove := &cobra.Command{
		Use:     "remove ID",
		Short:   "Lift a legal hold",
		Example: `  walpost hold remove 3 --reason "case closed"`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.removeHold(cmd.Context(), f, args[0]) },
	}
	remove.Flags().StringVar(&f.reason, "reason", "", "why the hold is lifted")
	remove.Flags().BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
	cmd.AddCommand(add, list, remove)
	return cmd
}

// onHolds connects, and says what is missing where there is no table.
func (a *App) onHolds(ctx context.Context, do func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	conn, err := a.operatorConn(ctx, cfg, "hold")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err = do(ctx, conn, cfg); errors.Is(err, checkpoint.ErrNoStore) {
		hint := `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`
		if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
			hint = `use a role that may change holds, which the relay's role should not. It needs the grants of "walpost init --grant-relay ROLE", and: ` +
				"grant select, insert, delete on walpost.hold to " + pg.QuoteIdent(conn.Config().User)
		}
		return &cli.Exit{Code: cli.Usage, Err: err, HintText: hint}
	}
	return err
}

func (a *App) addHold(ctx context.Context, f *holdFlags) error {
	h := checkpoint.RetentionHold{Tenant: f.tenant, Reason: f.reason, By: operator()}
	if f.aggregate != "" {
		of, err := replay.ParseAggregate(f.aggregate)
		if err != nil {
			return cli.UsageError("--aggregate: "+err.Error(), "for example order/4711")
		}
		h.AggregateType, h.Aggregate = of.Type, of.ID
	}
	if h.Tenant == "" && h.AggregateType == "" {
		return cli.UsageError("which rows?", "name --aggregate or --tenant")
	}
	if err := needReason(f.reason, f.plan); err != nil {
		return err
	}
	if f.until != "" {
		at, err := config.ParseTime(f.until, time.Now())
		if d, notDuration := config.ParseDuration(f.until); err == nil && notDuration == nil {
			at = time.Now().Add(d)
		}
		if err != nil {
			return cli.UsageError("--until: "+err.Error(), "write 2027-06-30, 2027-06-30T14:00 or a duration such as 90d")
		}
		if !at.After(time.Now()) {
			return cli.UsageError(fmt.Sprintf("--until: %q is not a time to come", f.until), "write 2027-06-30, or 2027-06-30T14:00, in UTC or with a zone")
		}
		h.Until = at
	}
	op := operation{reason: f.reason, plan: []string{"keep the rows of " + holdText(&h)}}
	if f.plan {
		return a.printSteps(op.plan)
	}
	return a.onHolds(ctx, func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
		return a.operate(ctx, conn, cfg.Postgres.Slot, op, func(ctx context.Context, _ string) (string, error) {
			id, err := checkpoint.AddRetentionHold(ctx, conn, h)
			if errors.Is(err, checkpoint.ErrNoStore) {
				return "", err
			}
			if err != nil {
				return "", ops.Exit(pg.Describe(err))
			}
			covers := "its rows could not be counted"
			if rows, err := a.countHeld(ctx, conn, cfg, id); err == nil {
				if covers = "it covers " + health.Plural(int64(rows), "row") + " now"; rows > mostHeld {
					covers = fmt.Sprintf("it covers more than %d rows now", mostHeld)
				}
				if rows == 0 {
					a.warn(fmt.Sprintf("hold %d covers no row of the configured tables yet", id),
						fmt.Sprintf(`names are case sensitive. If one is misspelt, add the right hold, and end this one: "walpost hold remove %d --reason WHY"`, id))
				}
			}
			return fmt.Sprintf("hold %d: no row of %s is deleted from now on; %s", id, holdText(&h), covers), nil
		})
	})
}

// mostHeld rows of a new hold are counted.
const mostHeld = 1000

// countHeld counts them, and one more.
func (a *App) countHeld(ctx context.Context, conn *pgx.Conn, cfg *config.Config, id int64) (int, error) {
	translation, err := a.readOnlyTranslation(ctx, cfg, conn.Config())
	if err != nil {
		return 0, err
	}
	tables, err := cleanup.Tables(ctx, conn, translation, cfg.Retention.TimeColumn)
	if err != nil {
		return 0, err
	}
	return retention.CountHeld(ctx, conn, tables, id, mostHeld+1)
}

func holdText(h *checkpoint.RetentionHold) string {
	text := ""
	switch {
	case h.Aggregate != "":
		text = "aggregate " + cli.Printable([]byte(h.AggregateType+"/"+h.Aggregate))
	case h.AggregateType != "":
		text = "aggregate type " + cli.Printable([]byte(h.AggregateType))
	}
	if h.Tenant != "" {
		if text != "" {
			text += " of "
		}
		text += "tenant " + cli.Printable([]byte(h.Tenant))
	}
	if !h.Until.IsZero() {
		text += " until " + h.Until.UTC().Format(time.RFC3339)
	}
	return text
}

func (a *App) removeHold(ctx context.Context, f *holdFlags, number string) error {
	id, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return cli.UsageError(fmt.Sprintf("%q is not the number of a hold", number), `"walpost hold list" shows them`)
	}
	if err := needReason(f.reason, f.plan); err != nil {
		return err
	}
	op := operation{reason: f.reason, plan: []string{fmt.Sprintf("end hold %d: its rows are deleted when they are old enough", id)}}
	if f.plan {
		return a.printSteps(op.plan)
	}
	return a.onHolds(ctx, func(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
		return a.operate(ctx, conn, cfg.Postgres.Slot, op, func(ctx context.Context, _ string) (string, error) {
			removed, err := checkpoint.RemoveRetentionHold(ctx, conn, id)
			if err == nil && !removed {
				return "", &cli.Exit{Code: cli.Findings, Err: fmt.Errorf("there is no hold %d", id), HintText: `"walpost hold list" shows them`}
			}
			return fmt.Sprintf("hold %d has ended", id), err
		})
	})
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

func (a *app) listHolds(ctx context.Context, conn *pgx.Conn) error {
	list, err := checkpoint.RetentionHolds(ctx, conn)
	if err != nil {
		return err
	}
	if a.json() {
		out := make([]reportHold, len(list))
		for i, h := range list {
			out[i] = reportHold{h.ID, known(h.Tenant), known(h.AggregateType), known(h.Aggregate), nil, h.Reason, h.By, h.Since.UTC()}
			if !h.Until.IsZero() {
				out[i].Until = new(h.Until.UTC())
			}
		}
		return cli.WriteJSON(a.stdout, struct {
			Holds []reportHold `json:"holds"`
		}{out})
	}
	if len(list) == 0 {
		return a.say("there is no hold")
	}
	t := cli.NewTable(a.stdout)
	t.Row("ID", "SINCE", "ROWS OF", "REASON", "BY")
	for i := range list {
		h := &list[i]
		t.Row(strconv.FormatInt(h.ID, 10), h.Since.UTC().Format(time.RFC3339), holdText(h), h.Reason, h.By)
	}
	return t.Flush()
}
