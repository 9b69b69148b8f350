package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// fence takes the transactional id over from the relay that had it.
//
// That gives this relay the same producer id with a higher epoch. A broker compares epochs per partition, so it
// refuses a predecessor's batches from this relay's first batch in that partition on. A transaction would fence all
// partitions at once, but some clients hand its markers to the application.
type fence struct {
	session *session
	id      string // empty: there is none
	off     string // why there is none
	inVain  bool   // the fence was waited for in vain
	budget  *dedup.Budget
	failed  time.Time // when the fence last failed; zero: it does not
	// unanswered says that a request for an epoch failed: the cluster may have done what it asked for.
	unanswered  bool
	coordinator client.Coordinator
}

// raise gives a producer in any case: without a fence it has no transactional id.
func (f *fence) raise(ctx context.Context) (producer, error) {
	if f.id == "" {
		f.off = cmp.Or(f.off, "no transactional id")
	}
	session, err := f.take(ctx)
	if f.giveUp(err) {
		return f.take(ctx)
	}
	return session, err
}

// giveUp gives the fence up if the error means to go on without it. It says whether it did.
func (f *fence) giveUp(err error) bool {
	given, ok := errors.AsType[*noFenceError](err)
	if !ok {
		return false
	}
	why, hint := given.explain()
	f.session.log.Warn("cannot fence earlier relays: delivery is at-least-once", zap.String("transactional_id", f.id), zap.String("reason", why),
		zap.Stringer("hint", hint))
	f.off, f.id, f.inVain = given.Error(), "", !errors.Is(err, kafka.TransactionalIDAuthorizationFailed)
	return true
}

// take returns a new producer. With a transactional id, it has a higher epoch than any predecessor's, and the error is
// a noFenceError if the cluster does not give one.
func (f *fence) take(ctx context.Context) (producer, error) {
	return f.init(ctx, producer{id: -1, epoch: -1})
}

// stillClaimed says whether the caller can still make something durable, which no relay can that has a successor.
// One that reads the tables has no stream, so Holds says nothing of it.
func (r *Recovery) stillClaimed(ctx context.Context) bool {
	return r.Register != nil && (r.Rows || r.Holds == nil || r.Holds()) && r.Register(ctx, nil) == nil
}

// init asks for a producer session until it gets one.
func (f *fence) init(ctx context.Context, own producer) (producer, error) {
	var session producer
	err := f.try(ctx, func(call context.Context) error {
		given, err := f.session.coordinator.askProducer(call, f.id, own)
		f.unanswered = f.unanswered || err != nil && client.Classify(err).Class != client.Fenced
		if err == nil {
			err = failpoint.Fail("sink.fence-begun")
		}
		if err == nil {
			session = given
		}
		return err
	})
	return session, err
}

// givesUp says whether delivery goes on without the fence. A cluster that never had a
// transaction coordinator gives none soon, and no predecessor had the id.
func (f *fence) givesUp(ctx context.Context, err error) bool {
	exceeded := f.budget.Charge(&f.failed)
	switch {
	case errors.Is(err, kafka.TransactionalIDAuthorizationFailed), exceeded:
		return true
	case errors.Is(err, kafka.GroupCoordinatorNotAvailable), errors.Is(err, kafka.NotCoordinatorForGroup):
		return f.budget.Spent() > f.session.timing.protectNew && !f.session.coordinator.everExisted(ctx)
	}
	return false
}

// try repeats a call to the coordinator until it succeeds. For a fence it gives up when
// the transactional id is refused, or the budget is exceeded; being fenced is fatal.
func (f *fence) try(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		routed := ctx
		if f.id != "" || f.inVain { // after a silent coordinator, a bootstrap connection would hide unreachable advertised addresses
			routed = f.coordinator.Pin(ctx)
		}
		err := f.session.coordinator.client.Timeout.Ask(routed, call)
		if err == nil {
			f.failed = time.Time{}
			f.session.mu.Lock()
			f.session.contact.sessionHold = nil
			f.session.contact.onResponse()
			f.session.mu.Unlock()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		f.coordinator.Forget()
		v := client.Classify(err)
		if v.Class == client.Fenced {
			return &FencedError{f.id, err}
		}
		if f.id != "" && f.givesUp(ctx, err) {
			given := &noFenceError{err: err, id: f.id}
			if client.NoCoordinator(err) {
				given.hint = f.session.coordinator.client.CoordinatorHint(ctx, client.TransactionTopic, "transaction.state.log.replication.factor and transaction.state.log.min.isr")
			}
			return given
		}
		if _, answered := errors.AsType[kafka.Error](err); answered && f.id != "" {
			v.Hint = v.Hint.Or("If this persists for %s, walpost publishes without fencing earlier relays", f.session.timing.protect.Total)
		}
		if v.Class != client.Passing || attempt > youngBroker || v.MaybeStored || v.StaleMetadata {
			f.session.contact.onFailure(&f.session.contact.sessionHold, v, err)
		}
		if v.StaleMetadata {
			signal(f.session.refresh) // the coordinator may be on a broker that is new
		}
		wait := f.session.timing.Backoff(v.Class, attempt)
		if f.id != "" { // the pause after an unknown error can be longer than all the time for the fence
			wait = min(wait, max(f.budget.Left(), f.session.timing.RetryMin))
		}
		if retry.Wait(ctx, wait) != nil {
			return context.Cause(ctx)
		}
	}
}

// FencedError says that another relay of the same slot has taken over.
type FencedError struct {
	TransactionalID string
	Err             error
}

func (e *FencedError) Error() string {
	return fmt.Sprintf("another relay took over the transactional id %q: %v", e.TransactionalID, e.Err)
}

// Remedy returns what to do.
func (e *FencedError) Remedy() *problem.Remedy {
	return problem.If("the takeover was unintended", "stop the other instance and restart this one").
		Or("if there is no other instance, Kafka has lost the id's state, as after a disk rollback, and a restart is enough").
		Or("If the other instance serves another database created from the same disk image, with the same slot name, %q gives this one its own id",
			walpost.InitCopy)
}

// Unwrap gives the cause.
func (e *FencedError) Unwrap() error { return e.Err }

// IsFenced says whether an error of Run or Recover means that another relay of
// the same slot writes now.
func IsFenced(err error) bool {
	if _, ok := errors.AsType[*FencedError](err); ok {
		return true
	}
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Verdict.Class == Fenced
}

// noFenceError says that the cluster gives us no fence.
type noFenceError struct {
	err  error
	id   string
	hint string // to a coordinator, if there is none
}

func (e *noFenceError) Error() string {
	cause, hint := e.explain()
	return cause + "; " + hint.String()
}

// explain returns why there is no fence, and what to do.
func (e *noFenceError) explain() (cause string, hint *problem.Remedy) {
	_, answered := errors.AsType[kafka.Error](e.err)
	switch {
	case e.hint != "":
		return "the cluster has no transaction coordinator", problem.Plain(e.hint)
	case errors.Is(e.err, kafka.TransactionalIDAuthorizationFailed):
		return client.ErrorText(e.err), problem.Do("grant WRITE on the TransactionalId %s to walpost's principal", e.id)
	case errors.Is(e.err, kafka.ConcurrentTransactions),
		!answered && client.Classify(e.err).Reason != client.ReasonConnection: // a broker also closes the connection on a request that it does not know
		return client.ErrorText(e.err), client.Classify(e.err).Hint
	}
	return client.ErrorText(e.err), problem.Do("walpost retries automatically").
		Or("If this persists, check the broker logs and that the brokers support transactions")
}

// Unwrap gives the cause.
func (e *noFenceError) Unwrap() error { return e.err }
