package relay

import (
	"context"
	"slices"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/backfill"
)

// concludeBackfill judges the gaps of a backfill whose snapshot was taken at end, and returns the results of runBackfill.
func (t *term) concludeBackfill(ctx context.Context, job *backfill.Job, result backfill.Result, end pglogrepl.LSN) (provenTo pglogrepl.LSN, err error) {
	conclusion, err := job.Conclude(ctx, result, t.opt.OnlyWalpostDeletes)
	if err != nil {
		return 0, err
	}
	log := t.log.With(zap.Int("rows", result.Rows), zap.Uint64("published", result.Published))
	if conclusion.Waits() && !slices.ContainsFunc(job.Gaps, func(g checkpoint.Gap) bool { return !g.Only || g.Asked }) {
		t.judgeLater(ctx, conclusion, job.Gaps, end, log)
		return 0, nil
	}
	verdicts, err := conclusion.Verdicts(ctx)
	if err != nil {
		return 0, err
	}
	if job.Complete() && slices.ContainsFunc(verdicts, backfill.Verdict.ProvesAllTables) {
		provenTo = end
	}
	return provenTo, t.storeVerdicts(ctx, verdicts, end, log)
}

// judgeLater waits for the server's statistics beside the stream, so that a new table does not delay the others. The gaps
// stay requested meanwhile, so their backfill is repeated after an error, a failover or a restart of the relay.
func (p *parts) judgeLater(ctx context.Context, conclusion *backfill.Conclusion, gaps []checkpoint.Gap, end pglogrepl.LSN, log *zap.Logger) {
	for _, g := range gaps {
		p.judging.Store(g.ID, nil)
	}
	before := p.status.history()
	go func() {
		verdicts, err := conclusion.Verdicts(ctx)
		if now := p.status.history(); err == nil && now.SystemID == before.SystemID && now.Timeline == before.Timeline {
			err = p.storeVerdicts(ctx, verdicts, end, log)
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot judge a backfilled gap; its backfill is repeated", zap.Error(err))
		}
		for _, g := range gaps {
			p.judging.Delete(g.ID)
		}
	}()
}

// awaitsVerdict reports whether judgeLater has the gap.
func (p *parts) awaitsVerdict(g checkpoint.Gap) bool {
	_, found := p.judging.Load(g.ID)
	return found
}

// recheckProofs judges the gaps again whose proof has waited for a transaction.
func (c *chores) recheckProofs(ctx context.Context) {
	gaps := c.gaps.Open()
	published := c.publication.current()
	if len(gaps) == 0 || published == nil || !c.confirmer.onProvenStream() {
		return
	}
	verdicts, err := c.recheck.Poll(ctx, backfill.Options{Store: c.opt.Store, Now: c.now}, gaps, published.OIDs(), c.opt.OnlyWalpostDeletes)
	if len(verdicts) > 0 {
		err = c.storeVerdicts(ctx, verdicts, 0, c.log)
	}
	if err != nil {
		c.log.Debug("cannot recheck a backfilled gap", zap.Error(err))
	}
}

// storeVerdicts closes gaps, or records why they stay open. Their rows were compared up to end, or up to their own ends.
func (p *parts) storeVerdicts(ctx context.Context, verdicts []backfill.Verdict, end pglogrepl.LSN, log *zap.Logger) error {
	for _, v := range verdicts {
		gaps := slices.Clone(v.Gaps)
		upTo := end
		for i := range gaps {
			gaps[i].To = max(gaps[i].To, end)
			upTo = max(upTo, gaps[i].To)
		}
		store := p.opt.Store.RefillFailed
		switch {
		case v.Doubt == nil:
			log.Info("gap backfilled", zap.String("complete", v.Proof))
			store = p.opt.Store.Refilled
		case v.Unproven:
			log.Warn("gap backfilled but unproven", zap.String("because", v.Doubt.Text), zap.Stringer("hint", v.Doubt.Remedy()))
		default:
			log.Warn("gap partially backfilled", zap.String("missing", v.Doubt.Text), zap.Stringer("hint", v.Doubt.Remedy()))
		}
		if err := callStore(ctx, func(ctx context.Context) error { return store(ctx, gaps, v.Stored(uint64(upTo))) }); err != nil {
			return err
		}
	}
	return p.gaps.Reload(ctx)
}
