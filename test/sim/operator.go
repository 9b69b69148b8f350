package sim

import (
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// This file has what walpost's commands do to the database. Each runs with the server's mutex held.

// operate runs a command as soon as the server is up.
func (pg *postgres) operate(command func()) {
	for done := false; !done; {
		pg.with(func() {
			if done = pg.down == 0 && !pg.stopping; done {
				command()
			}
		})
		if !done {
			time.Sleep(200 * time.Millisecond)
		}
	}
}

// initSlot is "walpost init": it creates a missing slot, and notes the gap that the old one has left.
func (pg *postgres) initSlot(why cause) {
	if pg.gone == nil {
		return
	}
	c := pg.load()
	upgraded := c.Known() && c.SystemID != pg.systemID
	if c.Known() && (upgraded || !slices.ContainsFunc(c.Gaps, func(g checkpoint.Gap) bool { return g.To == 0 })) {
		gap := checkpoint.Gap{From: max(c.LSN, c.Began), Reason: checkpoint.SlotMissing, PublishedBefore: c.PublishedBefore, Detail: "noted by init"}
		if upgraded {
			gap.Reason = checkpoint.Upgraded
		}
		pg.noteGap(gap, nil)
	}
	pg.createSlot(why)
	pg.begin(pg.confirmed)
	if c.Known() {
		pg.newSlot(pg.confirmed)
	}
}

// begin is checkpoint.Begin.
func (pg *postgres) begin(lsn pglogrepl.LSN) {
	if pg.knowsSlot() {
		return
	}
	c := pg.row()
	if c.SystemID == "" {
		c.SystemID = pg.systemID
	}
	c.deletes = c.deletes || c.countedIn != "" && c.countedIn != pg.countedIn()
	c.SavedAt, c.publishedBefore, c.nextBefore, c.nextLSN, c.countedIn = time.Now(), pg.end, pg.end, lsn, pg.countedIn()
}

// newSlot is checkpoint.NewSlot.
func (pg *postgres) newSlot(lsn pglogrepl.LSN) {
	pg.forgetPositions(pg.systemID)
	for _, g := range pg.openGapRows() {
		if g.To == 0 {
			g.To = lsn
		}
	}
	c := pg.checkpoint
	if c.SystemID != pg.systemID {
		c.Publication = ""
	}
	c.LSN, c.SystemID = lsn, pg.systemID
}

// requestRefill is checkpoint.RequestRefill, for all open gaps.
func (pg *postgres) requestRefill() {
	for _, g := range pg.openGapRows() {
		g.Requested, g.Asked, g.Backfill = true, true, checkpoint.Backfill{}
		pg.world.log("operator", "recover gap %d", g.ID)
	}
}

// recover is "walpost recover".
func (pg *postgres) recover() {
	pg.initSlot(slotRecreated)
	pg.requestRefill()
}

// giveUp is "walpost recover --give-up", for all open gaps.
func (pg *postgres) giveUp() {
	pg.initSlot(slotRecreated)
	for _, g := range pg.openGapRows() {
		pg.gaveUp(g)
		g.closed = true
		pg.world.log("operator", "give up gap %d", g.ID)
	}
}

// changeable says that an operator may decide on an event: it is refused itself, and no relay is publishing it.
func (k *kept) changeable() bool {
	return (k.State == checkpoint.StateRefused || k.State == checkpoint.StateTopic) && !k.releasing
}

// retry is "walpost quarantine retry --all".
func (d *database) retry() {
	topics := map[string]bool{}
	for _, k := range d.quarantine {
		if k.changeable() && !k.overtaken() && (k.State == checkpoint.StateRefused || !topics[k.Topic]) {
			k.RetryAt = time.Now()
			topics[k.Topic] = topics[k.Topic] || k.State == checkpoint.StateTopic // the others follow the oldest
		}
	}
	d.wakeOrphans()
}

// discard is "walpost quarantine discard".
func (pg *postgres) discard(k *kept) {
	k.State, k.RetryAt, k.decided = checkpoint.StateDiscarded, time.Time{}, true
	pg.wakeOrphans()
	pg.end += 152
	pg.world.log("operator", "discard %s", k.EventID)
}

// replace is "walpost quarantine replace", with another payload.
func (pg *postgres) replace(k *kept, value []byte) {
	k.Headers = append(slices.Clip(k.Headers), checkpoint.Header{Name: replacedHeader, Value: hexSum(k.Value)})
	k.State, k.RetryAt, k.Value, k.decided = checkpoint.StateRefused, time.Now(), value, true
	if k.overtaken() || pg.ofKey(k, func(o *kept) bool { return o.State == checkpoint.StateRefused && o.ID < k.ID }) {
		k.State, k.RetryAt = checkpoint.StateBehind, time.Time{}
	}
	if k.overtaken() {
		k.Reason = ""
	}
	pg.wakeOrphans()
	pg.end += 152
	pg.world.log("operator", "replace %s", k.EventID)
}

// cleanUp is walpost's own cleanup. It deletes the older half of the published rows, unless something keeps them.
// Rows whose events wait in quarantine stay.
func (pg *postgres) cleanUp() {
	c := pg.checkpoint
	if c == nil || len(c.recent) == 0 || c.Advanced != nil || len(pg.openGapRows()) > 0 || pg.keepingRows > 0 {
		return
	}
	recent := onlyTransaction(c.recent)
	published := min(c.publishedBefore, recent)
	for _, b := range pg.backups { // retention is longer than a standby lags
		published = min(published, b.checkpoint.publishedBefore)
	}
	if published > walStart {
		before := walStart + (published-walStart)/2
		pg.events(func(t *committed, e *row) { // the table cannot have holes, so the newer rows stay too
			if slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.EventID == e.ID && k.open() }) {
				before = min(before, t.commit)
			}
		})
		rows := pg.deleteBefore(before)
		pg.counted, pg.cleaned = pg.counted+rows, pg.cleaned+rows
		pg.world.log("operator", "cleanup of %d rows", rows)
	}
}
