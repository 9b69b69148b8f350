package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cleanup"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retention"
)

// cleanupFlags are the options of cleanup.
type cleanupFlags struct {
	plan, yes bool
	wait      time.Duration
	forget    string // a topic
	reason    string
}

func newCleanupCommand(a *app) *cobra.Command {
	f := cleanupFlags{}
	cmd := &cobra.Command{
		Use:   "cleanup [flags]",
		Short: "Delete published rows from the outbox tables",
		Long: `Delete published outbox rows that are older than retention.published. Rows that are
unpublished, quarantined, in a gap or under a legal hold are kept. A relay with that
setting cleans up on its own; use this command from cron or with another role.

On a terminal, cleanup only shows its plan unless you pass --yes. Elsewhere it deletes
at once unless you pass --plan.`,
		Example: `  walpost cleanup --retention-published 72h --plan
  walpost cleanup --retention-published 72h --yes
  walpost cleanup --forget-topic outbox.event.cart --reason "service retired"`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.cleanup(cmd.Context(), f, a.printCleanup) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.plan, "plan", false, "show what would happen without changing anything")
	flags.BoolVar(&f.yes, "yes", false, "delete rows even when run on a terminal")
	flags.DurationVar(&f.wait, "wait", 10*time.Second, "how long to wait for the database's other slots to confirm current commits")
	flags.StringVar(&f.forget, "forget-topic", "", "stop keeping rows for this `topic`, which was deleted on purpose")
	flags.StringVar(&f.reason, "reason", "", "with --forget-topic: why the topic was deleted")
	config.AddFlags(flags, func(o *config.Option) bool {
		return strings.HasPrefix(o.Name, "retention.") && o.Name != "retention.interval" || o.Name == "admin.listen"
	})
	return cmd
}

