package slotcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// "walpost slot advance" and "walpost slot drop".

// outbox says whether the rows of a relation are events, and names its table.
func (r *slotRun) outbox(ctx context.Context, oid uint32, tables []catalog.Table, left *checkpoint.Checkpoint) (name string, is bool, err error) {
	if oid == 0 {
		return "logical messages", true, nil
	}
	if left != nil {
		if was, found := stored.FindTable(left.Tables, oid); found {
			return was.Name, true, nil
		}
	}
	root, _, there, err := catalog.Root(ctx, r.SlotConn, r.Config.Postgres.Publication, oid)
	if err != nil {
		return "", false, err
	}
	if !there {
		return fmt.Sprintf("a table that was dropped (OID %d)", oid), true, nil
	}
	return root.String(), slices.Contains(tables, root), nil
}

// givenUp says what is given up; empty: nothing.
func (r *slotRun) givenUp(ctx context.Context) string {
	waiting := r.waiting(ctx)
	if r.passed == nil {
		return waiting
	}
	passed := fmt.Sprintf("any events committed between %s and %s (%s)", r.passed.From, r.passed.To, r.passed.Detail)
	if waiting == "" {
		return passed
	}
	return passed + ", and " + waiting
}

// waiting says which events the slot would still send; empty: none.
func (r *slotRun) waiting(ctx context.Context) string {
	switch {
	case r.events > 0:
		return fmt.Sprintf("%s committed between %s and %s (%s)", words.Plural(r.events, "event"), r.from, r.to, strings.Join(r.tables, ", "))
	case r.counted:
		return ""
	}
	selected, unselected := r.Outbox.Select(ctx, r.Conn)
	written := make([]string, len(selected.Tables))
	since := ""
	if left, err := checkpoint.Read(ctx, r.Conn, r.info.Name); err == nil && left != nil {
		since = left.PublishedBefore
	}
	for i, t := range selected.Tables {
		_, rows, _ := r.CountWritten(ctx, r.Conn, t, since)
		written[i] = rows + " in " + t.String()
	}
	why := "the server could not count them within " + r.flags.Wait.String() + ", or cannot read a part of them"
	if r.noPublication {
		why = fmt.Sprintf("they cannot be counted, because publication %q does not exist", r.Config.Postgres.Publication)
	}
	if r.altered != nil {
		why = "they cannot be counted: " + r.altered.Error()
	}
	if r.Config.Messages() || unselected != nil {
		return fmt.Sprintf("events committed between %s and %s: %s", r.from, r.to, why)
	}
	return fmt.Sprintf("events committed between %s and %s: %s, and there are at most %s", r.from, r.to, why, strings.Join(written, ", "))
}

// refuse keeps events from being given up by mistake.
func (r *slotRun) refuse(given string) error {
	if given == "" || r.flags.Skip || r.flags.Gap || r.flags.Plan {
		return nil
	}
	hint := problem.Do("%q publishes them; for the last resort (--skip-undelivered), see docs/operator-commands.md#drain-and-drop", walpost.Drain)
	switch {
	case r.passed != nil:
		hint = problem.Do("add --leave-gap: %q then publishes them from the table; for the last resort (--skip-undelivered), "+
			"see docs/operator-commands.md#drain-and-drop", walpost.Recover)
	case r.noPublication && r.foreign:
		hint = problem.Do("pass the slot's publication with --publication to count them; " +
			"for the last resort (--skip-undelivered), see docs/operator-commands.md#drain-and-drop")
	case r.noPublication:
		hint = problem.Do("%q recreates the publication, and then %s", walpost.Init, hint)
	case r.next != nil:
		hint = r.next.hint().Or("for the last resort (--skip-undelivered), see docs/operator-commands.md#drain-and-drop")
	}
	return &problem.Error{Code: cli.Decision, Err: errors.New("this would give up " + given), Fix: hint}
}

