package poll

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
)

// output turns a page into pgoutput messages (src/backend/replication/logical/proto.c), with one transaction per row.
type output struct {
	page     scan.Page // its first row is the current one
	last     byte      // the type of the current row's last message, or zero
	relation []byte    // the last relation message
	buffer   [32]byte  // for a begin or a commit
}

// Receive returns the next message. Its Data is valid until the next call.
func (s *Stream) Receive() (slot.Message, error) {
	m, err := s.receive()
	if err != nil {
		s.cancel(err)
		return slot.Message{}, context.Cause(s.ctx)
	}
	m.ServerTime = s.scanner.ServerNow()
	return m, nil
}

func (s *Stream) receive() (slot.Message, error) {
	for s.ctx.Err() == nil {
		if rows := s.output.page.Rows; len(rows) > 0 {
			return s.nextMessage(&rows[0])
		}
		if err := s.checkAttached(); err != nil {
			return slot.Message{}, err
		}
		page, err := s.reader.Next(s.ctx)
		if err != nil {
			return slot.Message{}, err
		}
		s.output.page = page
		if page.Dated {
			s.undated.CompareAndSwap(math.MaxInt64, s.received.Load())
		}
		if page.CaughtUp {
			raise(&s.received, page.End)
		}
		if page.Idle {
			return slot.Message{Keepalive: true, ServerWALEnd: pglogrepl.LSN(page.End)}, nil
		}
	}
	return slot.Message{}, s.ctx.Err()
}

// nextMessage returns, in turn, a row's begin, the relation if that has changed, the insert and the commit.
func (s *Stream) nextMessage(row *scan.Row) (m slot.Message, err error) {
	o := &s.output
	m = slot.Message{WALStart: pglogrepl.LSN(row.Position), ServerWALEnd: pglogrepl.LSN(row.Position)}
	switch {
	case o.last == 0:
		if row.Written.IsZero() && !o.page.Dated {
			s.undated.Store(math.MaxInt64)
		}
		o.last = 'B'
		m.Data = o.begin(row)
		err = s.ensureLease()
	case o.last == 'B' && !bytes.Equal(o.relation, s.scanner.Relation):
		o.relation = s.scanner.Relation
		m.Data = bytes.Clone(o.relation)
	case o.last == 'B':
		o.last = 'I'
		err = s.insert(row, &m)
	default:
		o.last = 0
		m.Data = o.commit(row)
		o.page.Rows = o.page.Rows[1:]
		raise(&s.received, row.Position+1)
	}
	return m, err
}

// insert fills m with the insert of a row.
func (s *Stream) insert(row *scan.Row, m *slot.Message) error {
	if row.Insert == nil {
		conn, err := pg.Connect(s.ctx, s.opt.Config, s.opt.Application)
		if err != nil {
			return err
		}
		return s.scanner.ReadLong(s.ctx, conn, row, s.opt.LongMessage, m)
	}
	m.Data = row.Insert
	if s.opt.LongMessage > 0 && len(row.Insert) > s.opt.LongMessage {
		m.Data = row.Insert[:scan.HeadBytes]
		m.Rest = bytes.NewReader(row.Insert[scan.HeadBytes:])
		m.Size = int64(len(row.Insert))
	}
	return nil
}

func (o *output) begin(row *scan.Row) []byte {
	b := binary.BigEndian.AppendUint64(append(o.buffer[:0], 'B'), uint64(row.Position))
	b = binary.BigEndian.AppendUint64(b, uint64(row.Time.Sub(pg.Epoch).Microseconds()))
	return binary.BigEndian.AppendUint32(b, row.XID)
}

func (o *output) commit(row *scan.Row) []byte {
	b := binary.BigEndian.AppendUint64(append(o.buffer[:0], 'C', 0), uint64(row.Position))
	b = binary.BigEndian.AppendUint64(b, uint64(row.Position+1))
	return binary.BigEndian.AppendUint64(b, uint64(row.Time.Sub(pg.Epoch).Microseconds()))
}
