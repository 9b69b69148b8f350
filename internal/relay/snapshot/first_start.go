package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// streamStartTime is how long an instance may take from the end of its snapshot to the start of its stream.
const streamStartTime = 30 * time.Second

func (r *Reader) firstStart() catalog.FirstStart {
	return catalog.FirstStart{Publication: r.Config.Postgres.Publication, Slot: r.Config.Postgres.Slot}
}

// checkFirstStart refuses to create a connector's slot without walpost's tables, unless the publication shows that the
// slot has never existed (I6).
func (r *Reader) checkFirstStart(ctx context.Context, conn *pgx.Conn, left left) error {
	name := r.Config.Postgres.Slot
	if pending, err := r.firstStart().IsPending(ctx, conn); pending || err != nil {
		return err
	}
	// Another instance may have created the slot and removed the note since the slot was inspected.
	if info, err := slot.Inspect(ctx, conn, name); err != nil {
		return err
	} else if info.Exists {
		return r.inUse()
	}
	var mayCreate bool
	if err := conn.QueryRow(ctx, "select has_database_privilege(current_database(), 'create')").Scan(&mayCreate); err != nil {
		return pg.Describe(err)
	}
	fix := problem.Do("%q creates walpost's tables and the slot", walpost.Init)
	if left.forbidden {
		fix = problem.Do("as the owner of walpost's tables, run %q, which also creates the slot", walpost.InitGrantRelay.With(conn.Config().User))
	} else if !mayCreate {
		fix = problem.Do("%q creates only the slot, because this role lacks CREATE on the database", walpost.InitNoTables)
	}
	return &problem.Error{
		Kind: slot.ErrNotFound,
		Err:  checkpoint.ErrNoStore,
		Text: fmt.Sprintf("slot %q does not exist, but publication %q does: without its tables, walpost cannot distinguish a first start from a lost slot",
			name, r.Config.Postgres.Publication) + ": " + checkpoint.ErrNoStore.Error(),
		Fix: fix.Then("If a slot was lost, then start once with %q, which publishes the rows that Kafka lacks; events whose rows were deleted are lost", walpost.RunSnapshot),
	}
}

// endFirstStart removes the note that a connector's slot has never existed.
func (r *Reader) endFirstStart(ctx context.Context) error {
	if !r.Outbox.Connector {
		return nil
	}
	conn, err := pg.Connect(ctx, r.Hosts.Writable(), r.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return r.firstStart().End(ctx, conn)
}

// touchSlot commits a transaction without events, which the stream then adds to the slot's statistics. Without walpost's
// tables, only they show the next start that the snapshot was delivered, and an idle database would leave them at zero.
func (r *Reader) touchSlot(ctx context.Context) error {
	conn, err := pg.Connect(ctx, r.Hosts.Writable(), r.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	_, err = conn.Exec(ctx, "create temporary table walpost_snapshot_delivered () on commit drop")
	return err
}

// finishFirstStart removes a note that has outlived the creation of the slot, as after a crash. It waits for an instance
// that is still creating the slot, which vanishes if that instance fails.
func (r *Reader) finishFirstStart(ctx context.Context, conn *pgx.Conn, info *slot.Info) error {
	if !r.Outbox.Connector || !info.Exists {
		return nil
	}
	if pending, err := r.firstStart().IsPending(ctx, conn); !pending {
		return err
	}
	if info.Active && info.ConfirmedFlushLSN == nil {
		return r.inUse()
	}
	return r.endFirstStart(ctx)
}

// askUnlessUnpublished is ask, except for an unread slot without walpost's tables, such as init leaves to a role that may
// not create them. Its snapshot is owed if no topic of the tables' rows has ever had a record.
func (r *Reader) askUnlessUnpublished(ctx context.Context, conn *pgx.Conn, mode string, info *slot.Info, left left) (plan, error) {
	what, question := r.ask(ctx, conn, mode, left)
	if !errors.Is(question, catalog.ErrUnfit) || left.snapshot != checkpoint.SnapshotUnknown || info.Active {
		return what, question
	}
	sawPeer := r.isPeerStarting(ctx, conn) // a short snapshot can end while Kafka is read
	var unpublished bool
	var err error
	if !left.forbidden && r.UsedTopics != nil && r.Outbox.Predecessor != nil {
		unpublished, err = r.areRowsUnpublished(ctx, conn)
	}
	if unpublished {
		return planSnapshot, nil
	}
	if sawPeer || r.isPeerStarting(ctx, conn) { // the records are another instance's
		return 0, r.inUse()
	}
	if now, err := slot.Inspect(ctx, conn, r.Config.Postgres.Slot); err != nil {
		return 0, err
	} else if now.Active { // that instance has finished its snapshot since info was read
		return 0, r.inUse()
	}
	if err != nil {
		r.Log.Warn("cannot determine whether the topics of the outbox's rows have records", zap.Error(err))
	}
	return 0, question
}

// isPeerStarting reports whether another instance is taking the snapshot, or has just done so. That instance releases
// the snapshot's lock before it acquires the slot, and without walpost's tables it leaves no trace in between.
func (r *Reader) isPeerStarting(ctx context.Context, conn *pgx.Conn) bool {
	if holder, _ := pg.Holder(ctx, conn, pg.SnapshotLock+r.Config.Postgres.Slot); holder != "" {
		r.peerSeen = time.Now()
	}
	return time.Since(r.peerSeen) < streamStartTime
}

// areRowsUnpublished reports whether the topics of the tables' rows are known, and none has ever had a record.
func (r *Reader) areRowsUnpublished(ctx context.Context, conn *pgx.Conn) (bool, error) {
	tables, _, err := r.initialTables(ctx, conn)
	if err != nil {
		return false, err
	}
	topics, err := r.Outbox.Predecessor.TopicsOfRows(ctx, tables)
	if err != nil || topics == nil {
		return false, err
	}
	used, err := r.UsedTopics(ctx, dedup.Since{All: true, Expired: true, Topics: func(name string) bool { return topics[name] }})
	return err == nil && len(used) == 0, err
}
