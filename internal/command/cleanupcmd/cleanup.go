package cleanupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/source/cleanup"
)

// "walpost cleanup" deletes published rows, or forgets a retired topic.

// Options are the options of cleanup.
type Options struct {
	Plan, Yes bool
	Wait      time.Duration
	Forget    string // a topic
	Reason    string

	Aggregates []string // the values of --aggregate; at most one is valid
	InTable    string
}

var cleanupSpec = command.Spec{Purpose: "cleanup", Direct: true, CachesStatements: true}

// Run deletes the rows that are old enough, or shows the plan.
func Run(ctx context.Context, a *command.App, f Options) error {
	erase, err := f.aggregateToErase()
	if err != nil {
		return err
	}
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if f.Forget != "" {
		if err := command.RequireReason(f.Reason, f.Plan); err != nil {
			return err
		}
		shares, err := a.SelectShares(ctx, cfg, func(conn *pgx.Conn, share string) (bool, error) {
			written, err := checkpoint.WrittenTopics(ctx, conn, share)
			return slices.Contains(written, f.Forget), err
		})
		if err != nil {
			return err
		}
		return a.RunShares(ctx, cfg, shares, cleanupSpec, func(s *command.Session) error { return forgetTopic(ctx, s, f) })
	}
	if err := command.RequireOutboxTable(cfg, "there is nothing to clean up", problem.Do("PostgreSQL removes the messages with its WAL")); err != nil {
		return err
	}
	if cfg.Retention.Published == 0 && erase == nil {
		return cli.UsageError("no retention period is configured for published rows", "set retention.published, or --retention-published 72h")
	}
	return a.Run(ctx, cfg, cleanupSpec, func(s *command.Session) error { return deleteRows(ctx, s, f, erase) })
}

// deleteRows deletes the expired rows, or those of the aggregate erase if that is not nil.
func deleteRows(ctx context.Context, s *command.Session, f Options, erase *command.Aggregate) error {
	selected, err := s.Outbox.Select(ctx, s.Conn)
	if err != nil {
		return err
	}
	if err := s.Source.CheckBeforeCleanup(ctx, s.Conn, selected.Tables); err != nil {
		return err
	}
	tables, err := cleanup.Tables(ctx, s.Conn, s.Outbox, s.Config)
	if err != nil {
		return err
	}
	findings := blocked
	if erase == nil {
		noteRowTimes(s, tables)
	} else {
		if tables, err = tableToErase(tables, f.InTable); err != nil {
			return err
		}
		tables[0].LimitToAggregate(erase.Type, erase.ID)
		findings = incompleteErasure
	}
	ask := askingRelayOrKafka(ctx, s, f.Plan)
	var schedule retention.Schedule // the deletion visits only what the plan has found
	sweep := func(ctx context.Context, plan bool) ([]*retention.Result, error) {
		p := cli.NewProgress(s.Stderr, nil)
		defer p.End()
		sweeper := cleanup.Sweeper(s.Config, s.Conn)
		sweeper.Plan, sweeper.Wait = plan, f.Wait
		sweeper.Ask, sweeper.Schedule = ask, &schedule
		if erase != nil {
			sweeper.Ahead = 0
		}
		labels := progressLabels(tables)
		sweeper.Show = func(table string, done, of int64) { p.Show(labels[table], done, of) }
		results, err := sweeper.Sweep(ctx, tables)
		if errors.Is(err, retention.ErrBusy) {
			return nil, &problem.Error{Code: cli.Failure, Err: err,
				Fix: problem.Do("try again when the other operation has finished: a relay with retention.published deletes rows, and %q and %q read them",
					walpost.Replay, walpost.Verify)}
		}
		return results, command.RequireStore(err, problem.Do("%q creates the tables; %q grants the privileges", walpost.Init, walpost.InitGrantRelay))
	}
	planned, err := sweep(ctx, true)
	if err != nil {
		return err
	}
	for _, r := range planned {
		if erase != nil {
			warnIfNotFound(s, r)
		} else if warning := r.ConditionWarning(); warning != nil {
			s.Warn(warning.Text, warning.Remedy())
		}
	}
	steps := cleanupSteps(planned, s.Config.Retention.Published)
	look := f.Plan || !f.Yes && cli.IsTerminal(s.Stdout)
	if look {
		if err := printCleanup(s.App, steps, planned); err != nil {
			return err
		}
		if !f.Plan {
			s.Note("nothing was deleted; add --yes to delete the rows")
		}
		return findings(planned)
	}
	done := planned
	err = s.Operate(ctx, command.Operation{Plan: steps, Reason: f.Reason, GivesUp: erase != nil}, func(ctx context.Context, _ string) (string, error) {
		if done, err = sweep(ctx, false); err != nil {
			return "", err
		}
		return cleanupOutcome(done), nil
	})
	if err != nil {
		return err
	}
	return findings(done)
}

