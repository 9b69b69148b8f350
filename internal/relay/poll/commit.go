package poll

import "time"

// commitPrecision is the longest time between two queries that still dates the commits between them.
const commitPrecision = 15 * time.Second

// noteLook records the time of a query for a new window.
func (s *Stream) noteLook() {
	s.newSince = s.lastLook
	if s.lastLook.IsZero() && !s.opt.Initial { // an initial window has rows of any age
		s.newSince = s.end.at
	}
	s.lastLook = s.page.now
}

// Commit returns the transaction and the approximate commit time of the row that Receive has just returned. Unlike the
// time in the stream, it does not depend on the row's columns. It is unknown for a backlog, and xid is zero with marks.
func (s *Stream) Commit() (xid uint32, at time.Time, known bool) {
	if s.outbox.marks != "" {
		return 0, s.looks.last, s.looks.all && s.looks.last.Sub(s.looks.since) <= commitPrecision
	}
	return uint32(s.page.list[s.page.next].id), s.end.at, s.end.at.Sub(s.newSince) <= commitPrecision
}
