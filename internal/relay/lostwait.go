package relay

import (
	"context"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// A topic that has lost records waits until a backfill has published them, or an operator has given them
// up. The gap book says which topics wait, so the wait survives a restart.
//
//  1. The sink holds such a topic, and its newer events go to quarantine. Other topics flow.
//  2. The backfill's term sends the table's rows straight to Kafka, those in quarantine among them. A row that follows a
//     quarantined event without a row stays in quarantine, with the rest of its key.
//  3. The next term finds the quarantined events in Kafka, and releases only those that the table lacked.

// termKind is what a term publishes.
type termKind uint8

const (
	fromStream  termKind = iota
	fromInitial          // the initial snapshot
	fromGap              // rows that Kafka never had
	fromLoss             // rows that Kafka has lost
)

// waitsOnLoss reports whether topics wait at all. That takes a quarantine for their events, and a backfill
// to wait for.
func (p *parts) waitsOnLoss() bool {
	o := &p.opt
	return o.WaitOnLoss && p.kafka != nil && o.Backfill != nil && o.Quarantine.Store != nil && !o.Quarantine.Off && !p.checkpointer.Disabled()
}

// waitingTopics returns the topics that wait according to the gap book.
func (p *parts) waitingTopics() sink.Waiting {
	if !p.waitsOnLoss() {
		return sink.Waiting{}
	}
	gaps := slices.DeleteFunc(p.gaps.Open(), func(g checkpoint.Gap) bool { return !g.HoldsTopics() })
	all := slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.Reason == checkpoint.AnotherKafka })
	return sink.Waiting{All: all, Topics: continuity.LostTopics(gaps)}
}

// syncWaiting passes the waiting topics to the sink.
func (p *parts) syncWaiting(ctx context.Context) error {
	if p.kafka == nil || !p.opt.WaitOnLoss {
		return nil
	}
	return p.checkpointer.WithLock(ctx, func() error {
		p.kafka.Wait(p.waitingTopics())
		return nil
	})
}

// beginWaiting holds the topics before a term's first event. Another relay may have written their gaps.
func (t *term) beginWaiting(ctx context.Context, stored *checkpoint.Checkpoint) error {
	if t.waitsOnLoss() && stored != nil && slices.ContainsFunc(stored.Gaps, checkpoint.Gap.HoldsTopics) {
		if err := t.gaps.Reload(ctx); err != nil {
			return err
		}
	}
	return t.syncWaiting(ctx)
}

// holdsLostTopics reports whether the sink holds topics in this term. An initial snapshot has all rows, and
// no backfill could run before its end.
func (t *term) holdsLostTopics() bool {
	return t.waitsOnLoss() && (t.kind == fromStream || t.kind == fromGap)
}

// backfillEndsWait reports whether topics wait for a requested backfill. A full quarantine must not postpone
// it, because only the backfill makes room.
func (p *parts) backfillEndsWait() bool {
	return p.waitsOnLoss() && p.gaps.Any(func(g checkpoint.Gap) bool { return g.Requested && g.HoldsTopics() })
}

// exemptWaiting lets a backfill add as much to the quarantine as if that were empty. Waiting topics may have
// filled it, and nothing leaves it during a backfill.
func (t *term) exemptWaiting() {
	if t.kind != fromGap && t.kind != fromLoss {
		return
	}
	if w := t.waitingTopics(); w.All || len(w.Topics) > 0 {
		t.quarantine.ExemptWaiting()
	}
}
