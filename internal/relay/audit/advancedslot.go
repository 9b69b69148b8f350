package audit

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

// A relay that was killed can have confirmed more than its checkpoint says. A slot that an operator has
// advanced looks the same, and so does one that is newer than the data of a restored server. So the next relay compares the events that were committed since the
// checkpoint with Kafka. It waits until the stream has brought all that it will bring.
//
// What a comparison finds, and what follows:
//
//	nothing is missing                            it is over
//	the same, and the application deletes rows    a warning, and it is over
//	the same, after a failover                    a gap, and it is over
//	nothing, but the count of deleted rows was
//	  interrupted again since a failover          a gap, and it is over
//	events are missing, also at a second look     a gap, and it is over
//	the relay still catches up                    it is tried on, however long that takes
//	a partition cannot be read now                the same
//	another error, and the relay is not ready     the same
//	another error, missingTries times             a gap, and it is over
//	a missing right, missingTries times           a warning, and it is over
//	another relay has the slot meanwhile          that one compares, or this one when it has the slot again
//	this relay is stopped                         the next one compares
//
// The slot can be ahead of the checkpoint by 2 MB or three WAL segments after a kill, by 64 kB after "walpost drain" without a relay, and by 64 MB
// if its saved_at is null. Events that Kafka has lost in that range look the same, so slot_moved can accompany kafka_lost.
// Without DESCRIBE_CONFIGS, events older than their topic's oldest record are not judged: retention may have deleted them.

// AdvancedSlot is that comparison.
type AdvancedSlot struct {
	Store DeletionStore
	Gaps  *continuity.Book
	Log   *zap.Logger

	// CountMissing and KeepRows are those of relay.Options. KeepRows may be nil.
	CountMissing func(ctx context.Context, since time.Time, before string) (missing int64, err error)
	KeepRows     func(context.Context) (release func(), err error)

	Relay         func() health.Snapshot
	Published     func() *catalog.Published // nil before the first session
	CheckpointOff func() bool
}

// Compare reports whether the comparison is over. It notes the gap if events are missing. It keeps the rows meanwhile: those that were
// passed over count as published, and may be old.
func (a *AdvancedSlot) Compare(ctx context.Context, gap checkpoint.Gap) bool {
	if a.KeepRows != nil {
		release, err := a.KeepRows(ctx)
		if err != nil {
			a.Log.Warn("a cleanup may delete rows before they are compared with Kafka", zap.Error(err))
		} else {
			defer release()
		}
	}
	missing, over, err := comparison{
		count:       func(ctx context.Context) (int64, error) { return a.CountMissing(ctx, gap.NotedAt, gap.PublishedBefore) },
		deniedTries: missingTries, retrying: "cannot yet compare the events with Kafka after this start; retrying", relay: a.Relay, log: a.Log,
	}.run(ctx)
	switch {
	case !over:
		return false
	case err != nil && noRight(err):
		a.Log.Warn("cannot determine whether the slot was advanced before this start", zap.Error(err),
			zap.Stringer("hint", problem.RemedyOr(err, problem.Do("%q compares the events with Kafka", walpost.Verify))))
	case err != nil || missing > 0:
		gap.Detail = fmt.Sprintf("%d events are not in Kafka, and do not come from the slot: an operator or a program has advanced it while no relay was running, it is newer than the data of a restored server, or Kafka has lost them", missing)
		if err != nil {
			gap.Detail = "the last relay was killed, or the server was started after it, and walpost could not determine whether the slot was advanced since: " + err.Error()
			a.Log.Error("the events could not be compared with Kafka", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
		}
		noteGap(ctx, a.Gaps, gap, a.CheckpointOff)
	default:
		a.judgeDeletions(ctx, gap)
	}
	return true
}

// judgeDeletions ends a comparison that has found all rows of the table in Kafka.
func (a *AdvancedSlot) judgeDeletions(ctx context.Context, gap checkpoint.Gap) {
	switch doubt := a.describeDeletions(ctx, gap); {
	case doubt == "":
		a.Log.Info("verified that the slot was not advanced before this start", zap.Stringer("checkpoint_lsn", gap.From), zap.Stringer("slot_lsn", gap.To))
	case gap.Promoted:
		gap.Detail = "after a failover, the slot may have passed quarantined events whose entries the standby had not received; " +
			"Kafka has all events that remain in the table, but " + doubt
		noteGap(ctx, a.Gaps, gap, a.CheckpointOff)
	default:
		// No gap: an application that deletes its rows at once would get one with each kill.
		a.Log.Warn("cannot determine whether the slot was advanced before this start: Kafka has all events that remain in the table, but "+doubt,
			zap.Stringer("hint", AdvancedHint))
	}
}

// AdvancedHint is for a start at which the relay cannot compare the events.
var AdvancedHint = problem.Do("no action is needed unless pg_replication_slot_advance was called, or the server was restored with a newer slot, "+
	"since the last relay ran").
	Or("To advance a slot, use %q, which records the change", walpost.SlotAdvance)

// describeDeletions returns why the table may lack rows of the gap that walpost has not deleted itself, or "".
func (a *AdvancedSlot) describeDeletions(ctx context.Context, gap checkpoint.Gap) string {
	now := a.Published()
	if now == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	switch d, err := a.Store.Deleted(ctx, now.OIDs()); {
	case err != nil || d.Rows > 0 || d.ByOthers:
		return "the table's rows get deleted"
	// A server that has never named a period shows no interruption.
	case gap.Promoted && d.In != gap.PromotedIn && !stored.StatsPeriod(d.In).Continues(stored.StatsPeriod(gap.PromotedIn)):
		return "PostgreSQL's count of deleted rows was interrupted again since then"
	}
	return ""
}
