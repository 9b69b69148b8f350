package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/metrics"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/retention"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// RetentionTables says of the outbox tables what a cleanup has to know.
func RetentionTables(ctx context.Context, conn *pgx.Conn, t *Translation, timeColumn string) ([]retention.Table, error) {
	defs, err := OutboxTables(ctx, conn, t)
	if err != nil {
		return nil, err
	}
	tables := make([]retention.Table, len(defs))
	for i, def := range defs {
		plan, err := compile(ctx, t.Translator, relay.RelationOf(def))
		if err != nil {
			return nil, err
		}
		found, ok := plan.(route.LookupPlan)
		if !ok || found.Columns().ID == "" {
			return nil, &slot.Error{Kind: slot.ErrTable, Text: "nothing tells which column of " + def.String() + " has the id of the event", HintText: "name it in postgres.tables"}
		}
		c := found.Columns()
		tables[i] = retention.Table{Def: def, ID: c.ID, AggregateType: c.AggregateType, AggregateID: c.AggregateID, NoID: t.NoID}
		for _, name := range []string{"tenant_id", "tenant"} {
			if tables[i].Tenant == "" && slices.ContainsFunc(def.Columns, func(c slot.Column) bool { return c.Name == name }) {
				tables[i].Tenant = name
			}
		}
		if tables[i].Written, err = slot.WrittenAt(ctx, conn, def, timeColumn); err != nil {
			if e, ok := errors.AsType[*slot.Error](err); ok && e.Kind == slot.ErrTable {
				e.HintText = "alter table " + pg.QuoteQualified(def.Schema, def.Name) + " add column created_at timestamptz not null default now(): it is quick, and the rows that are there count from then on; or name a column with retention.time_column"
			}
			return nil, err
		}
	}
	return tables, nil
}

// Retaining makes a Sweeper of the configuration.
func Retaining(cfg *config.Config, conn *pgx.Conn) *retention.Sweeper {
	return &retention.Sweeper{
		Conn: conn, Slot: cfg.Postgres.Slot, Initial: cfg.Postgres.Snapshot == config.SnapshotInitial,
		Keep: cfg.Retention.Published, Ahead: cfg.Retention.PartitionsAhead,
	}
}

// LiveOf reads from a relay's status what a cleanup has to know, in the relay and by command. nil: no relay has answered.
func LiveOf(s *admin.Status) (live retention.Live) {
	if s == nil {
		return live
	}
	live.Missing = append(live.Missing, s.MissingTopics...)
	for _, h := range s.Holds {
		if h.Reason == sink.TopicMissing && h.Topic != nil {
			live.Missing = append(live.Missing, *h.Topic)
		}
	}
	if s.CleanupWaits != nil {
		live.Waits = *s.CleanupWaits
	}
	return live
}

// kept is why published rows are not deleted, and since when.
type kept struct {
	since time.Time
	err   error
	usual bool // the operator need not know yet
}

// long is how many intervals a cleanup may fail before the status says so.
const long = 12

// busy is how long another process may at least delete rows, or read them, as a replay does. That ends, unless a session
// that does neither has taken the lock.
const busy = 24 * time.Hour

// bearable says that a cleanup has not failed for so long that the status says so.
func (w *wiring) bearable(since time.Time, err error) bool {
	most := long * w.opt.Config.Retention.Interval
	if errors.Is(err, retention.ErrBusy) {
		most = max(most, busy)
	}
	return time.Since(since) < most
}

func (w *wiring) uncleaned() error {
	for _, of := range []struct {
		what string
		k    *kept
	}{{"partitions for times to come have not been made", w.partitionsBlocked.Load()}, {"published rows have not been deleted", w.cleanupBlocked.Load()}} {
		if of.k != nil && !w.bearable(of.k.since, of.k.err) {
			return &pg.Error{Text: of.what + " since " + of.k.since.UTC().Format(time.RFC3339) + ": " + of.k.err.Error(), HintText: pg.Hint(of.k.err, "it is tried again")}
		}
	}
	if stays := w.stays.Load(); stays != nil {
		return stays
	}
	return nil
}

// staying says which rows the last cleanup has left that no other one will delete, until an operator acts; nil: there are
// none. Rows in a gap, and those that another slot has not confirmed, are such when they are older than since.
func staying(results []*retention.Result, since time.Time) *pg.Error {
	for _, r := range results {
		if c := r.Kept[retention.Undated]; c != nil {
			return &pg.Error{Text: fmt.Sprintf("%d rows of %s are never deleted: %s", c.Rows, r.Table, retention.NoTime), HintText: retention.NoTimeHint}
		}
		if c := r.Kept[retention.InGap]; c != nil && c.Oldest.Before(since) {
			return &pg.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: they may be missing in Kafka", c.Rows, r.Table), HintText: r.Gap}
		}
		if c := r.Kept[retention.Unpublished]; c != nil && r.Slow != "" && c.Oldest.Before(since) {
			return &pg.Error{Text: fmt.Sprintf("%d old rows of %s are not deleted: slot %s has not confirmed them", c.Rows, r.Table, r.Slow), HintText: r.Idle}
		}
	}
	return nil
}

// keeps notes how something has ended, and warns where that is new.
func (w *wiring) keeps(blocked *atomic.Pointer[kept], warning string, began time.Time, err error) {
	before := blocked.Load()
	if err == nil {
		blocked.Store(nil)
		return
	}
	if before != nil {
		began = before.since
	}
	usual := errors.Is(err, retention.ErrBusy) && w.bearable(began, err)
	blocked.Store(&kept{began, err, usual})
	if !usual && (before == nil || before.usual || before.err.Error() != err.Error()) {
		w.opt.Log.Warn(warning, zap.Error(err), zap.String("hint", pg.Hint(err, "it is tried again")))
	}
}

