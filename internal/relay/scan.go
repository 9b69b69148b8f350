package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// scanFacts decide where a term's deduplication scan looks in Kafka, and whose records count.
type scanFacts struct {
	history    slot.History
	stored     *checkpoint.Checkpoint
	kafkaMoved bool
	// older are a backfill's offsets, from before the checkpoint's.
	older map[checkpoint.Partition]int64
	// unstored are this process's producers, which a restored checkpoint may lack.
	unstored []checkpoint.Producer
	// unordered says that this term or a peer publishes events in another order than the stream's.
	unordered bool
	// buffer is the sink's limit in bytes.
	buffer int64
}

// scanPlan is the scan, and what follows from it for the stored checkpoint.
type scanPlan struct {
	sink.Recovery
	// stored says what follows for the checkpoint.
	stored progress.Scan
}

// planScan is a pure function of the facts.
func planScan(f scanFacts) scanPlan {
	plan := scanPlan{Recovery: sink.Recovery{Offsets: map[sink.Partition]int64{}, Inherited: map[sink.Partition]bool{}}}
	c := f.stored
	if c != nil {
		missing := stored.ParseInVain(c.InVain)
		plan.InVain.Coordinator, plan.InVain.Leader, plan.InVain.Topics = missing.TransactionCoordinator, missing.Leader, missing.DeletedTopics
		// A position that the server does not have must not stay until the WAL has grown to it.
		plan.stored.OtherServer = c.LSN > f.history.LSN || c.SystemID != f.history.SystemID
	}
	switch {
	case f.kafkaMoved, c != nil && c.SystemID != f.history.SystemID && !c.Original:
		plan.stored.OtherHistory = true
	case c != nil:
		maps.Copy(plan.Offsets, c.Offsets)
		plan.Writes = c.Writes
		plan.stored.Producers = c.Producers
		// After pg_upgrade the offsets still show what Kafka has lost meanwhile.
		plan.stored.OtherHistory = plan.stored.OtherServer
		plan.stored.KeepOffsets = plan.stored.OtherHistory
	}
	plan.Producers = slices.Concat(plan.stored.Producers, f.unstored)
	for p, offset := range f.older {
		if own, ok := plan.Offsets[p]; !ok || offset < own {
			plan.Offsets[p] = offset
			if !sink.Complete(plan.Producers) {
				plan.Inherited[p] = true
			}
		}
	}
	switch {
	case f.unordered, plan.stored.OtherHistory, len(f.unstored) > 0:
	case len(plan.Offsets) == 0: // no relay has published yet
		plan.stored.InFlightBytes = f.buffer
	case c != nil && c.InFlightBytes > 0:
		plan.InFlightBytes = c.InFlightBytes
		plan.stored.InFlightBytes = max(c.InFlightBytes, f.buffer)
	}
	// The next term scans what a backfill sends, so it needs the backfill's offsets in place of the dropped ones.
	plan.stored.KeepOffsets = plan.stored.KeepOffsets || len(f.older) > 0
	plan.stored.Offsets = plan.Offsets
	return plan
}

// adoptScan plans the scan, and lets the term write checkpoints from here on.
func (t *term) adoptScan(facts scanFacts, cluster string, taken progress.Taken) scanPlan {
	if t.inherited.suspicion.restored {
		facts.unstored = t.checkpointer.Producers()
	}
	plan := planScan(facts)
	plan.IgnoreTraces = t.opt.Connector
	ids := route.SchemaIDsOf(t.opt.Translator)
	plan.SchemaIDs = ids.Redundant
	plan.VaryingIDs = ids.Varying
	if c := facts.stored; !facts.kafkaMoved && c != nil && c.SystemID != facts.history.SystemID && !c.Original {
		t.log.Warn("ignoring a checkpoint from another database cluster", zap.String("system_id", c.SystemID))
	}
	t.checkpointer.Adopt(taken, plan.stored, facts.history, cluster)
	return plan
}

// widening adds partitions to a scan.
type widening struct {
	since *dedup.Since // nil: none
	// lower says that an offset replaces a higher one of the checkpoint, and raise a lower one.
	lower, raise bool
	// anyProducer says that the records of other producers count there.
	anyProducer bool
	// strict refuses partitions that cannot be read. Otherwise their events may be sent again.
	strict bool
}

// widenScan adds the partitions that the checkpoint does not cover: those of another tool that had the
// slot, of a backfill, and those that a restored checkpoint has forgotten.
func (t *term) widenScan(ctx context.Context, plan *scanPlan, facts scanFacts, wanted backfill.Scan) error {
	anyProducer := facts.kafkaMoved || wanted.AnyProducer || !sink.Complete(plan.Producers)
	for _, w := range append(t.afterOtherTool(ctx, plan, facts.stored),
		widening{since: wanted.Whole, lower: true, anyProducer: anyProducer, strict: true},
		widening{since: t.forgottenTopics(facts), anyProducer: anyProducer},
		widening{since: t.wholeTopics(plan), lower: true, anyProducer: anyProducer},
	) {
		if err := t.widen(ctx, &plan.Recovery, w); err != nil {
			return err
		}
	}
	return nil
}

