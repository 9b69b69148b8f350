package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/slot"
)

// partSize is how much of a long row is in memory at a time.
const partSize = rowchange.PartSize

// largeRows stores a row that is too large for a quarantine entry beside it, in parts. That precedes the entry, after
// which the slot may pass the row.
type largeRows struct {
	log        *zap.Logger
	quarantine *quarantine.Keeper
	wait       *currentWait   // the pump's
	pieces     *atomic.Uint64 // the pump's

	message []byte // of the current row; nil if it was too long to be read whole
	stored  bool   // a retry can read the whole current row, from its parts or its table
	forgone bool   // the current change is to be quarantined without its long values
}

func (l *largeRows) beginRow(message []byte) {
	l.message = message
	l.stored = false
	l.forgone = false
}

// isIncomplete reports whether the current change lacks long values that must be stored, and are not.
func (l *largeRows) isIncomplete(c *decoder.Change) bool {
	return c.Long > 0 && !l.stored && !l.forgone
}

// decodeLong decodes a message that is longer than an event may be, without its long values. A new event is stored meanwhile.
func (p *pump) decodeLong(ctx context.Context, msg *slot.Message) (*decoder.Change, error) {
	p.large.beginRow(nil)
	d := p.decoder
	defer p.wait.Store(p.wait.Swap(forLongRow))
	from := io.MultiReader(bytes.NewReader(msg.Data), countingReader{msg.Rest, &p.pieces})
	c, size := d.Ahead(msg.WALStart, msg.Data), msg.Size+msg.Unprinted
	wanted, err := p.needsParts(ctx, &c, msg.Size)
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
	parts := p.large.newPartWriter(ctx, &c)
	change, err := d.DecodeLong(msg.WALStart, io.TeeReader(from, parts), size)
	if err == nil {
		err = parts.end()
	}
	return change, err
}

// cutPrefix returns a whole logical message as a long one, whose beginning ends within its oversized prefix.
func cutPrefix(msg slot.Message) *slot.Message {
	msg.Size = int64(len(msg.Data))
	msg.Rest = bytes.NewReader(msg.Data[decoder.MaxPrefix:])
	msg.Data = msg.Data[:decoder.MaxPrefix]
	return &msg
}

// needsParts reports whether a long message is an event that has yet to be quarantined.
func (p *pump) needsParts(ctx context.Context, c *decoder.Change, size int64) (bool, error) {
	t := c.Transaction
	switch {
	case !p.quarantine.On():
		return false, nil
	case c.Kind == decoder.KindMessage && p.publishesUnasked():
		return p.admitUnasked(c, size)
	case c.Kind == decoder.KindMessage:
		return !p.opt.Source.Messages || event.IsEvent(c), nil // a connector takes most messages
	case c.Kind != decoder.KindInsert || c.Relation == nil || t == nil:
		return false, nil
	case p.last.includes(t.CommitLSN, eventAt(c.Ordinal)) || p.quarantine.Handled(t, c.Ordinal):
		return false, nil
	}
	plan, err := p.plans.planOf(ctx, c)
	return plan != nil, err
}

// newPartWriter returns a writer that stores the message of a change. After its end, l.stored says whether it could.
func (l *largeRows) newPartWriter(ctx context.Context, c *decoder.Change) *partWriter {
	at := checkpoint.Position{Commit: rowchange.AlonePosition(c), Ordinal: 1}
	if c.Transaction != nil {
		at = checkpoint.Position{Commit: c.Transaction.CommitLSN, Ordinal: c.Ordinal}
	}
	l.stored = true
	return &partWriter{keep: func(number int, data []byte) error {
		if !l.stored {
			return nil
		}
		err := l.quarantine.KeepPart(ctx, at, number, data)
		l.pieces.Add(1)
		if errors.Is(err, checkpoint.ErrNoStore) {
			l.log.Warn("cannot quarantine an oversized row: its quarantine table is unavailable", zap.Error(err),
				zap.Stringer("hint", problem.Do("run %q to create the table, or %q to grant the privileges", walpost.Init, walpost.InitGrantRelay)))
			l.stored, err = false, nil
		}
		return err
	}}
}

// storeMessage stores a large change that was read whole, and makes no record.
func (l *largeRows) storeMessage(ctx context.Context, c *decoder.Change) error {
	if c.Transaction != nil && c.Transaction.XID == 0 { // a retry would look for it in the table
		return nil
	}
	defer l.wait.Store(l.wait.Swap(forQuarantine))
	if err := l.quarantine.AwaitRoom(ctx, int64(len(l.message))); err != nil {
		return err
	}
	parts := l.newPartWriter(ctx, c)
	if _, err := parts.Write(l.message); err != nil {
		return err
	}
	return parts.end()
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

// countingReader counts its reads, so that a long row on a slow network is no stall.
type countingReader struct {
	io.Reader
	reads *atomic.Uint64
}

func (r countingReader) Read(p []byte) (int, error) {
	r.reads.Add(1)
	return r.Reader.Read(p)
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
