package relay

import (
	"context"
	"errors"
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// timeColumnFinder is backfill.Rows.TimeColumn.
type timeColumnFinder func(context.Context, *catalog.Definition) (tablescan.TimeColumn, error)

// noTimeColumn is the finder of the initial snapshot, whose records get no row time.
func noTimeColumn(context.Context, *catalog.Definition) (tablescan.TimeColumn, error) {
	return tablescan.TimeColumn{Index: -1}, nil
}

// snapshot starts the term and submits the selected rows, as if one transaction had inserted them.
func (p *pump) snapshot(
	intake, delivery context.Context, rows backfill.Snapshot, selected backfill.Selection, scan backfill.Scan, timeColumn timeColumnFinder,
) (_ backfill.Result, err error) {
	p.term.resumeSending()
	defer func() {
		if err != nil { // the snapshot's lock may be lost with its connection
			p.term.suspendSending()
		}
	}()
	s := snapshotRun{pump: p, rows: rows, selected: selected, timeColumn: timeColumn, result: backfill.Result{Topics: make(map[string]bool)}}
	waiting, cancel := withEither(p.wait.keepingErrors(intake), delivery)
	defer cancel()
	defer route.BindRegistry(waiting, p.opt.Translator, p.wait.awaitRegistry)()
	p.wait.Store(forStart)
	defer p.wait.Store(forServer)

	history, start := rows.History(), rows.Start()
	stored, err := p.term.checkpointer.Load(waiting)
	if err != nil {
		return s.result, err
	}
	if stored != nil && stored.SystemID == history.SystemID {
		p.term.tables.Recall(stored.Tables, p.opt.Translator.Lookup)
	}
	if p.term.kind == fromGap || p.term.kind == fromLoss {
		p.term.beginAdvancedBeforeBackfill(waiting, stored, history, start)
	}
	if err := p.term.begin(waiting, origin{history: history, walEnd: history.LSN, stored: stored, tables: true, scan: scan}); err != nil {
		return s.result, err
	}
	s.tx = p.tracker.Begin(start, rows.Taken())
	p.quarantine.SetTableTransaction(s.tx)
	defer p.tracker.Seal(s.tx, 0)    // the mark stays where it is: the slot's position says what is confirmed
	p.last = position{commit: start} // positions never go back
	s.change = decoder.Change{
		Kind: decoder.KindInsert, LSN: history.LSN,
		Transaction: &decoder.Transaction{CommitLSN: start, EndLSN: start, CommitTime: rows.Taken()},
	}
	for _, table := range rows.Tables() {
		if !selected.HasTable(table) {
			continue
		}
		if err := s.submitTable(waiting, table); err != nil {
			return s.result, err
		}
	}
	return s.result, nil
}

// snapshotRun is a pump that reads tables, for the initial snapshot or a backfill.
type snapshotRun struct {
	*pump
	rows       backfill.Snapshot
	selected   backfill.Selection
	timeColumn timeColumnFinder

	tx     uint32          // the tracker's number for the transaction of all rows
	change decoder.Change  // the current row
	dater  rowchange.Dater // of the current table
	result backfill.Result
}

// submitTable builds and submits the record of each row of a table.
func (s *snapshotRun) submitTable(ctx context.Context, table *catalog.Definition) error {
	c := &s.change
	c.Relation = rowchange.RelationOf(table)
	plan, err := s.plans.find(ctx, c)
	if err != nil {
		return err
	}
	if plan == nil {
		return fmt.Errorf("snapshot: %s is not a configured table", table)
	}
	placed, _ := plan.(route.PlacedPlan)
	c.New = make([]decoder.Value, len(table.Columns))
	s.wait.Store(forServer) // the scan and sort before the first row may take any time
	column, err := s.timeColumn(ctx, table)
	if err != nil {
		return err
	}
	s.dater = rowchange.NewDater(table, column, s.opt.Translator)
	return s.rows.Rows(ctx, table, func(row [][]byte, long *tablescan.Long) error {
		s.wait.Store(forSink)
		defer s.wait.Store(forRow)
		s.turns.Add(1)
		c.Ordinal++
		rowchange.Fill(c, row, long)
		if rowchange.IsLarge(c) {
			defer s.releaseRow(plan)
		}
		publish, refusal := s.buildRecord(plan, long)
		// A retry finds a large row in its table by the event id, for which cleanup also spares it.
		s.large.stored = long != nil || table.Select == "" && rejectedEventID(refusal) != ""
		if refusal != nil {
			if _, err := s.refusals.refuse(ctx, c, placed, refusal); err != nil {
				return err
			}
		} else if !publish {
			s.term.status.ignore("not_insert")
			return nil
		}
		return s.submitRecord(ctx, placed, refusal)
	})
}

// buildRecord builds the record of the current row. long is nil if the row was read whole.
func (s *snapshotRun) buildRecord(plan route.Plan, long *tablescan.Long) (publish bool, refusal error) {
	if long != nil {
		return false, rowchange.TooLarge(&s.change, plan)
	}
	if plan, ok := plan.(route.SnapshotPlan); ok {
		return plan.SnapshotRecord(&s.change, &s.record)
	}
	return plan.Record(&s.change, &s.record)
}

// submitRecord hands the current row's record or stand-in over, if its topic is selected.
func (s *snapshotRun) submitRecord(ctx context.Context, placed route.PlacedPlan, refusal error) error {
	c := &s.change
	s.noteTopic()
	how, err := s.refusals.applyDecision(ctx, c, placed, refusal)
	s.noteTopic() // an operator may have moved the event
	if err != nil || how.skip || !s.selected.HasTopic(s.record.Topic) {
		return err
	}
	if how.refusal != nil && s.record.Topic != "" {
		// Kafka may yet refuse an older row of this key. Rows of a table have no positions, so they are released in the
		// order in which they entered the quarantine.
		if err := s.quarantine.SettleTopic(ctx, s.record.Topic); err != nil {
			return err
		}
	}
	s.dater.AddRowTime(c, &s.record)
	if how.refusal == nil {
		s.quarantine.BlockIfOvertaking(&s.record)
	}
	err = s.handOver(ctx, s.tx, c.Transaction.CommitLSN, c.Ordinal, how.refusal)
	if _, tooMany := errors.AsType[*sink.InARowError](err); tooMany {
		return s.refusals.stall(ctx, c, err)
	}
	if err == nil {
		s.result.Rows++
	}
	return err
}

// noteTopic records that a selected topic has a row.
func (s *snapshotRun) noteTopic() {
	if topic := s.record.Topic; s.selected.Topics[topic] {
		s.result.Topics[topic] = true
	}
}

// releaseRow drops all references to the current row, so that two large rows are never in memory together.
func (s *snapshotRun) releaseRow(plan route.Plan) {
	route.Forget(plan)
	clear(s.change.New)
	s.record = sink.Record{Tag: s.record.Tag}
}