// afterOtherTool covers the events that another tool, such as Debezium, has published and not confirmed.
func (t *term) afterOtherTool(ctx context.Context, plan *scanPlan, stored *checkpoint.Checkpoint) []widening {
	if t.opt.Predecessor == nil {
		return nil
	}
	since, published := t.opt.Predecessor(), stored.Position() > 0
	// A snapshot's first attempt stores those offsets, but cannot lower the ones that an earlier stream has left.
	if t.resumed != nil && !published || t.followsSnapshot.Load() && stored.Position() < t.inherited.overlapEnd {
		return nil
	}
	if since == nil || published && len(plan.stored.Producers) > 0 && !since.All {
		return nil // in the second case a relay has come to the end of what the tool left
	}
	// A takeover leaves no producers: the other tool has published since our offsets, which may be weeks
	// old. What comes again is after both offsets, so the higher one will do.
	outdated := published && len(stored.Producers) == 0
	looks := []*dedup.Since{since}
	if t.opt.Narrow != nil {
		if looks[0] = t.opt.Narrow(ctx, since); outdated {
			looks = append(looks, leftOut(since, looks[0], plan.Offsets, t.now()))
		}
	}
	var list []widening
	for _, look := range looks {
		if look != nil {
			list = append(list, widening{since: look, lower: look.All || !published, raise: outdated && !look.All, anyProducer: true})
		}
	}
	return list
}

// leftOut returns the topics of our offsets that Narrow has taken out of since, or nil. No event comes again
// there, but they must not be read from offsets that may be weeks old.
func leftOut(since, narrowed *dedup.Since, ours map[sink.Partition]int64, now time.Time) *dedup.Since {
	topics := make(map[string]bool)
	for p := range ours {
		if since.Topics(p.Topic) && !narrowed.Topics(p.Topic) {
			topics[p.Topic] = true
		}
	}
	if len(topics) == 0 {
		return nil
	}
	left := *since
	left.Topics = func(name string) bool { return topics[name] }
	if since.All {
		left.All, left.Time = false, now
	}
	return &left
}

// forgottenTopics covers the topics of a checkpoint that was restored or is of another Kafka cluster.
func (t *term) forgottenTopics(facts scanFacts) *dedup.Since {
	if !t.inherited.suspicion.restored && !facts.kafkaMoved {
		return nil
	}
	topics := t.checkpointer.Topics()
	since := &dedup.Since{Topics: func(name string) bool { return topics[name] }}
	if c := facts.stored; c != nil && !c.SavedAt.IsZero() {
		since.Time = c.SavedAt.Add(-continuity.ClockDifference)
	}
	return since
}

// widen adds offsets to the plan, and saves them: if this relay is killed during the replay, the next one needs them.
func (t *term) widen(ctx context.Context, plan *sink.Recovery, w widening) error {
	if w.since == nil {
		return nil
	}
	found, err := t.kafka.OffsetsSince(ctx, *w.since)
	if silent, ok := errors.AsType[*dedup.SkippedError](err); ok && !w.strict {
		for p := range silent.Skipped {
			found[p] = 0 // they may be back when they are read
		}
	} else if err != nil {
		return t.sinkError(ctx, err)
	}
	if plan.Admit != nil {
		t.kafka.AdmitScanned(ctx, plan, found)
	}
	plan.Exact = false
	for p, offset := range found {
		if own, ok := plan.Offsets[p]; !ok || w.lower && offset <= own || w.raise && offset > own {
			plan.Offsets[p] = offset
			if w.anyProducer {
				plan.Inherited[p] = true
			}
		} else if w.strict && w.anyProducer { // a backfill's search can begin after the checkpoint's offset
			plan.Inherited[p] = true
		}
	}
	t.log.Info("scanning Kafka for events that another relay has delivered", zap.Int("partitions", len(found)), zap.Bool("all", w.since.All), zap.Time("since", w.since.Time))
	c := t.checkpointer
	if c.Disabled() || len(found) == 0 {
		return nil
	}
	if len(plan.Inherited) > 0 {
		if err := c.SetProducers(ctx, nil); err != nil { // the next relay could not tell which partitions they are
			return err
		}
	}
	if err := c.Write(ctx, t.claim, t.tracker.Mark(), plan.Admitted(plan.Offsets)); err != nil && !c.GoOnWithout(err) {
		return err
	}
	return nil
}
