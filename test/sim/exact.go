package sim

import (
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// The server's mutex is held in all of this file.

// saveExact stores the columns exact_lsn and exact_epoch.
func (pg *postgres) saveExact(c *checkpoint.Checkpoint) {
	row := pg.checkpoint
	switch {
	case !c.Exact, slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.releasing }):
		row.exactLSN = 0
	case c.LSN > 0:
		row.exactLSN = c.LSN
	case row.ExactEpoch != row.Epoch:
		row.exactLSN = 0
	}
	row.ExactEpoch = row.Epoch
}

// isExact reports whether the next relay would find the offsets stored as exact.
func (row *checkpointRow) isExact() bool {
	return row != nil && row.exactLSN > 0 && row.exactLSN == row.LSN && row.ExactEpoch == row.Epoch
}

// checkExactOffsets demands that exact offsets precede no record of an event before their position (I13). No relay
// can know of a predecessor's late request.
func (pg *postgres) checkExactOffsets() {
	w, saved := pg.world, pg.checkpoint
	w.judged.saves++
	if !saved.isExact() || saved.KafkaCluster != w.cluster.id {
		return
	}
	w.judged.exactSaves++
	w.cluster.with(func() {
		pg.events(func(t *committed, e *row) {
			for _, c := range w.cluster.copies[e.ID] {
				o, stored := saved.offsets[checkpoint.Partition{Topic: c.topic, Number: c.partition}]
				if t.commit < saved.LSN && stored && c.offset >= o.log && !c.late {
					w.failEvent("I13", e.ID, "the checkpoint at %v is exact with offset %d of %s/%d, before %s of %v", saved.LSN, o.log, c.topic, c.partition, e.ID, t.commit)
				}
			}
		})
	})
}

// checkConfirmedIsSaved demands that the owner of an exact checkpoint confirms no event that the checkpoint lacks (I12).
func (pg *postgres) checkConfirmedIsSaved(who *instance, confirmed pglogrepl.LSN) {
	saved := pg.checkpoint
	if !saved.isExact() || saved.Owner != who.name {
		return
	}
	pg.events(func(t *committed, e *row) {
		if saved.LSN <= t.commit && t.commit < confirmed && pg.fate(e.ID).missed == 0 && !pg.hasEntry(e.ID) {
			pg.world.failEvent("I12", e.ID, "%s has confirmed %v, past %s of %v, with an exact checkpoint at %v", who.name, confirmed, e.ID, t.commit, saved.LSN)
		}
	})
}

// hasEntry reports whether an event is or was in quarantine. A relay skips such an event when it comes again.
func (pg *postgres) hasEntry(id string) bool {
	return slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.EventID == id })
}
