package comparecmd

import (
	"bytes"
	"context"
	"slices"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot"
)

// stream delivers the inserts of a temporary slot, and for a connector also its updates and descriptions of tables.
type stream struct {
	rows     chan *decoder.Change // closed by the reading goroutine, after it has set err
	err      error
	cancel   context.CancelFunc
	ended    bool
	otherWay *problem.Remedy // what to do if the slot cannot be read
}

// openStream starts to read the wanted kinds of changes. With opt.NewSlot, it calls onNewSlot before the first row.
func openStream(ctx context.Context, opt slot.PreviewOptions, otherWay *problem.Remedy, onNewSlot func() error, wanted ...decoder.Kind) *stream {
	ctx, cancel := context.WithCancel(ctx)
	s := &stream{rows: make(chan *decoder.Change), cancel: cancel, otherWay: otherWay}
	messages := decoder.New()
	go func() {
		defer close(s.rows)
		_, s.err = slot.Preview(ctx, opt, func(m *slot.Message) (bool, error) {
			if m.Keepalive {
				return true, onNewSlot()
			}
			c, err := rows.Decode(messages, m)
			if err == nil && slices.Contains(wanted, c.Kind) {
				s.rows <- cloneRow(c)
			}
			return ctx.Err() == nil, err
		})
	}()
	return s
}

// next returns the next row, or nil when the stream or ctx has ended.
func (s *stream) next(ctx context.Context) (*decoder.Change, error) {
	select {
	case <-ctx.Done():
		return nil, nil
	case row, open := <-s.rows:
		s.ended = !open
		if open || s.err == nil {
			return row, nil
		}
		if pg.IsLocked(s.err) { // a later attempt can succeed
			return nil, s.err
		}
		return nil, &problem.Error{Err: s.err, Fix: problem.RemedyOf(s.err).OrElse(s.otherWay)}
	}
}

// close ends the connection, which drops the copy.
func (s *stream) close() {
	s.cancel()
	for range s.rows {
	}
	s.ended = true
}

func cloneRow(c *decoder.Change) *decoder.Change {
	row := *c
	row.Transaction = new(*c.Transaction)
	row.New = cloneTuple(c.New)
	row.Old = cloneTuple(c.Old)
	return &row
}

func cloneTuple(values []decoder.Value) []decoder.Value {
	values = slices.Clone(values)
	for i := range values {
		values[i].Data = bytes.Clone(values[i].Data)
	}
	return values
}