// progressLabels returns the text of each table's progress line, which has the table's position if there are several.
func progressLabels(tables []retention.Table) map[string]string {
	labels := make(map[string]string)
	for i, t := range tables {
		name := t.Def.String()
		labels[name] = "blocks of " + name
		if len(tables) > 1 {
			labels[name] += fmt.Sprintf(" (table %d of %d)", i+1, len(tables))
		}
	}
	return labels
}

// noteRowTimes prints each expression that dates rows once, and warns of unknown time zones.
func noteRowTimes(s *command.Session, tables []retention.Table) {
	noted := make(map[string]bool)
	for _, t := range tables {
		if t.Refused != nil || noted[t.Written] {
			continue
		}
		noted[t.Written] = true
		if t.UnknownZone != nil {
			s.Warn("cleanup adds 12 hours to the retention: "+t.UnknownZone.Error(), t.UnknownZone.Remedy())
		} else if !s.JSON() {
			s.Note("rows are selected by the time in " + cli.OneLine(t.Written))
		}
	}
}

// forgetTopic lets cleanup and upgrades go on after an operator has deleted a topic, or excluded it from topics.allow.
func forgetTopic(ctx context.Context, s *command.Session, f Options) error {
	slot := s.Config.Postgres.Slot
	had, err := isRetired(ctx, s, f.Forget)
	if err != nil {
		return pg.Describe(err)
	}
	if !had {
		return cli.UsageError("cleanup keeps no rows for topic "+f.Forget+": it is neither missing nor excluded by topics.allow, it had no records, or it is already forgotten",
			problem.Do("%q shows the topic for which rows are kept; use the same --admin-listen for both commands", walpost.CleanupPlan).
				Or("To retire a topic that stays in Kafka, pass a --topics-allow that excludes it"))
	}
	op := command.Operation{Reason: f.Reason, GivesUp: true, OnlyPlan: f.Plan, Plan: []string{
		"forget that topic " + f.Forget + " had records: cleanup then deletes its rows, which may be the last copy of its events",
		"keep the events that wait for the topic in quarantine",
	}}
	return s.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
		if err := retention.ForgetTopic(ctx, s.Conn, slot, f.Forget); err != nil {
			return "", pg.Describe(err)
		}
		return "cleanup no longer keeps rows for topic " + f.Forget, nil
	})
}

// blocked is the error for a table of which no row can be deleted: the operator has to know.
func blocked(results []*retention.Result) error {
	for _, r := range results {
		if r.Blocked != "" {
			return &problem.Error{Code: cli.Findings, Err: fmt.Errorf("no row of %s can be deleted: %s", r.Table, r.Blocked), Fix: r.Fix}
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
	text := words.Plural(rows, "row") + " deleted"
	if dropped > 0 {
		text += fmt.Sprintf(", with %s", words.Plural(int64(dropped), "partition"))
	}
	if locked > 0 {
		text += "; others are locked by another session and are left for the next cleanup"
	}
	return text
}

// cleanupSteps are the plan for people.
func cleanupSteps(results []*retention.Result, keep time.Duration) (steps []string) {
	span := func(r *retention.Result, c *retention.Count) string {
		if r.Timeless {
			return "of unknown age"
		}
		return fmt.Sprintf("written from %s to %s", c.Oldest.UTC().Format(time.RFC3339), c.Newest.UTC().Format(time.RFC3339))
	}
	for _, r := range results {
		if r.Deleted.Rows > 0 {
			steps = append(steps, fmt.Sprintf("delete %d rows of %s, %s", r.Deleted.Rows, r.Table, span(r, &r.Deleted)))
		} else {
			steps = append(steps, "delete no rows from "+r.Table)
		}
		if len(r.Dropped) > 0 {
			steps = append(steps, "drop entire partitions: "+strings.Join(r.Dropped, ", "))
		}
		if len(r.Made) > 0 {
			steps = append(steps, "create future partitions: "+strings.Join(r.Made, ", "))
		}
		for _, why := range retention.Reasons {
			switch c := r.Kept[why]; {
			case c == nil:
			case why == retention.Undated:
				steps = append(steps, fmt.Sprintf("keep %d: %s", c.Rows, keptText(why, r, keep)))
			default:
				steps = append(steps, fmt.Sprintf("keep %d, %s: %s", c.Rows, span(r, c), keptText(why, r, keep)))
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
		return "they may be missing in Kafka; " + r.Gap.String()
	case retention.Last:
		return "they were published last, and prove that the table was not truncated"
	case retention.Quarantined:
		return fmt.Sprintf("they are in quarantine: %q shows them", walpost.QuarantineList)
	case retention.Held:
		return fmt.Sprintf("they are under a legal hold: %q shows why", walpost.HoldList)
	case retention.Unfinished:
		return "they do not meet the retention condition"
	}
	text := "they are not known to be published"
	switch {
	case r.Blocked != "":
		text += ": " + r.Blocked
	case r.Slow != "":
		text += ", or slot " + r.Slow + " has not confirmed them: " + r.Idle.String()
	}
	return text
}
