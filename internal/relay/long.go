package relay

import (
	"bytes"
	"context"
	"errors"
	"io"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot"
)

// partSize is how much of such a row is in memory.
const partSize = rowchange.PartSize

// decodeLong gives the change of a message that is larger than an event may be, without its
// long values. If it is an event, all of it is kept first, because the slot may pass it once
// its event is in quarantine.
func (p *pump) decodeLong(ctx context.Context, msg *slot.Message) (*decoder.Change, error) {
	d := p.decoder
	p.blocked.Store(true)
	defer p.blocked.Store(false)
	from := io.MultiReader(bytes.NewReader(msg.Data), msg.Rest)
	c, size := d.Ahead(msg.WALStart, msg.Data), msg.Size+msg.Unprinted
	wanted, err := p.isEvent(ctx, &c)
	if err != nil {
		return nil, err
	}
	if !wanted {
		return d.DecodeLong(msg.WALStart, from, size)
	}
	room, err := p.quarantine.HasRoom(ctx, msg.Size)
	if err != nil {
		return nil, err
	}
	if !room {
		p.log.Warn("cannot quarantine an oversized row: the quarantine is full", zap.Int64("bytes", msg.Size))
		return d.DecodeLong(msg.WALStart, from, size)
	}
	parts := p.partsOf(ctx, &c)
	change, err := d.DecodeLong(msg.WALStart, io.TeeReader(from, parts), size)
	if err == nil {
		err = parts.end()
	}
	return change, err
}

// partsOf gives a writer that keeps the message of a change beside the quarantine. After its end, rowKept says whether it has.
func (p *pump) partsOf(ctx context.Context, c *decoder.Change) *partWriter {
	at := checkpoint.Position{Commit: rowchange.AlonePosition(c), Ordinal: 1}
	if c.Transaction != nil {
		at = checkpoint.Position{Commit: c.Transaction.CommitLSN, Ordinal: c.Ordinal}
	}
	p.rowKept = true
	return &partWriter{keep: func(number int, data []byte) error {
		if !p.rowKept {
			return nil
		}
		err := p.quarantine.KeepPart(ctx, at, number, data)
		if errors.Is(err, checkpoint.ErrNoStore) {
			p.log.Warn("cannot quarantine an oversized row: its quarantine table is unavailable", zap.Error(err),
				zap.Stringer("hint", problem.Do("run %q to create the table, or %q to grant the privileges", walpost.Init, walpost.InitGrantRelay)))
			p.rowKept, err = false, nil
		}
		return err
	}}
}

// keepLarge keeps a large change that makes no record in pieces, like one that is too large to be read.
func (p *pump) keepLarge(ctx context.Context, c *decoder.Change) error {
	if c.Transaction != nil && c.Transaction.XID == 0 { // a retry would look for it in the table
		return nil
	}
	p.blocked.Store(true)
	defer p.blocked.Store(false)
	if err := p.quarantine.AwaitRoom(ctx, int64(len(p.whole))); err != nil {
		return err
	}
	parts := p.partsOf(ctx, c)
	if _, err := parts.Write(p.whole); err != nil {
		return err
	}
	return parts.end()
}

// isEvent says whether a long message is an event that was not dealt with yet.
func (p *pump) isEvent(ctx context.Context, c *decoder.Change) (bool, error) {
	if !p.quarantine.On() {
		return false, nil
	}
	if c.Kind == decoder.KindMessage {
		return !p.unasked() && (!p.opt.Source.Messages || event.IsEvent(c)), nil // a connector takes most of them
	}
	t := c.Transaction
	if c.Kind != decoder.KindInsert || c.Relation == nil || t == nil ||
		p.submitted(t.CommitLSN, eventAt(c.Ordinal)) || p.quarantine.Handled(t, c.Ordinal) {
		return false, nil
	}
	plan, err := p.planOf(ctx, c)
	return plan != nil, err
}

// cannotQuarantine is the error for a row that is too large to publish, and that the quarantine cannot store.
func cannotQuarantine(cause error) error {
	return &problem.Error{
		Text: cause.Error() + "; the quarantine is full, or has no table for such rows",
		Fix: problem.Do("free space in the quarantine (see %q) or raise quarantine.max_bytes", walpost.QuarantineList).
			Else("if the table is missing, run %q", walpost.Init).
			Warn("Then restart walpost"),
		Err: cause,
	}
}

// partWriter cuts what is written to it.
type partWriter struct {
	keep   func(number int, data []byte) error
	number int
	data   []byte
}

// Write implements io.Writer.
func (w *partWriter) Write(p []byte) (int, error) {
	for n := 0; n < len(p); {
		if w.data == nil {
			w.data = make([]byte, 0, partSize)
		}
		k := min(len(p)-n, partSize-len(w.data))
		w.data = append(w.data, p[n:n+k]...)
		n += k
		if len(w.data) == partSize {
			if err := w.end(); err != nil {
				return n, err
			}
		}
	}
	return len(p), nil
}

func (w *partWriter) end() error {
	if len(w.data) == 0 {
		return nil
	}
	err := w.keep(w.number, w.data)
	w.number++
	w.data = w.data[:0]
	return err
}
