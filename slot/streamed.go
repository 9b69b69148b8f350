package slot

import (
	"errors"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/streaming"
)

// streamed is a session's state for protocol 2. It belongs to the goroutine that calls Receive.
type streamed struct {
	assembler *streaming.Assembler // nil with protocol 1, and after a fallback
	replay    []streaming.Message  // the rest of a committed transaction
	sentAt    time.Time            // when the server sent that commit
}

// chooseProtocol returns pgoutput's protocol options. Releases before soundFrom do not reliably pass catalog changes on to open transactions.
func (s *Stream) chooseProtocol(info *Info) []string {
	if s.opt.Consumer == nil || !s.opt.Consumer.WantsStreaming() || info.PassesOver() || info.runsOut() {
		return []string{"proto_version '1'"}
	}
	s.streamed = streamed{assembler: streaming.NewAssembler(info.ServerVersion, s.start)}
	return []string{"proto_version '2'", "streaming 'on'"}
}

// refusedStreaming reports whether START_REPLICATION may have failed because of the options of protocol 2.
func (s *Stream) refusedStreaming(err error) bool {
	return s.streamed.assembler != nil && pg.SQLState(err) != "" && !pg.IsPassing(err)
}

// assemble takes a message of a streamed transaction. Such a message does not count as received before its replay: the relay
// would seem to have caught up, and sendStatus would not ask for the keepalives that move the slot during a long transaction.
func (s *Stream) assemble(m Message) (err error) {
	s.streamed.sentAt = m.ServerTime
	s.streamed.replay, err = s.streamed.assembler.Add(m.WALStart, m.Data, m.Rest != nil)
	if len(s.streamed.replay) > 0 {
		if err := s.opt.Consumer.CheckCatalog(); err != nil {
			return &streaming.FallbackError{Reason: streaming.CatalogChanged, LSN: m.WALStart, Cause: err}
		}
	}
	return err
}

// nextReplayed returns the next message of a committed transaction, and whether to skip it.
func (s *Stream) nextReplayed() (m Message, skip bool) {
	next := s.streamed.replay[0]
	if s.streamed.replay = s.streamed.replay[1:]; len(s.streamed.replay) == 0 {
		s.streamed.replay = nil // frees the transaction
	}
	m = Message{Keepalive: next.Data == nil, ServerWALEnd: next.LSN, ServerTime: s.streamed.sentAt, Data: next.Data}
	if !m.Keepalive {
		m.WALStart = next.LSN
	}
	s.lent = m.Data
	return m, s.noteReceived(next.LSN, false)
}

// endWith returns the error with which Receive ends, and frees the held transactions. After a fallback the connection may
// be intact, so that Close can still confirm. Further calls of Receive then skip everything up to the end of the stream.
func (s *Stream) endWith(err error) error {
	select {
	case <-s.stop: // this side has closed the connection
	default:
		if a := s.streamed.assembler; a != nil && !streaming.IsFallback(err) && !errors.Is(err, ErrClosed) {
			err = a.Explain(err, IsPassing(err))
		}
	}
	if s.streamed.assembler != nil {
		s.streamed = streamed{}
		s.mu.Lock()
		s.closing = true
		s.mu.Unlock()
	}
	if !streaming.IsFallback(err) {
		s.ending.Do(func() { close(s.ended) })
	}
	return err
}
