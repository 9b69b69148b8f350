package wire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/poll"
	"github.com/walpost/walpost/slot"
)

// oldPrimaryTimeout bounds one comparison with an old primary.
const oldPrimaryTimeout = 20 * time.Second

// compareOldPrimaries notes a gap for each old primary that has events which the server of the session lacks (I9). The
// gap stays when that server stops. A server is compared when it is first seen, and again after each write to it.
func (w *wiring) compareOldPrimaries(ctx context.Context) {
	if s := w.stream.Load(); s == nil || ended(s) || w.confirmsNothing() {
		return // only the relay that publishes notes gaps
	}
	compared := make(map[pg.Server]bool)
	for _, old := range w.hosts.OldPrimaries() {
		if !w.compared[old.Server] {
			gap, err := w.onlyOn(ctx, old)
			if err != nil {
				w.opt.Log.Warn("an old primary is not compared yet", zap.String("server", old.Address), zap.Error(err))
				continue
			}
			if gap.To > 0 {
				w.noteOldPrimary(ctx, gap)
			}
		}
		compared[old.Server] = true
	}
	w.compared = compared
}

// noteOldPrimary gives the gap to the relay, unless an operator has seen all its events before.
func (w *wiring) noteOldPrimary(ctx context.Context, gap checkpoint.Gap) {
	ctx, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
	defer cancel()
	if known, err := w.store.Covered(ctx, gap); err != nil || !known {
		w.noteGap(gap)
	}
}

// onlyOn gives the gap of the events that only this server has. Its To is zero where there are none. An error passes.
func (w *wiring) onlyOn(ctx context.Context, old pg.OldPrimary) (gap checkpoint.Gap, err error) {
	gap.Reason = checkpoint.OldPrimary
	limited, cancel := context.WithTimeout(ctx, oldPrimaryTimeout)
	defer cancel()
	conn, err := pg.Connect(limited, old.Config, w.name)
	if err != nil {
		return gap, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var walEnd pglogrepl.LSN
	if err := conn.QueryRow(limited, "select pg_current_wal_lsn()::text").Scan(&walEnd); err != nil {
		return gap, pg.Describe(err)
	}
	server := fmt.Sprintf("the old primary at %s (timeline %d)", old.Address, old.Timeline)
	count := w.countInSlot
	if w.opt.Config.Source == config.SourcePoll {
		count = w.countInTable
	}
	events, err := count(limited, old, conn, &gap)
	switch {
	case events > 0:
		gap.Detail = fmt.Sprintf("%s has at least %d events that this server lacks", server, events)
	case err == nil:
	case ctx.Err() != nil, limited.Err() == nil && slot.IsPassing(err):
		return gap, err
	default:
		gap.To, gap.Detail = walEnd, fmt.Sprintf("nothing tells whether %s has events that this server lacks: %v", server, err)
	}
	return gap, nil
}

// countInSlot reads a copy of the old primary's slot. It counts what was committed after the two timelines part, and
// was not published there.
func (w *wiring) countInSlot(ctx context.Context, old pg.OldPrimary, conn *pgx.Conn, gap *checkpoint.Gap) (events int, err error) {
	cfg := w.opt.Config
	if gap.From, err = slot.TimelineEnd(ctx, w.hosts.Config(), w.name, old.Timeline); err != nil {
		return 0, err
	}
	from := gap.From
	if c, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot); err == nil && c != nil { // after a crash the slot is older
		from = max(from, c.LSN)
	}
	p := peeking{decoder: decoder.New()}
	read, err := slot.Preview(ctx, slot.PreviewOptions{
		Config: old.Config, Application: w.name, Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication, Messages: w.translation.Messages,
		LongMessage: 1 << 20, // no value is needed
	}, func(m *slot.Message) (bool, error) {
		c, err := p.decode(m)
		if err == nil && (c.Kind == decoder.KindInsert || c.Kind == decoder.KindMessage) && c.Transaction != nil && c.Transaction.CommitLSN >= from {
			events++
			gap.To = c.Transaction.CommitLSN + 1
		}
		return err == nil, err
	})
	if err == nil && !read.All {
		err = errors.New("its slot was not read to the end in time")
	}
	return events, err
}

// countInTable is countInSlot for a relay that polls. The gap ends behind the highest number of these rows.
func (w *wiring) countInTable(ctx context.Context, _ pg.OldPrimary, conn *pgx.Conn, gap *checkpoint.Gap) (int, error) {
	ours, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = ours.Close(context.WithoutCancel(ctx)) }()
	rows, highest, err := poll.OnlyThere(ctx, conn, ours, w.opt.Config.Postgres.Slot, w.translation.Tables[0])
	if rows > 0 {
		gap.To = pglogrepl.LSN(max(highest, 0) + 1)
	}
	return rows, err
}
