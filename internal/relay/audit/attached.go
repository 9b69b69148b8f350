package audit

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

// AttachedPartition compares the rows of a newly attached partition with Kafka. If each has its record or is quarantined,
// nothing is asked. Otherwise, or if the comparison is impossible, the partition gets a gap that waits for an operator,
// because its rows may be history. The publication's mark keeps cleanup from the partition until then.
type AttachedPartition struct {
	Gaps *continuity.Book
	Log  *zap.Logger

	// CountMissing is relay.Options.CountMissingIn.
	CountMissing func(context.Context, catalog.Partition) (missing int64, err error)

	Relay         func() health.Snapshot
	Published     func() *catalog.Published // nil unless the relay has the slot
	CheckpointOff func() bool
}

// attachedDeniedTries is how often the comparison is tried without a privilege or an ACL.
const attachedDeniedTries = 2

// Compare reports whether the comparison is over. If it finds a reason for a gap, it records gap with the cause.
func (a *AttachedPartition) Compare(ctx context.Context, p catalog.Partition, gap checkpoint.Gap) bool {
	obsolete := false // the partition was detached or attached again, or the relay has yielded the slot
	isObsolete := func() bool {
		obsolete = obsolete || !slices.Contains(a.Published().PendingPartitions(), p)
		return obsolete
	}
	count := func(ctx context.Context) (int64, error) {
		switch {
		case isObsolete():
			return 0, nil
		case a.AwaitsBackfill(p):
			return 0, ErrNotConfirmed
		}
		return a.CountMissing(ctx, p)
	}
	log := a.Log.With(zap.Stringer("partition", p.Table))
	missing, over, err := comparison{
		count: count, deniedTries: attachedDeniedTries, retrying: "cannot yet compare an attached partition with Kafka; retrying", relay: a.Relay, log: log,
	}.run(ctx)
	switch {
	case !over || isObsolete():
		return false
	case err != nil:
		gap.Detail += ", and its rows could not be compared with Kafka: " + err.Error()
	case missing > 0:
		gap.Detail += fmt.Sprintf(", and Kafka has no record of %d of its rows: they were never published, or their records have expired", missing)
	default:
		log.Info("verified that the rows of an attached partition are published")
		return true
	}
	noteGap(ctx, a.Gaps, gap, a.CheckpointOff)
	return ctx.Err() == nil
}

// AwaitsBackfill reports whether a backfill is due that may publish rows of the partition.
func (a *AttachedPartition) AwaitsBackfill(p catalog.Partition) bool {
	return a.Gaps.Any(func(g checkpoint.Gap) bool {
		listed := p.Root
		if g.OfPartition {
			listed = p.OID
		}
		_, covers := stored.FindTable(slices.Concat(g.Entries, g.Tables), listed) // Tables has the OIDs until the gap is stored
		return (g.Requested || g.Refillable()) && (covers || !backfill.Limited(g))
	})
}
