package locatecmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
)

// nextStep returns the step for the first stuck event, or nil if all events have arrived.
// An event that only waits for another, or whose state is unknown, counts if no cause was found.
func (f *facts) nextStep() *problem.Remedy {
	for i, e := range f.events {
		if step := f.repairStep(e, f.events[i+1:]); step != nil {
			return step
		}
	}
	if len(f.failures) > 0 {
		first := f.failures[0]
		return cmp.Or(problem.RemedyOf(first.err), problem.Do("resolve the warning about %s, and run this command again", first.place))
	}
	if len(f.events) == 0 {
		return problem.Do("check the id, and try an earlier --from or --in-topic").
			Then("if rows are deleted, %q shows whether events are waiting in the WAL", walpost.Status).
			Or("if the application wrote no event, %q makes PostgreSQL refuse such changes", walpost.RequireEvent)
	}
	var unsure *problem.Remedy
	for _, e := range f.events {
		kafka := f.kafkaStatus(e).State
		consumer := f.consumerStatus(e).State
		switch {
		case kafka == blocked:
			return cmp.Or(e.entry.hint, f.publish)
		case consumer == waiting:
			return f.waitingStep(e)
		case consumer == unknown || kafka == unknown && f.Consumer.Name == "":
			unsure = cmp.Or(unsure, problem.Do("check the effect of event %s in the consumer's own data, because its state is unknown", e.id))
		}
	}
	return unsure
}

// repairStep returns the step for an event that is itself stuck or under way, and otherwise nil.
func (f *facts) repairStep(e *event, later []*event) *problem.Remedy {
	kafka := f.kafkaStatus(e).State
	consumer := f.consumerStatus(e).State
	switch {
	case consumer == parked:
		return f.parkedStep(e)
	case consumer == failing || consumer == behind:
		return problem.Do("fix the error that consumer %s logs for offset %d in partition %d of %s; a running consumer retries that event by itself",
			f.Consumer.Name, e.blocker.offset, e.Partition, e.Topic).
			Or("to park the event, let the handler return that error without outbox.Outage")
	case kafka == pending:
		return cmp.Or(f.backfill, f.publish)
	case kafka == missing:
		return cmp.Or(f.backfill, e.republish)
	case kafka == quarantined:
		return cmp.Or(e.entry.hint, problem.Run(walpost.QuarantineShow.With(e.entry.number)))
	case kafka == discarded && consumer != skipped:
		return f.discardedStep(e, later)
	case consumer == stale:
		return staleStep(e)
	case consumer != unconsumed:
		return nil
	case kafka == published || kafka == unknown && len(f.failures) == 0:
		return f.unconsumedStep(e)
	}
	return nil
}

// discardedStep lets the consumer continue if that gives up only discarded versions, and offers to undo the discard.
func (f *facts) discardedStep(e *event, later []*event) *problem.Remedy {
	undo := problem.Do("to publish the discarded event after all, fix its cause, then: %s", walpost.RetryEvent.With(e.entry.number))
	n := slices.IndexFunc(later, func(next *event) bool { return f.kafkaStatus(next).State != discarded })
	if n < 0 || later[n].receipt.Parked != "gap" {
		return undo
	}
	version := later[n].receipt.Position
	for _, next := range append([]*event{e}, later[:n+1]...) {
		version++
		if next.Version != version && !next.invalid {
			return undo
		}
	}
	return problem.Do("to continue without the discarded event: %s", f.call("continue_at", later[n])).OrElse(undo)
}

func (f *facts) unconsumedStep(e *event) *problem.Remedy {
	step := problem.Do("start consumer %s on topic %s, or let it catch up; if it is running, check its log", f.Consumer.Name, e.Topic)
	if !f.consumerKnown {
		step = step.Warn("its tables have no trace of that name, so check --consumer and --consumer-dsn")
	}
	if e.republish == nil {
		return step.Or("if it has passed the record, see docs/reference/consumer-repairs.md")
	}
	release := f.inSchema(fmt.Sprintf("select continue_at_first(%s)", pg.QuoteLiteral(f.Consumer.Name)))
	return step.Or("if it has caught up without the event: %s", command.EarlierEffect).
		Then("If the effect exists and later versions wait for it, restart the consumer with FirstAny, let it catch up, and run %q", release).
		Then("That releases every waiting aggregate, so run it only after the relay's quarantine is empty and its gaps are closed").
		Then("Only if the effect is missing: %s", e.republish)
}

func staleStep(e *event) *problem.Remedy {
	step := problem.Do("find the cause in docs/reference/consumer-repairs.md#stale-events")
	if e.receipt.Resolution == "" {
		step = step.Prefix("add --by-version if the consumer stores no ids; otherwise ")
	}
	if e.republish == nil {
		return step
	}
	return step.Then(command.EarlierEffect).Then("To apply a missing event out of order, let the consumer ignore versions, then: %s", e.republish)
}

// retrySQL does the work of retry_events in tables that lack that function.
const retrySQL = "update parked_events set reason = 'failed', next_attempt_at = now(), begun = 0 " +
	"where consumer = %s and event_id = '%s' and resolved_at is null"

func (f *facts) parkedStep(e *event) *problem.Remedy {
	retry := f.call("retry_events", e)
	if !f.hasRepairs {
		retry = f.inSchema(fmt.Sprintf(retrySQL, pg.QuoteLiteral(f.Consumer.Name), e.ID))
	}
	switch {
	case e.receipt.NeverRetried:
		return problem.Do("to apply the event although its id was used before: %s", f.call("continue_at", e))
	case e.receipt.Parked == "unhandled":
		return problem.Do("start an instance of consumer %s that has a handler for the event's type", f.Consumer.Name).
			Warn("without one, its other instances ignore the event after five minutes")
	case e.receipt.Parked == "too_old":
		return problem.Do("check that the event was never applied, then: %s", retry)
	}
	return problem.Do("fix the handler, then: %s", retry)
}

// waitingStep returns the step for a parked event whose predecessor is not among the stuck events.
func (f *facts) waitingStep(e *event) *problem.Remedy {
	switch {
	case f.Event != "":
		aggregate := shell.Quote(e.AggregateType + "/" + e.AggregateID)
		return problem.Do("to find what the event waits for, replace --event with: --aggregate %s", aggregate)
	case e.receipt.Parked == "gap" && e.receipt.Position+1 < e.Version:
		return problem.Do("look for version %d with an earlier --from", e.receipt.Position+1).
			Or("to give up all versions before %d: %s", e.Version, f.call("continue_at", e))
	}
	return problem.Do("let consumer %s run: its retry timer applies the event", f.Consumer.Name)
}

// call returns the statement that calls one of the consumer's functions for an event.
func (f *facts) call(function string, e *event) problem.Literal {
	return f.inSchema(fmt.Sprintf("select %s(%s, '%s')", function, pg.QuoteLiteral(f.Consumer.Name), e.ID))
}

// inSchema runs a statement in the consumer's schema, unless that is the default. A qualified name is not enough,
// because the functions from "init --print" find their tables by the search_path.
func (f *facts) inSchema(statement string) problem.Literal {
	if f.Consumer.Schema == "public" {
		return problem.Literal(statement)
	}
	return problem.Literal(fmt.Sprintf("begin; set local search_path = %s; %s; commit;", pg.QuoteIdent(f.Consumer.Schema), statement))
}
