package relay

import (
	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Until a relay's first session, the monitor has no publication to compare with. The initial snapshot runs before
// it, and therefore saves a fingerprint with its checkpoints, and the first session of any relay compares that.
//
// The fingerprint is read just before the tables' snapshot, not within it. PostgreSQL takes the snapshot only after all
// transactions that were open then have ended, so the snapshot has every row that an earlier change has hidden.

// initialFingerprint returns the fingerprint that the initial snapshot saves. stored may be nil.
func initialFingerprint(rows Initial, stored *checkpoint.Checkpoint, streams, resumed bool) string {
	var older string
	if stored != nil && stored.SystemID == rows.History().SystemID {
		older = stored.Publication
	}
	switch {
	case !streams: // a new fingerprint would say that a slot is expected
		return older
	case catalog.LookedAt(older) != nil && (stored.LSN == 0 || resumed): // events since the first attempt may be only in the stream
		return older
	}
	return rows.Fingerprint()
}

// compareUnsaved records a gap if the publication has changed since a snapshot that could save no checkpoint.
func (p *publication) compareUnsaved(now *catalog.Published, found slot.Found) {
	fingerprint := p.mark()
	looked := catalog.LookedAt(fingerprint)
	if err := now.ChangedSince(fingerprint); err != nil && looked != nil {
		gap := continuity.PublicationChanged(*looked, found.WALEnd, err.Error())
		gap.Tables = append(published(now.Tables), outboxes.ReplacedIn(err)...)
		p.noteLeftOut(now, found.Info, gap, err)
	}
}
