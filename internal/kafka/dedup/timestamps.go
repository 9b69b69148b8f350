package dedup

import (
	"math"
	"slices"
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

// addStamp adds the stamp of a further copy of an event.
func (x *Index) addStamp(known newestCopy, written stamp) {
	list, several := x.stamps[known.digest]
	if !several {
		list = []stamp{known.written}
	}
	x.stamps[known.digest] = append(list, written)
}

// useStamp reports whether one of the copies with a digest is the candidate's, rather than that of another row with
// the same content. Each stamp serves one candidate.
func (x *Index) useStamp(d Digest, c *Candidate) bool {
	newest := x.newest.find(d)
	if newest == nil {
		return false
	}
	own := x.runs.isOwn(newest.run)
	if !c.ReusedID && (own || c.Committed.IsZero()) {
		return true
	}
	fits := func(written stamp) bool { return x.stampFits(written, own, c) }
	list, several := x.stamps[d]
	if !several {
		return fits(newest.written)
	}
	at := slices.IndexFunc(list, fits)
	if at < 0 {
		return false
	}
	list[at] = list[0]
	x.stamps[d] = list[1:]
	return true
}

// stampFits reports whether a copy has the candidate's timestamp, or else a time of writing that does not precede its
// commit. The latter does not count for an own copy from the stream: the relay writes such a time only for late
// events, so in a backlog it would fit every later row with the same content.
func (x *Index) stampFits(written stamp, own bool, c *Candidate) bool {
	switch {
	case c.Committed.IsZero():
		return false
	case written == x.stampOf(c.Time):
		return true
	case c.Dated, own && !c.Reread:
		return false
	}
	return written >= max(x.stampOf(c.Committed), firstOrdered)
}
