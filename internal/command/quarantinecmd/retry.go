package quarantinecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/sink"
)

// "walpost quarantine retry" and "discard", and the wait for the relay that carries them out.

// chosen plans what becomes of the selected events, and refuses to act on everything by
// mistake. events is how many of them are refused now.
func (r *Selected) chosen(ctx context.Context, doing string) (op command.Operation, events int64, err error) {
	if len(r.sel.Numbers) == 0 && r.sel.Topic == nil && r.sel.Reason == "" && !r.flags.All {
		hint := "pass their IDs, --in-topic, --without-topic or --code"
		if r.flags.OffersAll {
			hint += ", or --all"
		}
		return op, 0, cli.UsageError("no events are selected", problem.Do("%s; %q shows them", hint, walpost.QuarantineList))
	}
	events, behind, err := checkpoint.CountQuarantined(ctx, r.Conn, r.slot, r.sel)
	if err != nil {
		return op, 0, err
	}
	op.Plan = []string{doing + " " + words.Plural(events, "event")}
	if named := int64(len(slices.Compact(slices.Sorted(slices.Values(r.sel.Numbers))))); named > events && events > 0 {
		op.Plan[0] += fmt.Sprintf(" of the %d requested: the other IDs do not match a currently refused event", named)
	}
	if behind > 0 {
		op.Plan = append(op.Plan, fmt.Sprintf("publish %s, in order", words.Plural(behind, "blocked event")))
	}
	gaps, _ := checkpoint.OpenGaps(ctx, r.Conn, r.slot) // they are only needed for a warning
	if events > 0 && slices.ContainsFunc(gaps, diagnose.PrecedesQuarantine) {
		r.Warn(gaphint.Describe(gaps[0]), problem.Plain(diagnose.GapFirst))
	}
	if doing == "retry" {
		return op, events, nil
	}
	inDoubt, err := r.countWith(ctx, sink.Unavailable)
	if inDoubt > 0 {
		r.Warn(fmt.Sprintf("Kafka may have stored, or may still store, the original of %s with the reason %s", words.Plural(inDoubt, "event"), sink.Unavailable),
			problem.Do("walpost cannot recall an unanswered request; when the partition is available again, look for the event's id among its newest records"))
	}
	return op, events, err
}

// act prints the plan for so many events if that is all that is wanted, and else does it. A plan for none ends as the act would.
func (r *Selected) act(ctx context.Context, op command.Operation, events int64, do func(ctx context.Context) (string, error)) error {
	if r.flags.Plan {
		if events == 0 {
			return r.nothingSelected(ctx)
		}
		return r.PrintSteps(op.Plan)
	}
	if r.flags.Offline { // a refusal comes before the change, so that the corrected command still finds its events
		if _, err := r.OwnRelayConfig(ctx); err != nil {
			return err
		}
	}
	op.Reason = r.flags.Reason
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) { return do(ctx) })
}