// advance moves the slot forward. It refuses to pass unpublished events unless the options say what becomes of them.
func (r *slotRun) advance(ctx context.Context) error {
	if err := slot.CheckSlot(r.info, r.SlotConn.Config().Database); err != nil {
		return err
	}
	if err := r.look(ctx); err != nil {
		return err
	}
	if r.to <= r.from {
		return r.Say(fmt.Sprintf("slot %q is at %s already", r.info.Name, r.from))
	}
	given := r.givenUp(ctx)
	if err := r.refuse(given); err != nil {
		return err
	}
	op := command.Operation{Reason: r.flags.Reason, Plan: []string{fmt.Sprintf("advance slot %q from %s to %s", r.info.Name, r.from, r.to)}}
	return r.skip(ctx, op, given, checkpoint.SlotMoved, "an operator advanced the slot", func(ctx context.Context) (string, error) {
		now, err := slot.Advance(ctx, r.SlotConn, r.info.Name, r.to)
		return fmt.Sprintf("slot %q is at %s", r.info.Name, now), err
	})
}

// quarantined counts what a slot that is dropped leaves in quarantine. Only a relay of this slot publishes it; publish says how.
func (r *slotRun) quarantined(ctx context.Context, publish *problem.Remedy) (events int, err error) {
	q, err := r.Quarantine(ctx)
	if err != nil {
		return 0, err
	}
	if events = int(q.Events); events == 0 || r.flags.Skip || r.flags.Gap || r.flags.Plan {
		return events, nil
	}
	return events, &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("slot %q has %s in quarantine, and only a relay of this slot publishes them", r.info.Name, words.Plural(int64(events), "event")),
		Fix: publish.Or("or leave them to the next slot of these tables with --leave-gap"),
	}
}

// leaving is the step of a plan for what stays in quarantine.
func leaving(events int) []string {
	if events == 0 {
		return nil
	}
	return []string{fmt.Sprintf("leave %s in quarantine, until %q creates a slot for these tables again", words.Plural(int64(events), "event"), walpost.Init)}
}

