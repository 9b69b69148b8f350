package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/sink"
)

// snapshotSize is the rows that earlier attempts of the initial snapshot have settled, and all its rows if that is known.
type snapshotSize struct{ resumedAt, total uint64 }

// initial publishes what comes before the stream. An attempt that fails or is killed
// is resumed: see chunks.go. over says that the relay ends here.
func (r *Relay) initial(intake, delivery context.Context) (over bool, err error) {
	if r.initialDone || r.opt.Initial == nil {
		return false, nil
	}
	naming, stopNaming := r.status.whileNaming(intake)
	rows, err := r.opt.Initial(naming)
	stopNaming()
	if err != nil {
		return false, err
	}
	if rows == nil {
		r.initialDone = true
		return r.opt.InitialOnly, nil
	}
	defer rows.Close(context.WithoutCancel(intake))
	r.initialFound = true
	stored, err := r.checkpointer.Load(intake)
	if err != nil {
		return false, err
	}
	r.status.connecting(r.now(), rows.History())
	r.log.Info("snapshot started", zap.Stringer("lsn", rows.History().LSN), zap.Int("tables", len(rows.Tables())))
	t := r.current()
	t.kind = fromInitial
	r.status.snapshotting.Store(&snapshotSize{})
	defer r.status.snapshotting.Store(nil)
	opening, cancel := withEither(intake, delivery)
	defer cancel()
	chunks, err := t.openChunks(opening, rows, stored)
	if err != nil {
		r.nextTerm(nil)
		return false, err
	}
	r.status.snapshotting.Store(&snapshotSize{resumedAt: chunks.progress.Rows, total: chunks.progress.Total})
	r.publication.keepUncompared(initialFingerprint(rows, stored, !r.opt.InitialOnly, chunks.resumed))
	_, err = t.pump.snapshot(intake, delivery, chunks, backfill.Selection{}, backfill.Scan{}, noTimeColumn)
	if settled := t.settle(intake, delivery); err == nil {
		err = settled
	}
	if !t.pending() {
		chunks.save(delivery)
	}
	overlaps := rows.Start() < rows.History().LSN
	var scanFrom map[sink.Partition]int64
	if err == nil && overlaps {
		stored, err = r.checkpointer.Load(intake)
		scanFrom = chunks.overlapOffsets(intake, stored)
	}
	if err == nil {
		err = failpoint.Fail("relay.before-slot")
	}
	if err == nil {
		err = rows.MakeSlot(intake)
	}
	if err == nil {
		failpoint.Hit("relay.after-slot")
		r.checkpointer.NoteDelivered(intake, t.claim, rows.Start(), !overlaps, scanFrom)
	}
	if !t.pending() { // else the relay stops without waiting for these events
		r.nextTerm(func(o *outcome) {
			if err == nil {
				o.overlapEnd = rows.History().LSN
			}
		})
	}
	if err != nil {
		return false, err
	}
	r.initialDone = true
	r.log.Info("snapshot delivered", zap.Uint64("rows", chunks.progress.Rows))
	return r.opt.InitialOnly, nil
}
