package tap

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/walpost/walpost/internal/testkit/pgframe"
)

// Session is one connection. If it is one of replication, the functions hear what is said in it;
// those that are nil do not. What the client says, and what the server says, come from two
// goroutines.
type Session struct {
	Query     func(text string)                // of the client
	Status    func(write, flush, apply uint64) // of the client
	Row       func(body []byte)                // of the answer to a query
	Streaming func()                           // the server begins to send changes
	Keepalive func(end uint64)
	Commit    func(lsn, end uint64)
	Ended     func() // the connection is over, whatever it was

	client, server pgframe.Framer
	started        bool // for FromClient alone
	replication    atomic.Bool

	// StreamCommit receives the end position of a transaction that was streamed before its commit.
	StreamCommit func(end uint64)
}

const protocol3 = 196608

// FromClient reads what the client sends: a start-up packet, then messages.
func (s *Session) FromClient(data []byte) {
	s.client.Add(data)
	for !s.started {
		packet, ok := s.client.Startup()
		if !ok {
			return
		}
		// Requests for encryption come first, and are refused with one byte.
		if binary.BigEndian.Uint32(packet) == protocol3 {
			s.started = true
			s.replication.Store(pgframe.AsksReplication(packet[4:]))
		}
	}
	if !s.replication.Load() {
		s.client.Drop()
		return
	}
	for {
		kind, body, ok := s.client.Message()
		switch {
		case !ok:
			return
		case kind == 'Q' && len(body) > 0 && s.Query != nil:
			s.Query(string(body[:len(body)-1]))
		case kind == 'd' && len(body) == 34 && body[0] == 'r' && s.Status != nil:
			s.Status(binary.BigEndian.Uint64(body[1:]), binary.BigEndian.Uint64(body[9:]), binary.BigEndian.Uint64(body[17:]))
		}
	}
}

// FromServer reads what the server sends.
func (s *Session) FromServer(data []byte) {
	if !s.replication.Load() {
		return // the answer to the start-up packet comes after it
	}
	s.server.Add(data)
	for {
		kind, body, ok := s.server.Message()
		switch {
		case !ok:
			return
		case kind == 'D' && s.Row != nil:
			s.Row(body)
		case kind == 'W' && s.Streaming != nil:
			s.Streaming()
		case kind == 'd' && len(body) >= 18 && body[0] == 'k' && s.Keepalive != nil:
			s.Keepalive(binary.BigEndian.Uint64(body[1:]))
		case kind == 'd' && len(body) >= 25+26 && body[0] == 'w' && body[25] == 'C' && s.Commit != nil:
			s.Commit(binary.BigEndian.Uint64(body[25+2:]), binary.BigEndian.Uint64(body[25+10:]))
		case kind == 'd' && len(body) >= 25+30 && body[0] == 'w' && body[25] == 'c' && s.StreamCommit != nil:
			s.StreamCommit(binary.BigEndian.Uint64(body[25+14:]))
		}
	}
}
