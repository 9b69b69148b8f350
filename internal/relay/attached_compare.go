package relay

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/slot/catalog"
)

// attachedPartitions passes the pending comparisons of attached partitions from the monitor to the relay, and their
// completion back. A comparison is pending as long as the publication's mark lists it, so it outlasts a restart.
type attachedPartitions struct {
	due chan struct{} // a token when a comparison is pending

	mu    sync.Mutex
	links map[uint32]int64 // see slot.Watcher.Compared
}

// follow takes the pending partitions of a new check, and forgets the comparisons that this check has accepted.
func (a *attachedPartitions) follow(pending []catalog.Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.links, func(oid uint32, link int64) bool {
		return !slices.ContainsFunc(pending, func(p catalog.Partition) bool { return p.OID == oid && p.Link == link })
	})
	if len(pending) > 0 {
		trySend(a.due, struct{}{})
	}
}

// finish records that a partition's comparison is over.
func (a *attachedPartitions) finish(p catalog.Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.links == nil {
		a.links = make(map[uint32]int64)
	}
	a.links[p.OID] = p.Link
}

// compared implements slot.Watcher.Compared.
func (a *attachedPartitions) compared() map[uint32]int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.links)
}

// attachedRetryInterval is how often the relay checks whether a postponed comparison can begin.
const attachedRetryInterval = time.Second

// compareAttached runs the pending comparisons, one at a time and beside the stream, until ctx ends.
func (r *Relay) compareAttached(ctx context.Context) {
	if r.opt.CountMissingIn == nil {
		return
	}
	check := &audit.AttachedPartition{
		Gaps: r.gaps, Log: r.log, CountMissing: r.opt.CountMissingIn, Relay: r.Snapshot, Published: r.publication.current, CheckpointOff: r.checkpointer.Disabled,
	}
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.publication.attached.due:
		case <-again:
		}
		again = nil
		now := r.publication.current()
		for _, p := range now.PendingPartitions() {
			if r.publication.attached.compared()[p.OID] != p.Link && !r.comparePartition(ctx, check, *now.ByOID()[p.Root], p) {
				again = time.After(attachedRetryInterval)
			}
		}
	}
}

// comparePartition compares a partition of t, and reports whether that comparison is over.
func (r *Relay) comparePartition(ctx context.Context, check *audit.AttachedPartition, t catalog.PublishedTable, p catalog.Partition) bool {
	if ctx.Err() != nil || !r.confirmer.OnProvenStream() || check.AwaitsBackfill(p) {
		return false
	}
	// Without a beginning, a comparison that is repeated after a crash finds its gap again.
	gap := partitionGap(t, p, 0, pglogrepl.LSN(r.publication.changesEnd.Load()))
	gap.PublishedBefore = p.Since
	gap.Manual = true
	gap.Detail = fmt.Sprintf("partition %s was attached to %s", p.Table, t.Table)
	if !check.Compare(ctx, p, gap) {
		return false
	}
	r.publication.attached.finish(p)
	looking, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if err := r.monitor.LookBehind(looking, math.MaxUint64); err != nil {
		r.log.Debug("the next check of the publication records the comparison of an attached partition", zap.Error(err))
	}
	return true
}
