package sim

import (
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// cause is a set of reasons, outside the relay, for which an event went missing.
type cause uint8

const (
	slotRecreated cause = 1 << iota // the slot was lost, and the relay backfills before it streams
	slotTooLarge                    // the slot was lost, and the table is too large for an automatic backfill
	slotAdvanced                    // an operator has advanced or recreated the slot behind walpost's back
	slotAhead                       // after a failover the slot has passed it, and the quarantine lacks it
	topicLost                       // its topic was recreated
	clusterLost                     // another Kafka cluster has taken over
)

// fate is what incidents and operators have done to an event. No restore takes it back.
type fate struct {
	missed  cause
	givenUp bool
	// backfilledAt is when the backfill ended that brought it, or when it was given up. It is zero until then.
	backfilledAt time.Time
	// skippedUnseen says that an operator has advanced the slot past it, by no more than a killed relay can have confirmed.
	skippedUnseen bool
	// cutShort says that its gap was given up after an interrupted backfill, which may have repeated or queued only some events.
	// That excuses disorder, and no loss.
	cutShort bool
	// mayRepeat says that the event may be in Kafka twice, and the later ones of its key with it: "When duplicates occur"
	// in docs/guarantees.md. It keeps its place in the order.
	mayRepeat bool

	discarded, replaced bool
	decidedAt           int  // cluster.order at the first decision
	decisionLost        bool // by a restore
	undone              bool // and Kafka does not prove the decision, so the relay cannot honor it
}

func (f *fate) miss(why cause) {
	f.missed |= why
	f.backfilledAt = time.Time{}
}

// lateUntil is the judge's only allowance for disorder. The event may follow those of its key that were committed until
// that time, which are then published again: "Late backfill" and "Restores" in docs/reference/limits.md. It is zero for
// an event that may not come late. waited says that the event's topic has to wait for what Kafka has lost.
func (f *fate) lateUntil(waited bool) time.Time {
	late := slotTooLarge | slotAdvanced | slotAhead
	if !waited {
		late |= topicLost | clusterLost
	}
	switch {
	case f.missed&late == 0 && !f.givenUp && !f.cutShort && !f.undone:
		return time.Time{}
	case f.cutShort || f.undone || f.backfilledAt.IsZero():
		return time.Now()
	}
	return f.backfilledAt
}

// The server's mutex guards the fates, and is held in all of this file.

func (pg *postgres) fate(id string) *fate {
	if pg.fates[id] == nil {
		pg.fates[id] = &fate{}
	}
	return pg.fates[id]
}

// events calls f for each event that the database has committed, in order.
func (pg *postgres) events(f func(*committed, *row)) {
	for _, t := range pg.wal {
		for i := range t.events {
			f(t, &t.events[i])
		}
	}
}

// safe says that an event is in Kafka, in quarantine, or discarded. The cluster's mutex is held, too.
func (pg *postgres) safe(id string) bool {
	return pg.world.cluster.has(id) || pg.keeps(id) || pg.fate(id).discarded
}

// skipped notes that the slot has jumped to lsn. unseen is fate.skippedUnseen.
func (pg *postgres) skipped(lsn pglogrepl.LSN, why cause, unseen bool) {
	pg.world.cluster.with(func() {
		pg.events(func(t *committed, e *row) {
			if t.commit < lsn && !pg.safe(e.ID) {
				pg.fate(e.ID).miss(why)
				pg.fate(e.ID).skippedUnseen = pg.fate(e.ID).skippedUnseen || unseen
			}
		})
	})
}

// wiped notes that Kafka has lost these events.
func (pg *postgres) wiped(ids []string, why cause) {
	for _, id := range ids {
		pg.fate(id).miss(why)
	}
	pg.loseProofs()
}

// loseProofs undoes the decisions that a restore has lost, because the records or positions that prove them go too.
func (pg *postgres) loseProofs() {
	for _, f := range pg.fates {
		if f.decisionLost {
			f.undo()
		}
	}
}

func (f *fate) undo() { f.undone, f.discarded = true, false }

// covers says that a gap stands for an event.
func (g *gapRow) covers(t *committed, e *row) bool {
	switch g.Reason {
	case checkpoint.AnotherKafka:
		return true
	case checkpoint.KafkaLost:
		for p := range g.Offsets {
			if p.Topic == e.Topic {
				return true
			}
		}
		return false
	}
	return t.commit >= min(g.From, parseXID(g.PublishedBefore)) && (g.To == 0 || t.commit < g.To)
}

// readRow notes that a backfill has read an event. If Kafka lacks it, it comes with this backfill, whatever earlier ones did.
func (pg *postgres) readRow(id string) {
	c := pg.world.cluster
	c.with(func() {
		if !c.has(id) {
			pg.fate(id).backfilledAt = time.Time{}
		}
	})
}

// backfilled notes that a gap's backfill has ended, or that none is to come.
func (pg *postgres) backfilled(g *gapRow) {
	g.backfilling = false
	pg.events(func(t *committed, e *row) {
		if f := pg.fate(e.ID); f.backfilledAt.IsZero() && g.covers(t, e) {
			f.backfilledAt = time.Now()
		}
	})
}

// forgetBackfills follows a restore: the backfill of a gap that is open again has not ended.
func (pg *postgres) forgetBackfills() {
	for _, g := range pg.openGapRows() {
		pg.events(func(t *committed, e *row) {
			if g.covers(t, e) {
				pg.fate(e.ID).backfilledAt = time.Time{}
			}
		})
	}
}

func (pg *postgres) gaveUp(g *gapRow) {
	pg.events(func(t *committed, e *row) {
		f := pg.fate(e.ID)
		missing := f.missed != 0 && g.covers(t, e)
		pg.world.cluster.with(func() { f.givenUp = f.givenUp || missing && !pg.world.cluster.has(e.ID) })
		f.cutShort = f.cutShort || g.backfilling && (missing || pg.keeps(e.ID))
	})
	pg.backfilled(g)
}

// accountedFor is invariant I9 with its one limit. The cluster's mutex is held, too.
func (pg *postgres) accountedFor(t *committed, e *row) bool {
	return pg.isTracked(t, e) || pg.isExcusedLoss(t, e)
}

// isTracked says that an event is safe, or in a gap that is open or given up.
func (pg *postgres) isTracked(t *committed, e *row) bool {
	return pg.safe(e.ID) || pg.fate(e.ID).givenUp || slices.ContainsFunc(pg.openGapRows(), func(g *gapRow) bool { return g.covers(t, e) })
}

// isExcusedLoss is the moved slot of "Losses that leave no gap" in docs/reference/limits.md: after a kill, an operator's small
// advance goes unnoticed if the rows are deleted, too.
func (pg *postgres) isExcusedLoss(t *committed, e *row) bool {
	return pg.fate(e.ID).skippedUnseen && slices.Contains(pg.wal[:pg.deleted], t)
}

// mayStayOpen says that only an operator may close a gap: rows of it may be deleted, or the delete counter was reset.
func (pg *postgres) mayStayOpen(g *gapRow) bool {
	together := []checkpoint.Gap{g.Gap}
	if g.Reason != checkpoint.KafkaLost {
		together = slices.DeleteFunc(pg.openGaps(), func(g checkpoint.Gap) bool { return g.Reason == checkpoint.KafkaLost })
	}
	ofKafka := slices.ContainsFunc(together, func(g checkpoint.Gap) bool {
		return g.Reason == checkpoint.KafkaLost || g.Reason == checkpoint.AnotherKafka
	})
	if pg.applicationDeletes || ofKafka && (pg.cleaned > 0 || pg.resets > 0) {
		return true
	}
	return slices.ContainsFunc(together, func(g checkpoint.Gap) bool { return g.CountedIn != pg.countedIn() })
}

// decide discards or replaces an event in quarantine.
func (pg *postgres) decide(k *kept, discard bool) {
	f, c := pg.fate(k.EventID), pg.world.cluster
	c.with(func() {
		if !f.discarded && (discard || !f.replaced) {
			f.decidedAt = c.order
		}
		f.mayRepeat = f.mayRepeat || len(c.copies[k.EventID]) > 0
	})
	f.decisionLost = false
	if discard {
		f.discarded = true
		pg.discard(k)
		return
	}
	if f.replaced = true; f.discarded { // a restore has brought it back, and the operator thinks better of it
		f.undo()
	}
	pg.replace(k, []byte(replacement(k.EventID)))
}

func replacement(id string) string { return `{"id":"` + id + `","replaced":true}` }

// loseDecisions finds the decisions that a restored database lacks. The relay has to honor those that Kafka
// proves: it has the new form of the event, or a later event that the restored quarantine still blocks.
func (pg *postgres) loseDecisions() {
	c := pg.world.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, f := range pg.fates {
		k := &kept{}
		if at := slices.IndexFunc(pg.quarantine, func(k *kept) bool { return k.EventID == id }); at >= 0 {
			k = pg.quarantine[at]
		}
		var proven bool
		switch {
		case f.discarded && k.State != checkpoint.StateDiscarded:
			scanned := !f.mayRepeat // see losePartitions
			f.mayRepeat = true      // what was released after the discard waits for the operator again
			proven = scanned && k.refusedItself() && !k.decided && !k.releasing && k.Commit > 0 && pg.ofKey(k, func(o *kept) bool { return o.keyed() && o.ID > k.ID && c.retains(o.EventID) })
		case !f.discarded && f.replaced && !k.decided:
			proven = c.retains(id) && !f.mayRepeat && !k.releasing
		default:
			continue
		}
		if f.decisionLost = true; !proven {
			f.undo()
		}
	}
}

// keptForgotten notes events in flight at a restore that removed their rows. They can follow a backfill or
// lose a decision, and then the later events of their keys repeat.
func (pg *postgres) keptForgotten(list []*kept) {
	for _, k := range list {
		if e := pg.forgotten[k.EventID]; e != nil {
			pg.repeating[[2]string{e.Topic, e.Aggregate}] = true
		}
	}
}

// scansLostOffsets notes a backfill into a recreated topic that does not wait, for a gap whose offsets count its lost records.
func (pg *postgres) scansLostOffsets(g *gapRow) {
	for _, lost := range pg.gaps {
		stale := g.Reason == checkpoint.SlotMoved || g.Reason != checkpoint.KafkaLost && g.ID < lost.ID
		if flows := lost.closed || !pg.waitsFor(lost); lost.Reason != checkpoint.KafkaLost || !flows || !stale {
			continue
		}
		pg.events(func(t *committed, e *row) {
			if lost.covers(t, e) {
				pg.fate(e.ID).mayRepeat = true
			}
		})
	}
}

// unconfirmedMayRepeat is for a new cluster: a mirror may have copied records whose acknowledgement the relay never
// got, and no relay has fenced another one off there.
func (pg *postgres) unconfirmedMayRepeat() {
	pg.events(func(t *committed, e *row) {
		if t.commit >= pg.passed() {
			pg.fate(e.ID).mayRepeat = true
		}
	})
}

// losePartitions finds the events of topics with partitions that a restored checkpoint does not know. If it
// does not know the newest producer, any event may repeat.
func (pg *postgres) losePartitions() {
	c := pg.world.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	newest := c.producers.next - 1
	named := pg.checkpoint.Producers
	stranger := len(named) > 0 && !slices.ContainsFunc(named, func(p checkpoint.Producer) bool { return p.ID == newest })
	pg.events(func(_ *committed, e *row) {
		for n := range max(len(c.topics[e.Topic]), 1) {
			o, known := pg.checkpoint.offsets[checkpoint.Partition{Topic: e.Topic, Number: int32(n)}]
			if recreated := o.topicID != "" && o.topicID != c.topicID(e.Topic); !known || recreated || stranger || pg.checkpoint.SystemID != pg.systemID {
				pg.fate(e.ID).mayRepeat = true
			}
		}
	})
}

// countMissing counts the rows from transaction xid up to end that are neither in Kafka nor in quarantine.
func (pg *postgres) countMissing(xid, end pglogrepl.LSN) (n int64) {
	c := pg.world.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range pg.table(xid) {
		for _, e := range t.events {
			if t.commit < end && !c.has(e.ID) && !slices.ContainsFunc(pg.quarantine, func(k *kept) bool {
				return k.EventID == e.ID && k.State != checkpoint.StatePublished
			}) {
				n++
			}
		}
	}
	return n
}
