package relay

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// refusals handles the rows that make no record. Such a row is quarantined, with the later events of its aggregate, or
// it stalls the relay (I3).
type refusals struct {
	*env
	sink       sink.Sink
	quarantine *quarantine.Keeper
	status     *status
	large      *largeRows
	record     *sink.Record // the pump's
	wait       *currentWait // the pump's

	warnings      rejectLog
	warnedUnasked bool
}

// submitRefused submits a stand-in for a streamed row or message that makes no record.
func (p *pump) submitRefused(waiting, delivery context.Context, c *decoder.Change, t *decoder.Transaction, at place, placed route.PlacedPlan, cause error) error {
	how, err := p.refusals.prepareStreamed(waiting, c, placed, cause)
	if err != nil || how.skip {
		return err
	}
	err = p.submit(delivery, t, at, how.refusal)
	if _, tooMany := errors.AsType[*sink.InARowError](err); tooMany {
		return p.refusals.stall(waiting, c, errors.Join(err, cause))
	}
	return err
}

// prepareStreamed builds the stand-in for a change of the stream, or stalls. A large one is stored in parts first.
func (r *refusals) prepareStreamed(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, cause error) (handling, error) {
	if r.canQuarantine(cause) && rowchange.IsLarge(c) {
		if err := r.large.storeMessage(ctx, c); err != nil {
			return handling{}, err
		}
	}
	if err := r.buildStandIn(c, placed, cause); err != nil {
		if r.quarantine.On() && r.large.isIncomplete(c) {
			err = cannotQuarantine(err)
		}
		return handling{}, r.stall(ctx, c, err)
	}
	return r.applyStreamDecision(ctx, c, placed, cause)
}

// canQuarantine reports whether there is a quarantine, and the cause will not pass by itself.
func (r *refusals) canQuarantine(cause error) bool {
	return r.quarantine.On() && !event.IsRegistryAway(cause)
}

// buildStandIn replaces the pump's record with one that holds the row itself, for the quarantine. placed finds the row's
// topic and key, and may be nil. The error says why the relay has to stall instead.
func (r *refusals) buildStandIn(c *decoder.Change, placed route.PlacedPlan, cause error) error {
	if !r.canQuarantine(cause) || r.large.isIncomplete(c) {
		return cause
	}
	encode := rowchange.EncodeRow
	if r.large.stored && rowchange.IsLarge(c) {
		encode = rowchange.EncodeShortRow
	}
	value, ok := encode(c)
	if !ok {
		return cause
	}
	rec := r.record
	*rec = sink.Record{Partition: sink.ByKey, Value: value, Headers: rec.Headers[:0], Time: r.now(), Tag: sink.Tag{Source: rec.Tag.Source}}
	if err := r.placeStandIn(c, placed); event.IsRegistryAway(err) {
		return err
	} else if err != nil {
		return cause
	}
	if id := rejectedEventID(cause); id != "" {
		rec.Headers = append(rec.Headers, sink.Header{Name: "id", Value: []byte(id)})
	}
	r.warnings.warn(r.log, rec.Time, cause)
	return nil
}

// placeStandIn sets the stand-in's topic and key, if the row has them. It fails if they cannot be determined, because
// later events of the aggregate would overtake the row.
func (r *refusals) placeStandIn(c *decoder.Change, placed route.PlacedPlan) error {
	if placed == nil {
		return nil
	}
	if topic, key, known := placed.Place(c); known {
		r.record.Topic, r.record.Key = topic, key
	} else if plan, ok := placed.(route.UnsurePlan); ok {
		return plan.Unsure()
	}
	return nil
}

// quarantineRecord passes the stand-in to the quarantine. If a replacement or a backfill has already provided the event's
// record, that goes to the sink instead.
func (r *refusals) quarantineRecord(ctx context.Context, cause error) error {
	replaced, err := r.quarantine.TakeReplaced(ctx, r.record, true)
	if err != nil {
		return err
	}
	if replaced || r.quarantine.TakeBackfilled(ctx, r.record, cause) {
		return r.sink.Submit(ctx, r.record)
	}
	return r.quarantine.Refuse(ctx, r.record, cause)
}

// stall reports a change that cannot be published, and blocks until ctx ends: the fault is in the row or the
// configuration, so a retry would fail too. Nothing after the change is read or confirmed, and the next start receives
// it again. An unreachable schema registry only ends the session.
func (r *refusals) stall(ctx context.Context, c *decoder.Change, cause error) error {
	if event.IsRegistryAway(cause) {
		return cause
	}
	poison := health.PoisonedEvent{
		CommitLSN: c.LSN,
		Ordinal:   c.Ordinal,
		Partition: -1,
		Reason:    cause.Error(),
		Since:     r.now(),
	}
	if t := c.Transaction; t != nil {
		poison.CommitLSN, poison.Committed = t.CommitLSN, t.CommitTime
	}
	if c.Relation != nil {
		poison.Table = c.Relation.Namespace + "." + c.Relation.Name
	}
	if reject, ok := errors.AsType[*event.Reject](cause); ok {
		poison.EventID = reject.EventID
		if reject.Table != "" {
			poison.Table = reject.Table
		}
	}
	r.status.setPoison(poison, cause)
	r.log.Error("event cannot be published; the relay is stalled", zap.String("event_id", poison.EventID),
		zap.String("table", poison.Table), zap.Stringer("commit_lsn", poison.CommitLSN),
		zap.Uint32("ordinal", poison.Ordinal), zap.Error(cause))
	defer r.wait.Store(r.wait.Swap(forOperator))
	<-ctx.Done()
	return context.Cause(ctx)
}

// rejectedEventID returns the event id that a refusal names, or "".
func rejectedEventID(cause error) string {
	if reject, ok := errors.AsType[*event.Reject](cause); ok {
		return reject.EventID
	}
	return ""
}