// drop drops the slot. It refuses while events are unpublished or quarantined, unless the options say what becomes of them.
func (r *slotRun) drop(ctx context.Context) error {
	if checkpoint.IsCursor(r.info.Name) {
		return r.dropCursor(ctx)
	}
	switch err := slot.CheckSlot(r.info, r.SlotConn.Config().Database); {
	case errors.Is(err, slot.ErrLost):
		return r.dropLost(ctx)
	case errors.Is(err, slot.ErrNotFound):
		return r.dropped(ctx, err)
	case err != nil:
		return err
	}
	if err := r.look(ctx); err != nil {
		return err
	}
	given := r.givenUp(ctx)
	if err := r.refuse(given); err != nil {
		return err
	}
	publish := problem.Do("fix the causes and publish them with %q", walpost.RetryAllOffline)
	next, err := command.ReplacedBy(ctx, r.Conn, r.info)
	if err != nil {
		return err
	}
	if next != "" {
		publish = problem.Do("transfer them to slot %q, which replaced this one: run this with --skip-undelivered, stop the relay of that slot, "+
			"run %q, and start its relay again", next, walpost.InitSlot.With(next))
	}
	waiting, err := r.quarantined(ctx, publish)
	if err != nil {
		return err
	}
	// With a gap nothing is given up. A reason would also accept events that are lost for good: see acceptLoss.
	if err := command.RequireReason(r.flags.Reason, r.flags.Plan || r.flags.Gap); err != nil {
		return err
	}
	r.skipped.Dropped = true
	r.warnOfPatroni(ctx)
	op := command.Operation{Reason: r.flags.Reason, Plan: append([]string{r.dropping()}, leaving(waiting)...)}
	return r.skip(ctx, op, given, checkpoint.SlotMissing, "an operator dropped the slot", func(ctx context.Context) (string, error) {
		if given == "" {
			if err := r.closeInheritedGaps(ctx); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("slot %q is dropped", r.info.Name), slot.Drop(ctx, r.SlotConn, r.info.Name)
	})
}

// warnOfPatroni says that Patroni makes the slots of its configuration again.
func (r *slotRun) warnOfPatroni(ctx context.Context) {
	if patroniRuns(ctx, r.SlotConn) {
		r.Warn(fmt.Sprintf("Patroni runs on this server: if its configuration has %q under \"slots\", it recreates the slot, which then retains WAL indefinitely", r.info.Name),
			problem.Do("remove the slot from Patroni's configuration (patronictl edit-config), before or after this command; "+
				"Patroni then drops the slot that it created"))
	}
}

func (r *slotRun) dropping() string {
	return fmt.Sprintf("drop slot %q, which retains %s of WAL", r.info.Name, words.Size(r.info.RetainedBytes))
}

// dropLost drops a slot from which nothing comes any more. What it has not sent is missing,
// whether it is dropped or not.
func (r *slotRun) dropLost(ctx context.Context) error {
	if err := r.RefuseForeignSlot(ctx); err != nil {
		return err
	}
	if err := r.idle(ctx); err != nil {
		return err
	}
	waiting, err := r.quarantined(ctx, problem.Do("%q recreates the slot, and its relay publishes them once the causes are fixed", walpost.Recover))
	if err != nil {
		return err
	}
	op := command.Operation{Reason: r.flags.Reason, Plan: append([]string{r.dropping() + " and is no longer usable"}, leaving(waiting)...)}
	return r.end(ctx, op, r.Textf("slot %q is dropped; %q recreates it and backfills the events that it did not send", r.info.Name, walpost.Recover),
		func(ctx context.Context) error { return slot.Drop(ctx, r.SlotConn, r.info.Name) })
}

// dropped notes of a slot that is gone that this is for good: an operator has dropped it in SQL. Then "walpost init" takes over what it
// has in quarantine.
func (r *slotRun) dropped(ctx context.Context, missing error) error {
	left, err := r.Checkpoint(ctx)
	if err != nil {
		return err
	}
	if left == nil {
		return missing
	}
	if left.Publication == "" { // it is noted
		return r.Say(fmt.Sprintf("slot %q does not exist, and nothing is left to do; %q transfers its quarantined events to the replacement slot NEW",
			r.info.Name, walpost.InitNewSlot))
	}
	if err := r.RefuseForeignSlot(ctx); err != nil {
		return err
	}
	if err := r.idle(ctx); err != nil {
		return err
	}
	op := command.Operation{Reason: r.flags.Reason, Plan: []string{fmt.Sprintf("record the missing slot %q as permanently dropped", r.info.Name)}}
	return r.end(ctx, op, r.Textf("slot %q was already dropped; %q transfers its quarantined events to the replacement slot NEW",
		r.info.Name, walpost.InitNewSlot),
		func(context.Context) error { return nil })
}

// end drops a slot that sends nothing more, and notes that an operator has dropped it. Its gap stays.
func (r *slotRun) end(ctx context.Context, op command.Operation, outcome string, drop func(context.Context) error) error {
	if err := command.RequireReason(r.flags.Reason, r.flags.Plan); err != nil {
		return err
	}
	if r.flags.Plan {
		return r.PrintSteps(op.Plan)
	}
	other, err := checkpoint.Elsewhere(ctx, r.Conn, r.info.Name)
	if err := command.OptionalStore(err); err != nil {
		return err
	}
	if other != "" && !r.flags.Skip {
		return &problem.Error{
			Code: cli.Decision,
			Err:  fmt.Errorf("slot %q may not have sent all events to its Kafka cluster, and slot %q publishes to another one: its cleanup would delete their rows", r.info.Name, other),
			Fix: problem.Do("%q recreates the slot and publishes them; for the last resort (--skip-undelivered), see docs/operator-commands.md#drain-and-drop",
				walpost.Recover),
		}
	}
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
		err := checkpoint.SkipWAL(ctx, r.Conn, r.info.Name, 0, checkpoint.SkippedWAL{Dropped: true}, func() error { return drop(ctx) })
		return outcome, err
	})
}