func (r *Selected) Retry(ctx context.Context) error {
	op, refused, err := r.chosen(ctx, "retry")
	if err != nil {
		return err
	}
	overtaken, err := r.countWith(ctx, checkpoint.NewerInKafka)
	if err != nil {
		return err
	}
	left := int64(0) // they are selected, and not named
	if len(r.sel.Numbers) == 0 {
		left = overtaken
	}
	if left > 0 {
		why := fmt.Errorf("%s not retried, because %w", words.Plural(left, "event"), checkpoint.ErrNewerInKafka)
		if left == refused {
			return &problem.Error{Code: cli.Findings, Err: why, Fix: checkpoint.ErrNewerInKafka.Remedy()}
		}
		op.Plan = append(op.Plan, fmt.Sprintf("skip %d of them with the reason %s, and the events that they block", left, checkpoint.NewerInKafka))
		r.Warn(why.Error(), checkpoint.ErrNewerInKafka.Remedy())
	}
	late, topics, err := checkpoint.CountDiscarded(ctx, r.Conn, r.slot, r.sel)
	if err != nil {
		return err
	}
	for name, t := range r.describeTopics(ctx, topics...) {
		if err := r.refuseOverwrite(name, t); err != nil {
			return err
		}
	}
	if late > 0 {
		had := "had been"
		if overtaken > 0 {
			had = "may have been"
		}
		op.Plan = append(op.Plan, fmt.Sprintf("publish %s that %s discarded, with the header %s: newer events of the same key may precede them in Kafka; a compacted topic then keeps the old one", words.Plural(late, "event"), had, checkpoint.LateHeader))
		more, err := r.withoutPayload(ctx)
		if err != nil {
			return err
		}
		op.Plan = append(op.Plan, more...)
	}
	return r.act(ctx, op, refused+late, func(ctx context.Context) (string, error) {
		events, _, err := checkpoint.CountQuarantined(ctx, r.Conn, r.slot, r.sel)
		if err != nil {
			return "", err
		}
		numbers, err := checkpoint.Retry(ctx, r.Conn, r.slot, r.sel)
		if err != nil {
			return "", err
		}
		if len(numbers) == 0 && events > 0 { // a relay is trying them, or has ended while it did
			return r.finishTry(ctx, events)
		}
		outcome, err := r.await(ctx, numbers)
		if events -= left; err == nil && events > int64(len(numbers)) { // of a topic that took nothing, only the oldest event is tried
			outcome += fmt.Sprintf(", with the rest of the %d selected events", events)
		}
		return outcome, err
	})
}

// countWith counts the selected events that have a reason.
func (r *Selected) countWith(ctx context.Context, reason string) (events int64, err error) {
	if sel := r.sel; sel.Reason == "" || sel.Reason == reason {
		sel.Reason = reason
		events, _, err = checkpoint.CountQuarantined(ctx, r.Conn, r.slot, sel)
	}
	return events, err
}

// finishTry waits until a relay has ended the try of the selected events, which are so many. With --offline it runs one.
func (r *Selected) finishTry(ctx context.Context, events int64) (string, error) {
	list, err := r.readSelected(ctx, int(events))
	if err != nil {
		return "", err
	}
	if r.flags.Offline {
		if _, _, err := r.WithRelay(ctx, func(ctx context.Context) (string, error) { return "", r.released(ctx) }); err != nil {
			return "", err
		}
	}
	var numbers []int64
	topics := make(map[string]bool) // that took nothing: the oldest event tells how it went, and the others follow it
	for i := range list {
		if q := &list[i]; q.State != checkpoint.StateTopic || !topics[q.Topic] || r.flags.Offline {
			numbers = append(numbers, q.Number)
			topics[q.Topic] = topics[q.Topic] || q.State == checkpoint.StateTopic
		}
	}
	return r.tried(ctx, numbers)
}

// withoutPayload plans what becomes of discarded events that were kept by reference, and whose rows are gone since.
func (r *Selected) withoutPayload(ctx context.Context) (plan []string, err error) {
	for _, number := range r.sel.Numbers {
		q, err := checkpoint.ReadQuarantined(ctx, r.Conn, r.slot, number)
		if err == nil && q != nil && q.State == checkpoint.StateDiscarded {
			_, err = r.valueOf(ctx, q)
		}
		if errors.Is(err, checkpoint.ErrRowMissing) {
			plan = append(plan, fmt.Sprintf("the outbox no longer has the payload of event %d: its aggregate is blocked until you replace the payload", number))
		} else if err != nil {
			return nil, err
		}
	}
	return plan, nil
}

