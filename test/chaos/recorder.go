package main

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/testkit/tap"
)

// mark is a position in the WAL. An era ends when the server is restored or another
// one takes its place: positions of two eras cannot be compared.
type mark struct {
	era int
	lsn uint64
}

// reaches says whether m is o, or comes after it.
func (m mark) reaches(o mark) bool { return m.era > o.era || m.era == o.era && m.lsn >= o.lsn }

// recorder reads along in replication sessions. It keeps what all relays
// together have confirmed, and complains of what no relay may say.
type recorder struct {
	target   string
	complain func(format string, args ...any)
	log      func(format string, args ...any)

	mu        sync.Mutex
	given     map[uint64]struct{} // positions that the server has given out
	confirmed mark                // the highest flush position of any session of this era
	moved     chan struct{}       // closed and replaced when that grows
	streams   map[string]int      // sessions that stream, by instance
	updates   int
	sessions  int
	taps      []*tap.Tap

	streamed atomic.Int64 // transactions that were streamed and then committed
}

func newRecorder(target string, complain, log func(string, ...any)) *recorder {
	return &recorder{
		target: target, complain: complain, log: log,
		given: map[uint64]struct{}{}, moved: make(chan struct{}), streams: map[string]int{},
	}
}

// listenTo opens an address for one instance. What is confirmed counts only where that
// leads to the recorder's own target.
func (r *recorder) listenTo(instance, target string) (addr string, err error) {
	t, err := tap.Listen(target, func() *tap.Session { return r.open(instance, target != r.target) })
	if err != nil {
		return "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.taps = append(r.taps, t)
	return t.Addr().String(), nil
}

func (r *recorder) close() {
	r.mu.Lock()
	taps := r.taps
	r.taps = nil
	r.mu.Unlock()
	for _, t := range taps {
		t.Close()
	}
}

// streaming says whether an instance has a session that streams.
func (r *recorder) streaming(instance string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.streams[instance] > 0
}

// position is the highest confirmed one, and a channel that is closed when it
// grows.
func (r *recorder) position() (mark, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.confirmed, r.moved
}

// newEra forgets what was confirmed. No session may be open.
func (r *recorder) newEra() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.confirm(mark{era: r.confirmed.era + 1})
}

// confirm is called with mu held.
func (r *recorder) confirm(m mark) {
	r.confirmed = m
	close(r.moved)
	r.moved = make(chan struct{})
}

func (r *recorder) open(instance string, aside bool) *tap.Session {
	s := &session{recorder: r, instance: instance, aside: aside}
	return &tap.Session{
		Query: s.query, Status: s.status, Row: s.identified, Streaming: s.copyBoth,
		Keepalive: s.give, Commit: func(_, end uint64) { s.give(end) }, Ended: s.end,
		StreamCommit: s.commitStreamed,
	}
}

// session is one connection. The flows of both directions use it.
type session struct {
	recorder *recorder
	instance string
	aside    bool // with a server that is not the one

	// Guarded by recorder.mu:
	era       int
	streaming bool
	start     uint64
	flush     uint64 // the newest that was not zero
	highest   uint64 // the highest position that the server has given in here, also as the end of its WAL
}

func (s *session) end() {
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	if s.streaming {
		s.recorder.streams[s.instance]--
	}
}

// query is what the client asks in a simple query.
func (s *session) query(text string) {
	const start = "START_REPLICATION SLOT "
	if len(text) < len(start) || text[:len(start)] != start {
		return
	}
	var slot, kind, lsn string
	if _, err := fmt.Sscanf(text[len(start):], "%s %s %s", &slot, &kind, &lsn); err != nil {
		s.recorder.complain("the recorder does not understand %q: %v", text, err)
		return
	}
	at, err := pglogrepl.ParseLSN(lsn)
	if err != nil {
		s.recorder.complain("the recorder does not understand %q: %v", text, err)
		return
	}
	r := s.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	s.start, s.era = uint64(at), r.confirmed.era
	s.highest = max(s.highest, s.start)
	r.given[s.start] = struct{}{}
	r.sessions++
	r.log("%s starts at %s", s.instance, at)
}

func (s *session) copyBoth() {
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	if !s.streaming {
		s.streaming = true
		s.recorder.streams[s.instance]++
	}
}

// give notes a position that the server has named.
func (s *session) give(lsn uint64) {
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	s.recorder.given[lsn] = struct{}{}
	s.highest = max(s.highest, lsn)
}

// commitStreamed counts a streamed transaction, and notes its end as a position that the server has named.
func (s *session) commitStreamed(end uint64) {
	s.recorder.streamed.Add(1)
	s.give(end)
}

// status is I5, and rule 6 of positions: none that the server has not given. A relay that ends
// says a position three bytes before one, as a sign that the slot was not moved since.
func (s *session) status(write, flush, apply uint64) {
	r := s.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updates++
	lsn := func(v uint64) pglogrepl.LSN { return pglogrepl.LSN(v) }
	said := fmt.Sprintf("%s said write %s flush %s apply %s after flush %s", s.instance, lsn(write), lsn(flush), lsn(apply), lsn(s.flush))
	if write == 0 {
		r.complain("I5: write position zero: %s", said)
	}
	if flush == 0 {
		if apply != 0 {
			r.complain("I5: flush zero with an apply position: %s", said)
		}
		return
	}
	switch {
	case flush < s.flush:
		r.complain("I5: the flush position went back: %s", said)
	case flush > write:
		r.complain("I5: flushed more than written: %s", said)
	case apply > flush || apply == 0:
		r.complain("I5: apply is not set: %s", said)
	}
	_, given := r.given[flush]
	_, end := r.given[flush+3]
	if !given && !(end && flush%8 == 5) {
		r.complain("a position that the server never gave: %s", said)
	}
	if flush > max(s.highest, s.start) {
		r.complain("a position above all that this session was given (%s): %s", lsn(s.highest), said)
	}
	s.flush = max(s.flush, flush)
	if !s.aside && s.era == r.confirmed.era && flush > r.confirmed.lsn {
		r.confirm(mark{s.era, flush})
	}
}

// identified takes the end of the WAL from the answer to IDENTIFY_SYSTEM (system
// identifier, timeline, position, database): a relay that knows positions from before
// has to compare them with it, and may then name those below it.
func (s *session) identified(row []byte) {
	var columns []string
	if len(row) < 2 {
		return
	}
	n := int(binary.BigEndian.Uint16(row))
	for row = row[2:]; n > 0 && len(row) >= 4; n-- {
		size := int32(binary.BigEndian.Uint32(row))
		row = row[4:]
		if size < 0 || int(size) > len(row) {
			size = 0
		}
		columns = append(columns, string(row[:size]))
		row = row[size:]
	}
	if len(columns) != 4 {
		return
	}
	at, err := pglogrepl.ParseLSN(columns[2])
	if err != nil {
		return
	}
	s.recorder.mu.Lock()
	s.highest = max(s.highest, uint64(at))
	s.recorder.mu.Unlock()
}
