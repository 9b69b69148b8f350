package snapshot

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/tablescan"
)

// Reader takes snapshots of the outbox tables for one relay. Fill the fields up to Log.
type Reader struct {
	Config      *config.Config
	Outbox      *tables.Outbox
	Translator  route.Translator // the stream's, which is idle while a snapshot is read
	Hosts       *pg.Hosts
	Spare       *pg.Spare // of the start's steps
	Store       *checkpoint.Store
	Application string // application_name
	ReadOnly    bool   // the relay confirms nothing
	// Failed receives the outcome of each attempt to read from a server; the error may be nil.
	Failed func(at *pgx.ConnConfig, err error)
	Log    *zap.Logger

	// UsedTopics is that of the Kafka sink; nil: the sink is another one.
	UsedTopics func(context.Context, dedup.Since) (map[string]bool, error)

	// Named are the topics of the rows that the initial snapshot reads, or nil if they are unknown. Initial sets it.
	Named map[string]bool

	delivered *dedup.Since    // see Predecessor
	spare     pg.Spare        // of GrowingColumn
	olderHint *problem.Remedy // how to decide on the rows from before the slot or cursor; empty: no decision is due
	olderTold sync.Once
	peerSeen  time.Time // when the snapshot was last found in use by another session
}

// Predecessor says where in Kafka an earlier publisher may have left events that come again, or is nil. Initial
// determines it.
func (r *Reader) Predecessor() *dedup.Since { return r.delivered }

// readFingerprint checks the publication and returns its fingerprint. It adopts the selected tables, so that a snapshot
// which follows reads all that the fingerprint lists.
func (r *Reader) readFingerprint(ctx context.Context, conn *pgx.Conn) (string, error) {
	return slot.ReadMark(ctx, conn, slot.StreamOptions{
		Slot: r.Config.Postgres.Slot, Publication: r.Config.Postgres.Publication,
		Tables: r.Outbox.Named, Select: r.Outbox.Selector(true, r.Log), Connector: r.Outbox.Connector,
	})
}

// openSnapshot is tablescan.OpenSnapshot on the server of the session.
func (r *Reader) openSnapshot(ctx context.Context, opt tablescan.SnapshotOptions) (*tablescan.Snapshot, error) {
	defer r.tellRunning(ctx)()
	if primary := r.Hosts.Writable(); primary != r.Hosts.Config() {
		opt.Primary = primary
	}
	opt.GaveWay = func(pid string) {
		r.Log.Warn("the relay has stopped reading the tables: its lock blocked a migration, which in turn blocked the application's inserts",
			zap.String("migration_pid", pid), zap.String("hint", "no action is needed: the relay reads the tables again and skips the events that it recognizes in Kafka"))
	}
	return tablescan.OpenSnapshot(ctx, opt)
}

// tellRunning runs slot.LogRunning on the primary while a standby decodes, until stop is called.
func (r *Reader) tellRunning(ctx context.Context) (stop func()) {
	if r.Hosts.Writable() == r.Hosts.Config() {
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	go func() {
		conn, err := pg.Connect(ctx, r.Hosts.Writable(), r.Application)
		if err != nil {
			return
		}
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		slot.LogRunning(ctx, conn, ctx.Done())
	}()
	return stop
}