// cleanup makes partitions and deletes published rows again and again, as long as this instance streams. It also makes partitions
// while it waits to fill a gap: that can take days, and without a partition the application cannot write.
func (w *wiring) cleanup(ctx context.Context) {
	tick := time.NewTicker(w.opt.Config.Retention.Interval)
	defer tick.Stop()
	first, hurry := true, false
	db := &cleanupSession{connect: w.ownSession}
	defer db.close(ctx)
	for {
		db.closeBefore(ctx, time.Now().Add(w.opt.Config.Retention.Interval))
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s := w.stream.Load()
		streams := s != nil && !ended(s)
		if !streams && len(w.relay.Snapshot().Gaps) == 0 {
			continue // another instance does, or the server is away
		}
		db.follow(ctx, s)
		began := time.Now()
		err := w.makePartitions(ctx, db)
		if ctx.Err() != nil {
			return
		}
		w.keeps(&w.partitionsBlocked, "partitions for times to come are not made", began, err)
		if w.opt.Config.Retention.Published == 0 || !streams {
			continue
		}
		if began = time.Now(); first {
			w.metrics.CleanedUp(metrics.Cleanup{At: began}) // so that an alert can tell if no cleanup ever comes to its end
			first = false
		}
		if w.walIsScarce() {
			continue // deletions are WAL, too
		}
		slow, err := w.sweep(ctx, db, hurry)
		hurry = slow || hurry && err != nil // a sweep that could not run has left more rows, and not fewer
		if ctx.Err() != nil {
			return
		}
		w.keeps(&w.cleanupBlocked, "published rows are not deleted", began, err)
	}
}

// ownSession is for what sets and locks things for longer than a transaction. A pooler refuses it: else the
// application's sessions would have these settings and locks.
func (w *wiring) ownSession(ctx context.Context) (*pgx.Conn, error) {
	cfg := pg.Direct(w.hosts.Writable()).Copy()
	if cfg.StatementCacheCapacity > 0 {
		// A cleanup repeats a few statements, and to plan them takes longer than to run them. A statement that
		// no longer fits its table fails once; then the connection is closed.
		cfg.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	}
	return pg.Connect(ctx, cfg, w.name)
}

// makePartitions needs nothing of what a cleanup needs.
func (w *wiring) makePartitions(ctx context.Context, db *cleanupSession) (err error) {
	if w.opt.Config.Retention.PartitionsAhead == 0 {
		return nil
	}
	conn, err := db.open(ctx)
	if err != nil {
		return err
	}
	defer func() { db.closeAfter(ctx, err) }()
	var tables []*slot.Definition
	var failed error
	for _, t := range w.translation.Tables {
		def, err := slot.FindTable(ctx, conn, t)
		if def != nil {
			tables = append(tables, def)
		}
		failed = errors.Join(failed, err)
	}
	made, err := Retaining(w.opt.Config, conn).MakePartitions(ctx, tables)
	if len(made) > 0 {
		w.opt.Log.Info("partitions made for times to come", zap.Strings("made", made))
	}
	return errors.Join(failed, err)
}

// sweep deletes published rows. slow says that this took longer than the interval.
func (w *wiring) sweep(ctx context.Context, db *cleanupSession, hurry bool) (slow bool, err error) {
	translator, err := w.translation.Again(ctx) // the relay's own belongs to the stream
	if err != nil {
		return false, err
	}
	conn, err := db.open(ctx)
	if err != nil {
		return false, err
	}
	defer func() { db.closeAfter(ctx, err) }()
	s, interval := Retaining(w.opt.Config, conn), w.opt.Config.Retention.Interval
	if err := s.AwaitTurn(ctx, interval); err != nil {
		return false, err
	}
	began := time.Now()
	again := *w.translation
	again.Translator = translator
	tables, err := RetentionTables(ctx, conn, &again, w.opt.Config.Retention.TimeColumn)
	if err != nil {
		return false, err
	}
	s.Hurry, s.Ahead = hurry, 0
	s.Ask = func() retention.Live {
		return LiveOf(new(admin.StatusFrom(w.relay.Snapshot(), func(hint string) string { return hint })))
	}
	results, err := s.Sweep(ctx, tables)
	left := metrics.Cleanup{At: time.Now(), Kept: make(map[string]int64)}
	for _, why := range retention.Reasons {
		left.Kept[string(why)] = 0
	}
	for _, r := range results {
		w.metrics.RowsDeleted(r.Deleted.Rows)
		for why, c := range r.Kept {
			left.Kept[string(why)] += c.Rows
			if left.Oldest.IsZero() || c.Oldest.Before(left.Oldest) {
				left.Oldest = c.Oldest
			}
		}
		if r.Deleted.Rows > 0 || len(r.Dropped) > 0 {
			w.opt.Log.Info("published rows deleted", zap.String("table", r.Table), zap.Int64("rows", r.Deleted.Rows), zap.Time("newest", r.Deleted.Newest),
				zap.Strings("dropped", r.Dropped))
		}
		if r.Blocked != "" && err == nil {
			err = &slot.Error{Text: r.Table + ": " + r.Blocked, HintText: r.HintText}
		}
	}
	if err == nil {
		w.metrics.CleanedUp(left)
		w.stays.Store(staying(results, began.Add(-w.opt.Config.Retention.Published-long*interval)))
	}
	return time.Since(began) > interval, err
}
