package relay

import (
	"context"
	"slices"
	"sync"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// verdicts stores the outcomes of backfills, and knows which of them are still being judged.
type verdicts struct {
	*env
	status  *status
	gaps    *continuity.Book
	judging sync.Map // the ids of backfilled gaps that await their verdict
}

// concludeBackfill judges the gaps of a backfill whose snapshot was taken at end, and returns the results of runBackfill.
func (t *term) concludeBackfill(ctx context.Context, job *backfill.Job, result backfill.Result, end pglogrepl.LSN) (provenTo pglogrepl.LSN, err error) {
	conclusion, err := job.Conclude(ctx, result, t.opt.OnlyWalpostDeletes)
	if err != nil {
		return 0, err
	}
	log := t.log.With(zap.Int("rows", result.Rows), zap.Uint64("published", result.Published))
	if conclusion.Waits() && !slices.ContainsFunc(job.Gaps, func(g checkpoint.Gap) bool { return !g.Only || g.Asked }) {
		t.verdicts.judgeLater(ctx, conclusion, job.Gaps, end, log)
		return 0, nil
	}
	judged, err := conclusion.Verdicts(ctx)
	if err != nil {
		return 0, err
	}
	if job.Complete() && slices.ContainsFunc(judged, backfill.Verdict.ProvesAllTables) {
		provenTo = end
	}
	return provenTo, t.verdicts.store(ctx, judged, end, log)
}

// judgeLater waits for the server's statistics beside the stream, so that a new table does not delay the others. The gaps
// stay requested meanwhile, so their backfill is repeated after an error, a failover or a restart of the relay.
func (v *verdicts) judgeLater(ctx context.Context, conclusion *backfill.Conclusion, gaps []checkpoint.Gap, end pglogrepl.LSN, log *zap.Logger) {
	for _, g := range gaps {
		v.judging.Store(g.ID, nil)
	}
	before := v.status.history()
	go func() {
		judged, err := conclusion.Verdicts(ctx)
		if now := v.status.history(); err == nil && now.SystemID == before.SystemID && now.Timeline == before.Timeline {
			err = v.store(ctx, judged, end, log)
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot judge a backfilled gap; its backfill is repeated", zap.Error(err))
		}
		for _, g := range gaps {
			v.judging.Delete(g.ID)
		}
	}()
}

// isPending reports whether judgeLater has the gap.
func (v *verdicts) isPending(g checkpoint.Gap) bool {
	_, found := v.judging.Load(g.ID)
	return found
}

// recheckProofs judges the gaps again whose proof has waited for a transaction.
func (c *chores) recheckProofs(ctx context.Context) {
	gaps := c.gaps.Open()
	published := c.publication.current()
	if len(gaps) == 0 || published == nil || !c.confirmer.OnProvenStream() {
		return
	}
	judged, err := c.recheck.Poll(ctx, backfill.Options{Store: c.opt.Store, Now: c.now}, gaps, published.OIDs(), c.opt.OnlyWalpostDeletes)
	if len(judged) > 0 {
		err = c.verdicts.store(ctx, judged, 0, c.log)
	}
	if err != nil {
		c.log.Debug("cannot recheck a backfilled gap", zap.Error(err))
	}
}

// store closes gaps, or records why they stay open. Their rows were compared up to end, or up to their own ends.
func (v *verdicts) store(ctx context.Context, judged []backfill.Verdict, end pglogrepl.LSN, log *zap.Logger) error {
	for _, verdict := range judged {
		gaps := slices.Clone(verdict.Gaps)
		upTo := end
		for i := range gaps {
			gaps[i].To = max(gaps[i].To, end)
			upTo = max(upTo, gaps[i].To)
		}
		store := v.opt.Store.RefillFailed
		switch {
		case verdict.Doubt == nil:
			log.Info("gap backfilled", zap.String("complete", verdict.Proof))
			store = v.opt.Store.Refilled
		case verdict.Unproven():
			log.Warn("gap backfilled but unproven", zap.String("because", verdict.Doubt.Text), zap.Stringer("hint", verdict.Doubt.Remedy()))
		default:
			log.Warn("gap partially backfilled", zap.String("missing", verdict.Doubt.Text), zap.Stringer("hint", verdict.Doubt.Remedy()))
		}
		if err := continuity.CallStore(ctx, func(ctx context.Context) error { return store(ctx, gaps, verdict.Stored(upTo)) }); err != nil {
			return err
		}
	}
	return v.gaps.Reload(ctx)
}
