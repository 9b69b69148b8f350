package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// incidents are the steps that can leave a gap, and what operators do about it.
var incidents = map[string]func(*world, step){
	"slot-drop":    (*world).dropSlot,
	"slot-advance": (*world).advanceSlot,
	"upgrade":      (*world).upgrade,
	"restore":      (*world).restore,
	"topic-lost":   (*world).recreateTopic,
	"kafka-moved":  (*world).replaceCluster,
	"delete-rows":  (*world).deleteRows,
	"cleanup":      (*world).cleanUp,
	"recover":      func(w *world, _ step) { w.postgres.operate(w.postgres.recover) },
	"give-up":      func(w *world, _ step) { w.postgres.operate(w.postgres.giveUp) },
	"discard":      func(w *world, s step) { w.decide(s, true) },
	"replace":      func(w *world, s step) { w.decide(s, false) },
}

// calm says that nothing has happened that could leave a gap.
func (w *world) calm() bool { return !w.disturbed.Load() }

// when runs a command as soon as its condition holds, and reports false if that takes too long.
func (w *world) when(holds func() bool, command func()) (done bool) {
	for range 40 {
		w.postgres.operate(func() {
			if done = holds(); done {
				command()
			}
		})
		if done {
			return true
		}
		time.Sleep(500 * time.Millisecond)
	}
	w.log("schedule", "a step is left out")
	return false
}

// installed says that the first slot was created, and that the checkpoint knows of it.
func (pg *postgres) installed() bool { return pg.snapshotDone && pg.knowsSlot() }

// dropSlot drops the slot, or invalidates it. Later an operator runs init or recover, or creates a slot by hand.
func (w *world) dropSlot(s step) {
	pg, how := w.postgres, slot.ErrNotFound
	if s.Flag {
		how = slot.ErrLost
	}
	w.disturbed.Store(true)
	pg.operate(func() { pg.dropSlot(how) })
	time.Sleep(s.For)
	pg.operate(func() {
		switch {
		case pg.gone == nil:
		case s.N%4 == 0:
			pg.createSlot(slotAdvanced)
		case s.N%4 == 1:
			pg.recover()
		default:
			w.initSlot()
		}
	})
}

func (w *world) initSlot() {
	if w.plan.LargeTable {
		w.postgres.initSlot(slotTooLarge)
	} else {
		w.postgres.initSlot(slotRecreated)
	}
}

// advanceSlot passes events over while the relay is killed, stopped, or cut off from the server.
func (w *world) advanceSlot(s step) {
	if i := w.holder(); s.N%3 == 0 && i != nil {
		i.hold(true, false)
		defer i.release(true, false)
	} else {
		defer w.pause(s.N%3 == 1)()
	}
	time.Sleep(s.For)
	w.disturbed.Store(true)
	w.postgres.operate(func() {
		if w.postgres.gone == nil {
			w.postgres.advanceSlot()
		}
	})
}

// upgrade is pg_upgrade without the slot. With Flag, the relay is started before init is run.
func (w *world) upgrade(s step) {
	pg := w.postgres
	resume := w.pause(s.N%2 == 0)
	time.Sleep(time.Second)
	w.pause(true)()
	w.disturbed.Store(true)
	pg.operate(func() {
		pg.dropSlot(slot.ErrNotFound)
		pg.reading = nil
		pg.server = server{systemID: fmt.Sprint(7001 + pg.life), timeline: 1, life: pg.life + 1, startedAt: time.Now()}
		pg.runs++
		pg.loseProofs()
		pg.resetStatistics()
		w.log("postgres", "upgraded")
	})
	if s.Flag {
		resume()
	} else {
		defer resume()
	}
	time.Sleep(s.For)
	pg.operate(w.initSlot)
}

// The ways in which a database goes back, by step.N.
const (
	diskSnapshot  = iota // the same timeline, with the slot as it was saved
	baseBackup           // a new timeline without a slot
	syncedSlot           // an asynchronous standby, to which PostgreSQL has synchronized the slot
	advancedSlot         // one whose slot a tool has advanced as far as it could
	waysToRestore        // their number
)

