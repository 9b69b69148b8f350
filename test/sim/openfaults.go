package sim

import (
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// An openFault is a known limit of the product. docs/reference/limits.md describes each one that can reorder events or
// undo an operator's decision, and sums up under "Duplicates" those that only duplicate events.
// The steps steer clear of it, unless -sim.faults names it; the judge knows nothing of it. TestOpenFaults shows each.
// Whoever fixes one deletes it, and the code that avoids it.
type openFault string

const (
	// pg_upgrade changes the transactional id, so a killed relay's delayed request is not fenced off, and can follow newer events.
	lateAcrossUpgrade openFault = "late-across-upgrade"
	// A backfill of lost records passes a key's last events in quarantine if their rows are deleted, because no row shows
	// where they belong. They follow the newer rows that the stream had not read yet, which are then repeated.
	deletedWhileWaiting openFault = "deleted-while-waiting"
	// A backfill publishes newer rows before events that only the stream still has, because their rows are deleted.
	// The newer ones are then repeated.
	deletedBeforeStreamed openFault = "deleted-before-streamed"
	// An event is quarantined because its request got no answer. An operator discards or replaces it, and then the request arrives.
	decidedInFlight openFault = "decided-in-flight"
	// A partition forgets an expired producer, and with it the fence. It then stores a late request, after newer events.
	expiredProducer openFault = "expired-producer"
	// A relay is replaced after it has written to a recreated topic, and before it has recorded the gap. If the partition has
	// grown to its old offset, the successor's scan begins there, and the events before that offset repeat.
	scanPastRecreated openFault = "scan-past-recreated"

	// The steps do not avoid the following ones, which few schedules meet.

	// A request that releases events from quarantine gets no answer, and arrives after they were released again.
	releasedInFlight openFault = "released-in-flight"
	// A backfill quarantines an event that the stream brings too, an operator replaces it, and a restore loses its release. It repeats.
	replacedAndRestored openFault = "replaced-and-restored"
	// A backfill publishes an event that waits in quarantine for its topic. A restore brings the entry back, and loses a newer event of
	// its key. Kafka does not show which of the two is older, so the entry is released again, to be the last.
	backfilledAndRestored openFault = "backfilled-and-restored"
	// As backfilledAndRestored, but the key has a newer event that the restored quarantine lacks and that the stream does not bring,
	// because the slot is lost too. That event is not repeated, so the released entry stays the last.
	releasedAfterRestore openFault = "released-after-restore"
	// A late backfill is interrupted while it repeats a key's events, and a mirror copies them to another cluster. The copies
	// have one producer, so they show no sessions. The next backfill finds every event, and does not repeat the newest.
	repeatedAndMirrored openFault = "repeated-and-mirrored"
	// A backfill puts the rows of a blocked key at the end of the quarantine, and is interrupted. The remaining rows are deleted
	// before the next backfill, so their entries stay ahead of the older ones.
	requeuedAndDeleted openFault = "requeued-and-deleted"
)

var openFaults = []openFault{
	lateAcrossUpgrade, deletedWhileWaiting, deletedBeforeStreamed, decidedInFlight,
	expiredProducer, scanPastRecreated, releasedInFlight, replacedAndRestored, backfilledAndRestored,
	releasedAfterRestore, repeatedAndMirrored, requeuedAndDeleted,
}

func (w *world) avoids(f openFault) bool { return slices.Contains(w.plan.Avoid, f) }

// deletable limits the transactions whose rows the application deletes. The server's mutex is held.
func (w *world) deletable(before pglogrepl.LSN) pglogrepl.LSN {
	pg := w.postgres
	if w.avoids(deletedWhileWaiting) && !w.plan.Continue && w.plan.has("topic-lost", "kafka-moved") {
		if slices.ContainsFunc(pg.openGapRows(), func(g *gapRow) bool { return g.backfilling }) {
			return 0 // the rows that it has read are about to wait
		}
		pg.events(func(t *committed, e *row) {
			if slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.EventID == e.ID && k.State == checkpoint.StateTopic }) {
				before = min(before, t.commit)
			}
		})
	}
	if w.avoids(deletedBeforeStreamed) && pg.gone == nil {
		return min(before, pg.confirmed)
	}
	return before
}

// decidable reports whether an operator may discard or replace an event at this moment.
func (w *world) decidable(k *kept) bool {
	if w.avoids(decidedInFlight) && k.Reason == sink.Unavailable {
		return w.cluster.delayed.Load() == 0 && !slices.ContainsFunc(w.live(), func(i *instance) bool { return i.kafka.isHeld() })
	}
	return true
}

// awaitTurn delays a step that replaces the relay until the relay is replaceable. It returns false if the step is left out.
func (w *world) awaitTurn(s step) bool {
	delaysRequests := slices.Contains([]string{"delay", "freeze", "kafka-hold"}, s.Kind)
	if w.avoids(expiredProducer) && w.plan.Expiry > 0 && (delaysRequests || s.Kind == "pg-hold" && w.plan.Expiry < time.Hour) {
		return false
	}
	mustWait := false
	if slices.Contains([]string{"kill", "stop", "outage", "freeze", "kafka-hold", "pg-hold"}, s.Kind) {
		w.postgres.with(func() { mustWait = !w.replaceable() })
	}
	return !mustWait || w.when(w.replaceable, func() {})
}

// replaceable reports whether a successor that started at this moment would meet no open fault. The server's mutex is held.
func (w *world) replaceable() bool {
	pg := w.postgres
	if pg.checkpoint == nil {
		return true
	}
	// A polling relay does not pause a recreated topic, so its delayed request can be the write.
	mayWrite := w.plan.Polls && w.plan.has("topic-lost") && w.cluster.delayed.Load() > 0
	return !w.avoids(scanPastRecreated) || !mayWrite && !pg.hidesUnconfirmed()
}

// hidesUnconfirmed reports whether a recreated topic has an unconfirmed event before the offset that the checkpoint
// has for its predecessor, and has grown to that offset. The server's mutex is held.
func (pg *postgres) hidesUnconfirmed() (hides bool) {
	c := pg.world.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	pg.events(func(t *committed, e *row) {
		for _, at := range c.copies[e.ID] {
			o := pg.checkpoint.offsets[checkpoint.Partition{Topic: at.topic, Number: at.partition}]
			recreated := o.cluster == c.id && o.topicID != "" && o.topicID != c.topicID(at.topic)
			if recreated && t.commit >= pg.passed() && at.offset < o.log && o.log <= c.topics[at.topic][at.partition].end {
				hides = true
			}
		}
	})
	return hides
}
