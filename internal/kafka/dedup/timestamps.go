package dedup

import (
	"math"
	"time"
)

// stamp is a record's timestamp, in milliseconds since Index.epoch. Four bytes keep a large index small, and cover the
// time from about 45 days before the scan to 4 days after it.
type stamp uint32

// firstOrdered is the lowest stamp of the covered time. Other times get a remainder below it, which only serves to test
// for equality. It is a prime, so that times which are whole days apart differ.
const firstOrdered = 1<<24 - 3

func (x *Index) stampOf(t time.Time) stamp {
	since := t.UnixMilli() - x.epoch
	if since < firstOrdered || since > math.MaxUint32 {
		return stamp(uint64(since) % firstOrdered)
	}
	return stamp(since)
}

// proves reports whether a record with an event's content is known to be a copy of that event.
func (x *Index) proves(found newestCopy, c *Candidate) bool {
	if c.Exact && x.runs.isOwn(found.run) && !x.doubled[found.key] {
		return !c.SlotAhead || !x.predatesRow(found, c)
	}
	return !c.ReusedID && !x.predatesRow(found, c)
}

// predatesRow reports whether a record is older than the event's row, and so belongs to an earlier row.
func (x *Index) predatesRow(found newestCopy, c *Candidate) bool {
	if c.RowWritten.IsZero() || found.written == x.stampOf(c.Time) {
		return false
	}
	row := x.stampOf(c.RowWritten)
	return row >= firstOrdered && found.written < row
}

// isAnotherRows reports whether a copy's timestamp shows that another tool wrote it for an earlier row with the same
// content. A unique index does not exclude that, because the earlier row may be deleted.
func (x *Index) isAnotherRows(found *newestCopy, c *Candidate) bool {
	if x.runs.isOwn(found.run) || c.Committed.IsZero() || found.written == x.stampOf(c.Time) {
		return false
	}
	return c.Dated || found.written < max(x.stampOf(c.Committed), firstOrdered)
}
