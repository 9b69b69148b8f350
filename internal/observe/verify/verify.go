package verify

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
)

// Run compares the outbox tables with their topics. If it cannot determine whether Kafka had some of the missing
// events, it returns both a report without those events and an error.
func Run(ctx context.Context, opt Options) (*Report, error) {
	if opt.Show == nil {
		opt.Show = func(string, int64, int64) {}
	}
	if opt.Limit <= 0 {
		opt.Limit = 20
	}
	opt.ignoredIDs = route.SchemaIDsOf(opt.Translator).Varying
	defer route.BindRegistry(ctx, opt.Translator, nil)()
	db := &tableReader{opt: &opt, publishedBefore: opt.PublishedBefore, restarted: make(map[int]bool)}
	inv, err := read(ctx, &opt, db)
	if err != nil {
		return nil, err
	}
	defer inv.close()
	g := &gatherer{opt: &opt, inv: inv, db: db, topics: &topicCache{kafka: opt.Kafka, info: make(map[string]dedup.TopicInfo)}}

	for {
		t := newTally(&opt, inv)
		s, err := join(ctx, &opt, inv, t, func(batch []suspectRow, s *suspects) error { return examineRows(ctx, g, batch, s, t) })
		if err != nil {
			return nil, err
		}
		hours := t.ledger.unbalancedHours()
		if nothingSought := s.sought.empty() && len(hours) == 0; nothingSought || inv.records.complete() {
			inv.close() // the remaining stages need its memory
			return conclude(ctx, g, s, t)
		}
		s.close()
		if err := inv.records.readMore(ctx, s.sought, hours); err != nil {
			return nil, err
		}
	}
}

// conclude examines the suspects that the last pass has left, and completes the report.
func conclude(ctx context.Context, g *gatherer, s *suspects, t *tally) (*Report, error) {
	defer s.close()
	if g.opt.Partition != "" {
		return t.finish(), t.undetermined
	}
	examine := func(batch []absentEvent) error { return examineCompacted(ctx, g, batch, s, t) }
	if err := checkOrder(ctx, g.db, s.byKey, t, examine); err != nil {
		return nil, err
	}
	if err := g.eachRecord(ctx, s.records, func(e *recordEvidence) { applyToRecord(judgeRecord(e), e, t) }); err != nil {
		return nil, err
	}
	t.addSample(Unknown, g.inv.records.foreign)
	t.listReplayable()
	if err := g.describeFindings(ctx, t.Findings); err != nil {
		return nil, err
	}
	if err := examineRowless(ctx, g, t); err != nil {
		return nil, err
	}
	explainDeleting(t, g.inv.deletions, g.inv.records.foreign)
	if err := examineLedger(ctx, g, t); err != nil {
		return nil, err
	}
	return t.finish(), t.undetermined
}