// cleanup deletes the rows that are old enough, or shows the plan.
func (a *App) cleanup(ctx context.Context, f cleanupFlags, show func(steps []string, planned []*retention.Result) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if err := needsTable(cfg, "there is nothing to clean up", "PostgreSQL removes the messages with its WAL"); err != nil {
		return err
	}
	if f.forget != "" {
		return a.forgetTopic(ctx, cfg, f)
	}
	if cfg.Retention.Published == 0 {
		return cli.UsageError("nothing says how long published rows stay", "set retention.published, or --retention-published 72h")
	}
	conn, err := a.operatorConn(ctx, cfg, "cleanup")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if cfg.Source != config.SourcePoll { // a cursor names its table
		if err := a.ownSlot(ctx, conn, cfg); err != nil {
			return err
		}
	}
	translation, err := a.readOnlyTranslation(ctx, cfg, conn.Config())
	if err != nil {
		return startExit(err)
	}
	tables, err := cleanup.Tables(ctx, conn, translation, cfg.Retention.TimeColumn)
	if err != nil {
		return ops.Exit(err)
	}
	ask := a.askingRelayOrKafka(ctx, conn, cfg)
	sweep := func(ctx context.Context, plan bool) ([]*retention.Result, error) {
		p := cli.NewProgress(a.stderr, nil)
		defer p.End()
		s := cleanup.Sweeper(cfg, conn)
		s.Plan, s.Wait = plan, f.wait
		s.Ask = ask
		s.Show = func(table string, done, of int64) { p.Show("blocks of "+table, done, of) }
		results, err := s.Sweep(ctx, tables)
		switch {
		case errors.Is(err, checkpoint.ErrNoStore):
			return nil, &cli.Exit{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the tables; "walpost init --grant-relay ROLE" grants the privileges`}
		case errors.Is(err, retention.ErrBusy):
			return nil, &cli.Exit{Code: cli.Failure, Err: err, HintText: `wait until it has ended: the relay deletes rows where retention.published is set, and "walpost replay" and "walpost verify" read them`}
		case err != nil:
			return nil, ops.Exit(err)
		}
		return results, nil
	}
	planned, err := sweep(ctx, true)
	if err != nil {
		return err
	}
	steps := cleanupSteps(planned, cfg.Retention.Published)
	look := f.plan || !f.yes && cli.IsTerminal(a.stdout)
	if look {
		if err := show(steps, planned); err != nil {
			return err
		}
		if !f.plan {
			cli.PrintNote(a.stderr, "nothing is deleted yet: --yes does it")
		}
		return blocked(planned)
	}
	done := planned
	err = a.operate(ctx, conn, cfg.Postgres.Slot, operation{plan: steps}, func(ctx context.Context, _ string) (string, error) {
		if done, err = sweep(ctx, false); err != nil {
			return "", err
		}
		return cleanupOutcome(done), nil
	})
	if err != nil {
		return err
	}
	return blocked(done)
}

// forgetTopic lets cleanup go on after an operator has deleted a topic on purpose.
func (a *App) forgetTopic(ctx context.Context, cfg *config.Config, f cleanupFlags) error {
	if err := needReason(f.reason, f.plan); err != nil {
		return err
	}
	slot := cfg.Postgres.Slot
	conn, err := a.operatorConn(ctx, cfg, "cleanup")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	had, err := retention.HadRecords(ctx, conn, slot, f.forget, a.askingRelayOrKafka(ctx, conn, cfg)())
	if err != nil {
		return ops.Exit(pg.Describe(err))
	}
	if !had {
		return cli.UsageError("cleanup keeps no rows for topic "+f.forget+": no relay has found it missing, or it had no records",
			`"walpost cleanup --plan" names the topic that keeps rows; give both commands the same --admin-listen`)
	}
	op := operation{reason: f.reason, givesUp: true, plan: []string{
		"forget that topic " + f.forget + " had records: cleanup deletes its rows then, and they may be the last copy of its events",
		`keep the events that wait for the topic in quarantine: "walpost quarantine discard" gives them up`,
	}}
	if f.plan {
		return a.printSteps(op.plan)
	}
	return a.operate(ctx, conn, slot, op, func(ctx context.Context, _ string) (string, error) {
		if err := retention.ForgetTopic(ctx, conn, slot, f.forget); err != nil {
			return "", ops.Exit(pg.Describe(err))
		}
		return "cleanup keeps no rows for topic " + f.forget + " any more", nil
	})
}

// blocked is the error for a table of which no row can be deleted: the operator has to know.
func blocked(results []*retention.Result) error {
	for _, r := range results {
		if r.Blocked != "" {
			return &cli.Exit{Code: cli.Findings, Err: fmt.Errorf("no row of %s can be deleted: %s", r.Table, r.Blocked), HintText: r.HintText}
		}
	}
	return nil
}

func cleanupOutcome(results []*retention.Result) string {
	var rows int64
	var dropped, locked int
	for _, r := range results {
		rows, dropped, locked = rows+r.Deleted.Rows, dropped+len(r.Dropped), locked+r.Locked
	}
	text := fmt.Sprintf("%d rows are deleted", rows)
	if dropped > 0 {
		text += fmt.Sprintf(", with %s", health.Plural(int64(dropped), "partition"))
	}
	if locked > 0 {
		text += "; others are locked by somebody, and go the next time"
	}
	return text
}

// cleanupSteps are the plan for people.
func cleanupSteps(results []*retention.Result, keep time.Duration) (steps []string) {
	span := func(c *retention.Count) string {
		return fmt.Sprintf("written from %s to %s", c.Oldest.UTC().Format(time.RFC3339), c.Newest.UTC().Format(time.RFC3339))
	}
	for _, r := range results {
		if r.Deleted.Rows > 0 {
			steps = append(steps, fmt.Sprintf("delete %d rows of %s, %s", r.Deleted.Rows, r.Table, span(&r.Deleted)))
		} else {
			steps = append(steps, "delete no row of "+r.Table)
		}
		if len(r.Dropped) > 0 {
			steps = append(steps, "drop their partitions as a whole: "+strings.Join(r.Dropped, ", "))
		}
		if len(r.Made) > 0 {
			steps = append(steps, "make partitions for times to come: "+strings.Join(r.Made, ", "))
		}
		for _, why := range retention.Reasons {
			switch c := r.Kept[why]; {
			case c == nil:
			case why == retention.Undated:
				steps = append(steps, fmt.Sprintf("keep %d: %s", c.Rows, keptText(why, r, keep)))
			default:
				steps = append(steps, fmt.Sprintf("keep %d, %s: %s", c.Rows, span(c), keptText(why, r, keep)))
			}
		}
	}
	return steps
}

func keptText(why retention.Kept, r *retention.Result, keep time.Duration) string {
	switch why {
	case retention.Undated:
		return retention.NoTime + "; " + retention.NoTimeHint
	case retention.Young:
		return "they are younger than " + keep.String()
	case retention.InGap:
		return "they may be missing in Kafka; " + r.Gap
	case retention.Last:
		return "they were published last, and prove that nothing newer was deleted"
	case retention.Quarantined:
		return `they are in quarantine: "walpost quarantine list" shows them`
	case retention.Held:
		return `somebody holds them: "walpost hold list" shows why`
	}
	text := "they are not known to be published"
	switch {
	case r.Blocked != "":
		text += ": " + r.Blocked
	case r.Slow != "":
		text += ", or slot " + r.Slow + " has not confirmed them: " + r.Idle
	}
	return text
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

func (a *app) printCleanup(steps []string, results []*retention.Result) error {
	if !a.json() {
		return a.printSteps(steps)
	}
	tables := make([]reportCleanup, len(results))
	for i, r := range results {
		t := reportCleanup{
			Table: r.Table, Rows: r.Deleted.Rows, Kept: make(map[string]int64), Blocked: known(r.Blocked), Hint: known(r.HintText),
			Dropped: append([]string{}, r.Dropped...), Made: append([]string{}, r.Made...),
		}
		if r.Deleted.Rows > 0 {
			t.Oldest, t.Newest = new(r.Deleted.Oldest.UTC()), new(r.Deleted.Newest.UTC())
		}
		for why, c := range r.Kept {
			t.Kept[string(why)] = c.Rows
		}
		tables[i] = t
	}
	return cli.WriteJSON(a.stdout, struct {
		Plan   []string        `json:"plan"`
		Tables []reportCleanup `json:"tables"`
	}{steps, tables})
}
