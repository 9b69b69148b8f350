package verify

import (
	"context"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/relay/retention"
)

// examineRows gathers the evidence on a batch of suspect rows, judges each, and applies the verdicts.
func examineRows(ctx context.Context, g *gatherer, batch []suspectRow, s *suspects, t *tally) error {
	if len(batch) == 0 {
		return nil
	}
	evidence, err := g.rows(ctx, batch)
	if err != nil {
		return err
	}
	judge := judgeRow
	if g.opt.Partition != "" {
		judge = judgeAttachedRow
	}
	var missing []*rowEvidence
	for _, e := range evidence {
		if v := judge(e); v.action == checkRetention {
			missing = append(missing, e)
		} else if err := applyToRow(ctx, g, v, e, s, t); err != nil {
			return err
		}
	}
	partitions, err := g.retention(ctx, missing)
	if err != nil {
		return err
	}
	for i, e := range missing {
		if err := applyToRow(ctx, g, judgeRetention(e, partitions[i]), e, s, t); err != nil {
			return err
		}
	}
	return nil
}

// applyToRow reports a verdict in t, or leaves the row in s for a later stage.
func applyToRow(ctx context.Context, g *gatherer, v verdict, e *rowEvidence, s *suspects, t *tally) error {
	f := e.finding(v.kind)
	switch {
	case v.action == searchFurther:
		s.sought.add(retention.Hash([]byte(e.id)), g.inv.topics.number(e.topic))
	case v.action == checkCompaction:
		return s.byKey.add(absentEntry(g.opt, e, g.inv.topics.number(e.topic), time.Now()))
	case v.action == reportUnproven:
		t.apply(v, Finding{Partition: -1, Offset: -1, Time: t.From, Until: t.To, Deleted: 1})
	case v.kind.Replays() && g.opt.Partition == "":
		restarted, err := g.db.sequenceRestarted(ctx, f.row.table)
		if err != nil {
			return err
		}
		if restarted || f.row.order == 0 { // without usable sequence numbers, the time orders the replay
			f.row.order = f.Time.UnixMicro()
		}
		t.history.add(f.Kind, f.Time)
		t.add(f)
	default:
		t.apply(v, f)
	}
	return nil
}

// applyToRecord reports a verdict, or counts the record in the ledger.
func applyToRecord(v verdict, e *recordEvidence, t *tally) {
	f := e.finding
	switch line := t.ledger.byHour[e.hour]; v.action {
	case ledgerRecord:
		line.found.add(e.id)
	case ledgerDuplicate:
		line.duplicates.add(e.id)
		if e.is(inWindow) {
			f.Kind = Doubled
			line.doubled.add(f, t.limit)
		}
	default:
		if v.kind == Unknown && e.hour == 0 {
			f.Wider = t.ledger.oldestUntimed
		}
		t.apply(v, f)
	}
}

// examineCompacted looks for newer records of the events' keys, from other tables or after the window. An event
// without one becomes a suspect row again.
func examineCompacted(ctx context.Context, g *gatherer, events []absentEvent, s *suspects, t *tally) error {
	if len(events) == 0 {
		return ctx.Err()
	}
	last, err := readLastRecords(ctx, g.opt, g.inv.topics, events)
	if err != nil {
		return err
	}
	var batch []suspectRow
	for _, a := range events {
		if last[a.key].supersedes(a) {
			t.settle(a.label, "", "")
			continue
		}
		batch = append(batch, a.suspect)
		if len(batch) == rowBatchSize {
			if err := examineRows(ctx, g, batch, s, t); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return examineRows(ctx, g, batch, s, t)
}

// examineLedger compares each line of the ledger with the records that were counted for it.
func examineLedger(ctx context.Context, g *gatherer, t *tally) error {
	for _, line := range t.ledger.lines {
		events := line.deleted
		if line.restored() {
			events = line.found // the ledger has counted the restored rows twice
			for range line.doubled.count {
				t.settle("repeated", "", "rows that cleanup had deleted were put back")
			}
		} else {
			t.addSample(Doubled, line.doubled)
		}
		if !line.overlaps {
			t.Uncompared += line.found.events
			continue
		}
		v := judgeLine(line, g.opt.Shared)
		if v.action == checkRetention {
			e, err := g.topics.shortfall(ctx, g.inv.records.spans, slices.Concat(g.opt.Written, g.inv.topics.values), line.oldest)
			if err != nil {
				return err
			}
			v = judgeShortfall(e)
		}
		if v.action == accept || v.action == reportFinding {
			t.countDeleted(events)
		}
		t.apply(v, line.finding())
	}
	return nil
}