func (r *Selected) Discard(ctx context.Context) error {
	if err := command.RequireReason(r.flags.Reason, r.flags.Plan); err != nil {
		return err
	}
	op, events, err := r.chosen(ctx, "discard")
	if err != nil {
		return err
	}
	large, err := r.countWith(ctx, sink.RowTooLarge)
	if err != nil {
		return err
	}
	if large > 0 {
		op.Plan = append(op.Plan, fmt.Sprintf("delete the stored data of %s that exceeded the size limit: retry cannot undo this", words.Plural(large, "row")))
	}
	if err := r.warnOfVersionGaps(ctx, events); err != nil {
		return err
	}
	op.GivesUp = true
	return r.act(ctx, op, events, func(ctx context.Context) (string, error) {
		numbers, err := r.betweenTries(ctx, "discarded", func(db checkpoint.Beginner) ([]int64, error) {
			return checkpoint.Discard(ctx, db, r.slot, r.sel, r.flags.Reason)
		})
		if err != nil {
			return "", err
		}
		if len(numbers) == 0 {
			return "", r.nothingSelected(ctx)
		}
		outcome := fmt.Sprintf("%s discarded: %s; any blocked events follow", words.Plural(len(numbers), "event"), r.flags.Reason)
		if r.flags.Offline {
			_, _, err = r.WithRelay(ctx, func(ctx context.Context) (string, error) { return "", r.released(ctx) })
		}
		return outcome, err
	})
}

// betweenTries changes the selected events. Where the relay is trying some, it waits for the end of that try first.
func (r *Selected) betweenTries(ctx context.Context, done string, change func(checkpoint.Beginner) ([]int64, error)) (numbers []int64, err error) {
	tried, err := checkpoint.CountBeingTried(ctx, r.Conn, r.slot, r.sel)
	if err != nil {
		return nil, err
	}
	if tried == 0 {
		return change(r.Conn)
	}
	wait := r.flags.Wait
	if r.flags.Offline {
		wait = 0 // no relay runs that could end the try
	} else {
		_, _ = fmt.Fprintf(r.Stderr, "note: the relay is retrying %s; waiting up to %s for the attempt to finish\n", words.Plural(tried, "event"), wait)
	}
	tried, err = checkpoint.BetweenTries(ctx, r.Conn, r.slot, r.sel, wait, func(db checkpoint.Beginner) (err error) {
		numbers, err = change(db)
		return err
	})
	if err == nil && tried > 0 {
		err = beingTried(fmt.Sprintf("%s %s; ", words.Plural(len(numbers), "event"), done), tried)
	}
	return numbers, err
}

// beingTried says why events cannot be changed now, and what ends that.
func beingTried(before string, n int64) error {
	return &problem.Error{
		Code: cli.Findings, Err: fmt.Errorf("%sthe relay is retrying %s, which may still reach Kafka", before, words.Plural(n, "event")),
		Fix: problem.Plain("run the command again with a longer --wait: a retry finishes when Kafka accepts or refuses the events, or after quarantine.topic_missing_after if the cluster responds. If no relay is running, start one to determine whether Kafka has them"),
	}
}

var ErrNothingSelected = errors.New("no refused event matches the selection")

func (r *Selected) nothingSelected(ctx context.Context) error {
	switch n, err := checkpoint.CountBeingTried(ctx, r.Conn, r.slot, r.sel); {
	case err != nil:
		return err
	case n > 0:
		return beingTried("", n)
	}
	if len(r.sel.Numbers) == 1 { // where it cannot be read, the general hint is still true
		if q, _ := r.one(ctx); q != nil && q.State == checkpoint.StateBehind {
			if hint, _ := HintFor(ctx, r.Conn, r.slot, q); hint != nil {
				return &problem.Error{Code: cli.Findings, Err: ErrNothingSelected, Fix: hint}
			}
		}
	}
	return &problem.Error{Code: cli.Findings, Err: ErrNothingSelected,
		Fix: problem.Do("check %q: the relay may already have published them, and blocked events follow their predecessor automatically. "+
			"A discarded row that was too large must be written again", walpost.QuarantineList)}
}