// restore takes a backup, and puts it in the database's place after the step's time.
func (w *world) restore(s step) {
	pg := w.postgres
	var backup database
	var then replicationSlot
	var life int
	pg.operate(func() {
		backup, then, life = pg.backup(), pg.replicationSlot, pg.life
		pg.backups = append(pg.backups, &backup)
		w.log("postgres", "backup at %v", pg.end)
	})
	time.Sleep(s.For)
	restored := false
	pg.operate(func() {
		pg.backups = slices.DeleteFunc(pg.backups, func(b *database) bool { return b == &backup })
		if restored = pg.life == life; restored { // else it is of another history
			w.disturbed.Store(true)
			pg.restore(backup, then, s.N%waysToRestore)
		}
	})
	if !restored {
		return
	}
	if s.Flag {
		w.pause(true)()
	}
	time.Sleep(time.Duration(1+s.N) * 100 * time.Millisecond)
	pg.start()
	time.Sleep(time.Duration(s.N) * 300 * time.Millisecond)
	pg.operate(w.initSlot)
}

// restore leaves the server down. The mutex is held.
func (pg *postgres) restore(backup database, then replicationSlot, way int) {
	for _, t := range pg.wal[len(backup.wal):] {
		for i := range t.events {
			pg.forgotten[t.events[i].ID] = &t.events[i]
		}
	}
	switch {
	case way == baseBackup || then.gone != nil:
		then = replicationSlot{gone: slot.ErrNotFound}
	case way == diskSnapshot:
		then.confirmed = then.saved
	case way == advancedSlot && pg.gone == nil:
		then.confirmed, then.synced = max(then.confirmed, min(pg.confirmed, backup.end)), false
	default:
		then.synced = true
	}
	then.saved = then.confirmed
	pg.down++
	pg.life++
	pg.drop(errReset)
	pg.database, pg.replicationSlot, pg.reading, pg.proven = backup, then, nil, 0
	pg.resetStatistics()
	if way != diskSnapshot {
		ended := map[int32]pglogrepl.LSN{pg.timeline: pg.end}
		maps.Copy(ended, pg.ended)
		pg.ended, pg.timeline = ended, pg.timeline+1
	}
	pg.world.log("postgres", "restored to %v on timeline %d, slot at %v", pg.end, pg.timeline, pg.confirmed)
	pg.end += 104
	pg.losePartitions()
	pg.restores++
	pg.loseDecisions()
	pg.forgetBackfills()
	if way == advancedSlot {
		pg.skipped(pg.confirmed, slotAhead, false)
	}
}

// everywhere says that something holds for the database and for the backups that will be restored.
func (pg *postgres) everywhere(holds func(*database) bool) bool {
	return holds(&pg.database) && !slices.ContainsFunc(pg.backups, func(b *database) bool { return !holds(b) })
}

// recreateTopic waits until the checkpoint has the topic's id: before that, the loss may go unnoticed (a known limit).
func (w *world) recreateTopic(s step) {
	pg, c, topic := w.postgres, w.cluster, w.plan.Topics[s.N%len(w.plan.Topics)]
	known := func() (is bool) {
		c.with(func() {
			is = pg.everywhere(func(d *database) bool { return d.topicIDs(c.id)[topic] == c.topicID(topic) })
		})
		return is
	}
	deleted := w.when(known, func() {
		w.disturbed.Store(true)
		var lost []string
		c.with(func() { lost, c.deletedAt[topic] = c.deleteTopic(topic), time.Now() })
		pg.wiped(lost, topicLost)
	})
	if !deleted {
		return
	}
	if s.Flag { // the relay may create it first
		time.Sleep(s.For)
	}
	c.with(func() {
		if c.topics[topic] == nil {
			c.grow(topic, 1+s.N/4%3)
		}
	})
}