// lost says which events of a gap "walpost recover" cannot publish, because the tables do not have their rows. Empty: none
// is known of.
func (r *slotRun) lost(ctx context.Context) (string, error) {
	if r.Config.Messages() && !r.counted && r.flags.To == "" {
		return "these events are lost permanently: logical messages are not stored in a table", nil
	}
	lacking, err := r.withoutRows(ctx, r.events)
	if err != nil {
		return "", err
	}
	if lacking > 0 {
		return fmt.Sprintf("at least %d of %s would be lost permanently: no table has their rows", lacking, words.Plural(r.events, "event")), nil
	}
	gone, err := checkpoint.DeletedSinceCheckpoint(ctx, r.Conn, r.info.Name)
	if gone != "" {
		gone = "events may be lost permanently: " + gone
	}
	return gone, err
}

// withoutRows returns how many of a number of pending events are known to have no row.
func (r *slotRun) withoutRows(ctx context.Context, events int64) (int64, error) {
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err != nil {
		return 0, err
	}
	since, err := checkpoint.PublishedBefore(ctx, r.Conn, r.info.Name)
	if err != nil {
		return 0, err
	}
	lacking := events
	for _, t := range selected.Tables {
		if lacking <= 0 {
			break
		}
		rows, _, counted := r.CountWritten(ctx, r.Conn, t, since)
		if lacking -= rows; !counted {
			lacking = 0
		}
	}
	return lacking, nil
}

// acceptLoss adds to the plan what a gap loses for good, and refuses that without a reason.
func (r *slotRun) acceptLoss(ctx context.Context, op *command.Operation) error {
	lost, err := r.lost(ctx)
	if err := command.OptionalStore(err); err != nil { // without walpost's tables no gap can be left
		return err
	}
	if lost == "" {
		return nil
	}
	op.Plan, op.GivesUp = append(op.Plan, "accept that "+lost), true
	if r.flags.Plan || r.flags.Reason != "" {
		return nil
	}
	return &problem.Error{
		Code: cli.Decision, Err: errors.New(lost),
		Fix: problem.Plain("nothing is lost while the slot is not moved: follow the stalled relay's hint, and for a renamed column, configure both names. For the last resort (--reason WHY), see docs/operator-commands.md#drain-and-drop"),
	}
}

// skip calls act, which advances or drops the slot, and notes what part of the WAL that skips.
func (r *slotRun) skip(ctx context.Context, op command.Operation, given, reason, detail string, act func(context.Context) (string, error)) error {
	if r.sentByOther > 0 {
		op.Plan = append(op.Plan, fmt.Sprintf("skip %s that %s has published", words.Plural(r.sentByOther, "event"), r.next))
	}
	// "walpost init" makes no tables for a note before this slot is gone.
	first := r.bare && r.noPublication && !r.flags.Gap
	if given != "" {
		if r.skipped.Open = r.flags.Gap; r.skipped.Open {
			op.Plan = append(op.Plan, "leave a gap: "+given)
			if err := r.acceptLoss(ctx, &op); err != nil {
				return err
			}
		} else {
			op.Plan = append(append(op.Plan, "give up "+given), command.DeletesGivenUp(r.Config)...)
			op.GivesUp = !first
			if gaps, _, _ := status.OpenGaps(ctx, r.Conn, r.info.Name); len(gaps) > 0 && !r.Config.Messages() {
				op.Plan = append(op.Plan, fmt.Sprintf("leave gap %d open: its backfill publishes all newer rows that are missing in Kafka, including these, unless you delete them", gaps[0].ID))
			}
		}
		if !first {
			r.skipped.Reason, r.skipped.Detail = reason, detail+" past "+given
		}
	}
	op.OnlyPlan = r.flags.Plan
	if err := command.RequireReason(r.flags.Reason, op.OnlyPlan || given == "" || r.skipped.Open); err != nil {
		return err
	}
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (outcome string, err error) {
		from := r.from
		if r.passed != nil {
			from = r.passed.From
		}
		err = checkpoint.SkipWAL(ctx, r.Conn, r.info.Name, from, r.skipped, func() error {
			outcome, err = act(ctx)
			return err
		})
		return outcome, err
	})
}

// patroniRuns reports whether Patroni is connected to the server. It is false if the server does not tell.
func patroniRuns(ctx context.Context, conn *pgx.Conn) (there bool) {
	const sql = `select exists (select from pg_stat_activity where application_name like 'Patroni%')`
	return conn.QueryRow(ctx, sql).Scan(&there) == nil && there
}