// await waits until the relay has tried events again. With --offline it is one in this
// process, which also publishes what is held behind them.
func (r *Selected) await(ctx context.Context, numbers []int64) (string, error) {
	if len(numbers) == 0 {
		return "", r.nothingSelected(ctx)
	}
	if !r.flags.Offline {
		return r.tried(ctx, numbers)
	}
	outcome, _, err := r.WithRelay(ctx, func(ctx context.Context) (string, error) {
		outcome, failed := r.tried(ctx, numbers)
		if err := r.released(ctx); err != nil {
			return "", err
		}
		return outcome, failed
	})
	return outcome, err
}

func (r *Selected) tried(ctx context.Context, numbers []int64) (string, error) {
	p := cli.NewProgress(r.Stderr, nil)
	defer p.End()
	var outcome string
	err := r.waitUntilNone(ctx, func() (left int64, err error) {
		o, err := checkpoint.OutcomeOf(ctx, r.Conn, r.slot, numbers)
		if err != nil {
			return 0, err
		}
		if o.Waiting == 0 && o.Discarded > 0 {
			return 0, &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%s published, %d discarded concurrently by another command", words.Plural(o.Published, "event"), o.Discarded),
				Fix: problem.Do("%q shows who discarded an event and why; %q publishes it anyway", walpost.QuarantineShow, walpost.RetryEvent),
			}
		}
		if o.Waiting == 0 && o.Untried > 0 {
			return 0, &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%s published, %d cannot be sent now: %s", words.Plural(o.Published, "event"), o.Untried, cli.SingleSpaced(o.Latest.Cause())),
				Fix: o.Latest.Remedy().Then("the relay retries them automatically"),
			}
		}
		if o.Waiting == 0 && o.Refused > 0 && o.Refused == o.Behind {
			return 0, &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%s published, %d blocked by an earlier event of their key", words.Plural(o.Published, "event"), o.Refused),
				Fix: problem.Do("%q shows that event: they follow when it is published or discarded", walpost.QuarantineList),
			}
		}
		if o.Waiting == 0 && o.Refused > 0 {
			return 0, &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%s published, %d refused again: %s", words.Plural(o.Published, "event"), o.Refused-o.Behind, cli.SingleSpaced(o.Latest.String())),
				Fix: problem.Do("%q shows each reason and the command that fixes it", walpost.Status),
			}
		}
		p.Show("events", int64(len(numbers)-o.Waiting), int64(len(numbers)))
		outcome = words.Plural(len(numbers), "event") + " published; any blocked events follow"
		return int64(o.Waiting), nil
	})
	return outcome, err
}

// released waits until the relay has published everything that can be.
func (r *Selected) released(ctx context.Context) error {
	p := cli.NewProgress(r.Stderr, nil)
	defer p.End()
	most := int64(0)
	return r.waitUntilNone(ctx, func() (left int64, err error) {
		left, err = checkpoint.Releasing(ctx, r.Conn, r.slot)
		most = max(most, left)
		p.Show("blocked events", most-left, most)
		return left, err
	})
}

// waitUntilNone calls look until nothing is left, or for --wait nothing has moved. Each call reads the whole quarantine,
// so a slow one is repeated less often.
func (r *Selected) waitUntilNone(ctx context.Context, look func() (left int64, err error)) error {
	least, moved := int64(-1), time.Now()
	for {
		began := time.Now()
		left, err := look()
		if err != nil || left == 0 {
			return err
		}
		if least < 0 || left < least {
			least, moved = left, time.Now()
		}
		if time.Since(moved) > r.flags.Wait {
			return command.NotDone(fmt.Sprintf("%s still not retried after %s", words.Plural(left, "event"), r.flags.Wait), r.RelayStall(ctx), "if no relay is running, add --offline; ")
		}
		if err := retry.Wait(ctx, retry.PollPause(time.Since(began), 200*time.Millisecond)); err != nil {
			return err
		}
	}
}