// noteLossElsewhere records a topic's loss as a replaced relay does at its exit, once the active relay has found a loss too.
func (w *world) noteLossElsewhere(s step) {
	pg := w.postgres
	lost := map[checkpoint.Partition]int64{{Topic: w.plan.Topics[s.N%len(w.plan.Topics)]}: 0}
	for deadline := time.Now().Add(s.For); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if i := w.holder(); i != nil && i.relay.Snapshot().Sink.Lost {
			pg.operate(func() { pg.noteGap(continuity.KafkaLost(lost, pg.confirmed, nil), nil) })
			return
		}
	}
	w.fail("schedule", "the relay found no loss: %v", s)
}

// replaceCluster waits until the checkpoint names the cluster and a topic. With Flag, the records are mirrored.
func (w *world) replaceCluster(s step) {
	pg, c := w.postgres, w.cluster
	known := func() (is bool) {
		c.with(func() {
			is = pg.everywhere(func(d *database) bool { return d.checkpoint.KafkaCluster == c.id && len(d.checkpoint.offsets) > 0 })
		})
		return is
	}
	replaced := w.when(known, func() {
		w.disturbed.Store(true)
		var lost []string
		c.with(func() {
			if lost = c.replace(s.Flag); s.Flag && w.plan.has("compact") {
				lost = slices.Collect(maps.Keys(c.copies)) // the mirror lacks first copies, which the order is judged by
			}
		})
		if pg.wiped(lost, clusterLost); s.Flag || w.plan.has("freeze", "second", "pg-hold", "kafka-hold") {
			pg.unconfirmedMayRepeat()
		}
	})
	if replaced && s.N%2 == 0 {
		w.pause(true)()
	}
}

// deleteRows is the application's own cleanup: of the older half, or with Flag of all rows, published or not.
func (w *world) deleteRows(s step) {
	pg := w.postgres
	pg.operate(func() {
		before := pg.end
		if !s.Flag {
			before = (walStart + pg.end) / 2
		}
		rows := pg.deleteBefore(w.deletable(before))
		pg.counted, pg.applicationDeletes = pg.counted+rows, pg.applicationDeletes || rows > 0
		w.log("postgres", "the application deletes %d rows", rows)
	})
}

func (w *world) cleanUp(step) {
	if i := w.holder(); i != nil {
		if s := i.relay.Snapshot(); s.SlotStreaming && s.CleanupWaits == "" {
			w.postgres.operate(w.postgres.cleanUp)
		}
	}
}

// decide discards or replaces one refused event, in the very moment in which there is one.
func (w *world) decide(s step, discard bool) {
	pg, tooLate := w.postgres, time.After(20*time.Second)
	for {
		pg.mu.Lock()
		list := slices.DeleteFunc(slices.Clone(pg.quarantine), func(k *kept) bool { return !k.changeable() || k.State != checkpoint.StateRefused || !w.decidable(k) })
		done, changed := len(list) > 0 && pg.down == 0 && !pg.stopping, pg.changed
		if done {
			pg.decide(list[s.N%len(list)], discard)
			pg.notify()
		}
		pg.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-tooLate:
			return
		}
	}
}

// watchReadiness is the second half of I9: the relay that streams is not ready while a gap is open. It has
// a few seconds to read a gap that somebody else has noted during its session.
func (w *world) watchReadiness() {
	pg := w.postgres
	toRead := 5 * time.Second
	if w.plan.Polls {
		toRead += 30 * time.Second // it reads the gaps less often
	}
	look := func() (who *instance, opened time.Time, gap *gapRow) {
		pg.mu.Lock()
		defer pg.mu.Unlock()
		if who, opened = pg.reader(); who == nil || who.postgres.isHeld() || who.isDead() {
			return nil, opened, nil
		}
		for _, g := range pg.openGapRows() {
			if g.notedBy == who || g.NotedAt.Before(opened) || time.Since(later(g.NotedAt, who.postgres.releasedAt())) > toRead {
				return who, opened, g
			}
		}
		return nil, opened, nil
	}
	for {
		select {
		case <-w.over:
			return
		case <-time.After(333 * time.Millisecond):
		}
		if who, opened, gap := look(); gap != nil && who.relay.Snapshot().Ready {
			if again, since, still := look(); again == who && since.Equal(opened) && still == gap {
				w.fail("ready", "%s is ready while gap %d is open", who.name, gap.ID)
				return
			}
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
