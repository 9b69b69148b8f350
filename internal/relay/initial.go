package relay

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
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
	stored, err := r.checkpointer.load(intake)
	if err != nil {
		return false, err
	}
	r.status.connecting(r.now(), rows.History())
	r.log.Info("snapshot started", zap.Stringer("lsn", rows.History().LSN), zap.Int("tables", len(rows.Tables())))
	t := r.current()
	t.kind = fromInitial
	r.status.snapshotting.Store(&snapshotSize{})
	defer r.status.snapshotting.Store(nil)
	opening, cancel := context.WithCancelCause(intake)
	defer cancel(nil)
	defer context.AfterFunc(delivery, func() { cancel(context.Cause(delivery)) })()
	chunks, err := t.openChunks(opening, rows, stored)
	if err != nil {
		r.nextTerm(nil)
		return false, err
	}
	r.status.snapshotting.Store(&snapshotSize{resumedAt: chunks.progress.Rows, total: chunks.progress.Total})
	r.publication.keepUncompared(initialFingerprint(rows, stored, !r.opt.InitialOnly, chunks.resumed))
	_, err = t.pump.snapshot(intake, delivery, chunks, backfill.Selection{}, backfill.Scan{})
	if settled := t.settle(intake, delivery); err == nil {
		err = settled
	}
	if !t.pending() {
		chunks.save(delivery)
	}
	overlaps := rows.Start() < rows.History().LSN
	var scanFrom map[sink.Partition]int64
	if err == nil && overlaps {
		stored, err = r.checkpointer.load(intake)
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
		r.checkpointer.noteDelivered(intake, t, rows.Start(), !overlaps, scanFrom)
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

// snapshot starts the term and submits the selected rows, as if one transaction had inserted them.
func (p *pump) snapshot(intake, delivery context.Context, rows backfill.Snapshot, selected backfill.Selection, scan backfill.Scan) (result backfill.Result, err error) {
	result.Topics = make(map[string]bool)
	sawTopic := func() {
		if selected.Topics[p.record.Topic] {
			result.Topics[p.record.Topic] = true
		}
	}
	waiting, cancel := context.WithCancelCause(intake)
	defer cancel(nil)
	defer context.AfterFunc(delivery, func() { cancel(context.Cause(delivery)) })()
	p.waitsForServer.Store(false)
	p.blocked.Store(true)
	defer func() {
		p.waitsForServer.Store(true)
		p.blocked.Store(false)
	}()
	left, err := p.term.checkpointer.load(waiting)
	if err != nil {
		return result, err
	}
	if left != nil && left.SystemID == rows.History().SystemID {
		p.tables.recall(left.Tables, p.opt.Translator.Lookup)
	}
	if err := p.term.begin(waiting, origin{history: rows.History(), walEnd: rows.History().LSN, stored: left, tables: true, scan: scan}); err != nil {
		return result, err
	}
	at := rows.Start()
	tx := p.tracker.Begin(at, rows.Taken())
	p.quarantine.SetTableTransaction(tx)
	// The mark stays where it is: the slot's position says what is confirmed.
	defer p.tracker.Seal(tx, 0)
	p.last = position{commit: at} // positions never go back
	change := decoder.Change{
		Kind: decoder.KindInsert, LSN: rows.History().LSN,
		Transaction: &decoder.Transaction{CommitLSN: at, EndLSN: at, CommitTime: rows.Taken()},
	}
	for _, table := range rows.Tables() {
		if !selected.HasTable(table) {
			continue
		}
		change.Relation = rowchange.RelationOf(table)
		plan, err := p.findPlan(waiting, &change)
		if err != nil {
			return result, err
		}
		if plan == nil {
			return result, fmt.Errorf("snapshot: %s is not a configured table", table)
		}
		record := plan.Record
		if s, ok := plan.(route.SnapshotPlan); ok {
			record = s.SnapshotRecord
		}
		change.New = make([]decoder.Value, len(table.Columns))
		err = rows.Rows(waiting, table, func(row [][]byte, long *slot.Long) error {
			p.turns.Add(1)
			change.Ordinal++
			rowchange.Fill(&change, row, long)
			if rowchange.IsLarge(&change) {
				defer p.forget(&change, plan)
			}
			var publish bool
			var err error
			p.rowKept = long != nil // the table has it
			if long == nil {
				publish, err = record(&change, &p.record)
			} else {
				err = rowchange.TooLarge(&change, plan)
			}
			give, aside := p.send, err != nil
			placed, _ := plan.(route.PlacedPlan)
			if aside {
				p.rowKept = p.rowKept || table.Select == "" && hasEventID(err) // a large one is read there again
				var why error
				if give, why = p.setAside(&change, placed, err); why != nil {
					return p.hold(waiting, &change, why)
				}
				publish = true
			}
			if !publish {
				p.status.ignore("not_insert")
				return nil
			}
			sawTopic()
			give, aside, err = p.applyDecisions(waiting, &change, placed, give, aside)
			sawTopic() // an operator may have moved it
			if err != nil || give == nil || !selected.HasTopic(p.record.Topic) {
				return err
			}
			if aside && p.record.Topic != "" {
				// Kafka may refuse an older row of its key. Rows of the table have no positions, and are released in the
				// order in which they came into quarantine.
				if err := p.quarantine.SettleTopic(waiting, p.record.Topic); err != nil {
					return err
				}
			}
			if err := p.handOver(waiting, tx, at, change.Ordinal, give); err != nil {
				if _, config := errors.AsType[*sink.InARowError](err); config {
					return p.hold(waiting, &change, err)
				}
				return err
			}
			result.Rows++
			return nil
		})
		if err != nil {
			return result, err
		}
	}
	return result, nil
}

// forget drops what refers to a row. So a large one is not in memory any more when the next one is read.
func (p *pump) forget(c *decoder.Change, plan route.Plan) {
	route.Forget(plan)
	clear(c.New)
	p.record = sink.Record{Tag: p.record.Tag}
}

// hasEventID says whether the refusal of a row names its event. By that id a retry finds the row, and cleanup spares it.
func hasEventID(cause error) bool {
	reject, ok := errors.AsType[*event.Reject](cause)
	return ok && reject.EventID != ""
}
