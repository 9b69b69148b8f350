package slot

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/overwrite"
	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/pg"
)

// Receive returns the next message, valid until the next call. It blocks until
// there is one, or the stream has ended; then it returns an error for good.
func (s *Stream) Receive() (Message, error) {
	m, err := s.receive()
	if err != nil {
		err = s.endWith(err)
	}
	return m, err
}

func (s *Stream) receive() (Message, error) {
	overwrite.Freed(s.lent)
	s.lent = nil
	for {
		for len(s.streamed.replay) > 0 {
			if m, skip := s.nextReplayed(); !skip {
				return m, nil
			}
		}
		msg, err := s.conn.ReceiveMessage(context.Background())
		if err != nil {
			select {
			case <-s.stop:
				return Message{}, s.closed()
			default:
			}
			return Message{}, s.typedError(context.Background(), err)
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyData:
			m, skip, err := s.copyData(msg.Data)
			if err != nil || !skip {
				return m, err
			}
		case *pgproto3.ErrorResponse:
			return Message{}, s.typedError(context.Background(), pgconn.ErrorResponseToPgError(msg))
		case *pgproto3.NoticeResponse:
			// PostgreSQL 18 does not fail when the publication is not there at this
			// point of the WAL (pgoutput.c, LoadPublications); it warns, and leaves
			// the rows out. The text is in the server's language. Other warnings have the
			// same code, and the field Routine tells them apart. At an unknown one the
			// stream stops, because a stop loses nothing.
			if msg.Routine == standbyRoutine {
				s.heldBack(msg.Message)
				continue
			}
			if msg.Code == pgerrcode.ObjectNotInPrerequisiteState {
				return Message{}, publicationGone(s.opt.Publication, msg.Code, errors.New(msg.Message), msg.Where)
			}
		case *pgproto3.ParameterStatus, *pgproto3.NotificationResponse:
		case *pgproto3.CopyDone, *pgproto3.CommandComplete, *pgproto3.ReadyForQuery:
			s.mu.Lock()
			closing := s.closing
			s.mu.Unlock()
			if closing {
				return Message{}, ErrClosed
			}
			return Message{}, errServerEnded
		default:
			return Message{}, protocolError(fmt.Sprintf("unexpected message %T in the replication stream", msg))
		}
	}
}

// ErrClosed is what Receive returns after Close or Abort.
var ErrClosed = errors.New("replication stream closed")

// ErrAltered is ErrClosed where the table was altered. The server is still there, and the next session can begin at once.
var ErrAltered = fmt.Errorf("the table was altered: %w", ErrClosed)

// errServerEnded is how a fast shutdown looks from here.
var errServerEnded = errors.New("the server ended the replication stream")

// The streaming replication protocol: "XLogData (B)" and "Primary keepalive
// message (B)" of the PostgreSQL manual.
const (
	xlogDataHeader  = 1 + 8 + 8 + 8
	keepaliveLength = 1 + 8 + 8 + 1
)

func (s *Stream) copyData(data []byte) (m Message, skip bool, err error) {
	m, reply, err := s.frames.message(data)
	if err != nil {
		return m, false, err
	}
	if s.backlog.observe(&m) {
		socket.ReadInBulk(s.conn.Conn(), s.backlog.lagging)
	}
	if m.Keepalive {
		return m, s.noteReceived(m.ServerWALEnd, reply), nil
	}
	if s.warned {
		s.heldNoMore()
	}
	if a := s.streamed.assembler; a != nil && a.Wants(m.Data) {
		return Message{}, true, s.assemble(m)
	}
	s.lent = m.Data
	return m, s.noteReceived(m.WALStart, false), nil
}

// parseMessage reads one message of the stream. reply says that the server wants an answer
// now.
func parseMessage(data []byte) (m Message, reply bool, err error) {
	if len(data) == 0 {
		return m, false, protocolError("empty replication message")
	}
	switch data[0] {
	case 'w', longData:
		if len(data) < xlogDataHeader {
			return m, false, protocolError("short XLogData message")
		}
		m.WALStart = pglogrepl.LSN(binary.BigEndian.Uint64(data[1:]))
		m.ServerWALEnd = pglogrepl.LSN(binary.BigEndian.Uint64(data[9:]))
		m.ServerTime = serverTime(data[17:])
		m.Data = data[xlogDataHeader:]
		return m, false, nil
	case 'k':
		if len(data) != keepaliveLength {
			return m, false, protocolError("keepalive message of wrong length")
		}
		m.Keepalive = true
		m.ServerWALEnd = pglogrepl.LSN(binary.BigEndian.Uint64(data[1:]))
		m.ServerTime = serverTime(data[9:])
		return m, data[17] != 0, nil
	default:
		return m, false, protocolError(fmt.Sprintf("unknown replication message %q", data[0]))
	}
}

// noteReceived notes a position of the server. It reports whether to skip the message, because the
// stream is closing.
func (s *Stream) noteReceived(lsn pglogrepl.LSN, reply bool) (skip bool) {
	s.mu.Lock()
	s.received = max(s.received, lsn)
	s.lastSeen = time.Now()
	skip = s.closing
	s.mu.Unlock()
	if reply {
		select {
		case s.asked <- struct{}{}:
		default:
		}
	}
	return skip
}

// serverTime reads a time of the replication protocol.
func serverTime(b []byte) time.Time {
	return time.UnixMicro(int64(binary.BigEndian.Uint64(b)) + pg.Epoch.UnixMicro())
}
