// Package status gathers the facts that package diagnose judges. It asks PostgreSQL, the relay on this
// machine and Kafka, each by itself, and changes nothing.
package status

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
)

// Gatherer gathers the facts of one slot or cursor.
type Gatherer struct {
	Config   *config.Config
	ReadFile func(path string) ([]byte, error)
	Outbox   *tables.Outbox
	// Operations says to read the operator log too.
	Operations bool
	// Instance gives the relay's status, or nil; nil: it is fetched from admin.listen.
	Instance func(context.Context) *diagnose.Status

	surveying bool // nobody waits for the result, and the rows of gaps are not counted
}

// Gather returns an error only for a configuration that cannot be used. What does not answer is a fact.
func (g *Gatherer) Gather(ctx context.Context) (*diagnose.Facts, error) {
	at, err := connection.Postgres(g.Config)
	if err != nil {
		return nil, err
	}
	var probe diagnose.Probe
	var probing sync.WaitGroup
	probing.Go(func() { probe = g.probe(ctx) })
	f := g.newFacts()
	var left *checkpoint.Checkpoint
	conn, err := g.source().Connect(ctx, at, g.application())
	if err == nil {
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		left, err = g.query(ctx, conn, at, f)
	}
	probing.Wait()
	last := g.instance(ctx) // after the probe, to see whether the relay got through meanwhile
	if err != nil {
		f = g.Without(err, last)
		f.Kafka = probe
		if pg.SQLState(err) == pgerrcode.TooManyConnections {
			f.FullLimit = pg.FullLimitAfterRefusal(ctx, at, g.application())
		}
		return f, nil
	}
	f.Kafka, f.Relay = probe, g.source().Reconcile(f, left, last)
	if id := f.ActiveInstance(); id == "" && f.Clone == nil && probe.Err == nil && !probe.At.IsZero() {
		f.Clone = g.findClone(ctx, conn, left)
	} else if id != "" && (f.Relay == nil || !f.Relay.Slot.Streaming) {
		f.OfActive = readStall(ctx, conn, f, id)
	}
	if !g.surveying { // each instance has its own gauge
		f.Announced = readOthers(ctx, conn, f)
		f.Waiters = readWaiters(ctx, conn, f.Name)
	}
	if f.Older && f.Unstarted && g.peerCoversOlderRows(ctx, conn, f) {
		f.Older = false
	}
	g.checkExpiry(ctx, conn, f)
	f.RecallFindings()
	return f, nil
}

// Without gives the facts while PostgreSQL does not answer: what the instance, which may be nil, last knew.
func (g *Gatherer) Without(cause error, last *diagnose.Status) *diagnose.Facts {
	f := g.newFacts()
	if f.Unreachable, f.Relay = cause, last; last != nil {
		g.fromInstance(f, last)
	}
	g.source().Recall(f, last)
	return f
}

func (g *Gatherer) source() source.Source { return source.Of(g.Config) }

func (g *Gatherer) newFacts() *diagnose.Facts {
	f := g.source().NewFacts()
	f.At, f.Listen = time.Now(), g.Config.Admin.Listen
	f.WaitsOnLoss = g.Config.Kafka.OnLostRecords == config.LostWait && g.Config.Quarantine.Enabled && g.Config.Source != config.SourcePoll
	return f
}

func (g *Gatherer) application() string { return "walpost/" + g.Config.Postgres.Slot + "/status" }

// connect opens a connection that is pg.Expiring.
func (g *Gatherer) connect(ctx context.Context) (*pgx.Conn, error) {
	at, err := connection.Postgres(g.Config)
	if err != nil {
		return nil, err
	}
	return g.source().Connect(ctx, pg.Expiring(at), g.application())
}

func (g *Gatherer) instance(ctx context.Context) *diagnose.Status {
	if g.Instance != nil {
		return g.Instance(ctx)
	}
	return AskInstance(ctx, g.Config.Admin.Listen, g.Config.Postgres.Slot)
}

// query asks PostgreSQL. It returns the checkpoint, if there is one that this role may read.
func (g *Gatherer) query(ctx context.Context, conn *pgx.Conn, at *pgx.ConnConfig, f *diagnose.Facts) (left *checkpoint.Checkpoint, err error) {
	var inRecovery bool
	if err := conn.QueryRow(ctx, "select now(), pg_is_in_recovery()").Scan(&f.At, &inRecovery); err != nil {
		return nil, pg.Describe(err)
	}
	f.At = f.At.UTC()
	if err := limitLockWaits(ctx, conn); err != nil {
		return nil, pg.Describe(err)
	}
	each := &source.Queries{Conn: conn, Facts: f}
	if left = source.Read(ctx, each, "the checkpoint", checkpoint.Read); each.Err != nil {
		return nil, each.Err
	}
	if f.Clone, f.HadSlot = relay.InDoubt(left), left != nil || len(f.Failed) > 0; left.Known() {
		f.LastActive = left.SavedAt
	}
	f.Unstarted = left != nil && left.Epoch == 0
	each.Err = g.source().Gather(ctx, conn, source.StatusQuery{
		Hosts: at, Application: g.application(), Outbox: g.Outbox,
	}, f)
	g.queryStore(ctx, each)
	if !g.surveying { // the owner check is too expensive to repeat
		each.Run("the tables' owners", func() error { return queryRefused(ctx, conn, f) })
	}
	each.Run("the connector's slot", func() error { return g.queryConnectorSlot(ctx, conn, f) })
	if !inRecovery { // else other slots are on the primary
		each.Run("other slots", func() (err error) {
			if f.Stranded, err = setup.Stranded(ctx, conn, f.Name, f.Tables); err != nil {
				return err
			}
			return queryReaders(ctx, conn, f)
		})
	}
	if each.Err != nil {
		return nil, each.Err
	}
	if errors.Is(f.SlotErr, slot.ErrNotFound) && left != nil && left.Publication == "" { // "walpost slot drop" clears it
		rows, _ := conn.Query(ctx, droppedSQL, f.Name, left.SavedAt, stored.OperationFailed)
		f.Dropped, _ = pgx.CollectOneRow(rows, pgx.RowToAddrOfStructByPos[diagnose.Operation]) // the role may not read the log
	}
	f.Instances, _ = slot.KnownUsers(ctx, conn, f.Name) // a server may refuse to list sessions
	f.FullLimit = pg.FullLimit(ctx, conn.PgConn(), cmp.Or(left, &checkpoint.Checkpoint{}).Role)
	f.Found = append(f.Found, FindRecovery(ctx, conn, f.Name)...)
	if g.Operations {
		rows, _ := conn.Query(ctx, operationsSQL, f.Name)
		f.Operations, _ = pgx.CollectRows(rows, pgx.RowToStructByPos[diagnose.Operation]) // the role may not read the log
	}
	gaps := f.Gaps
	if len(gaps) == 0 && f.SlotErr != nil && left != nil { // no relay has recorded the gap yet
		gaps = []checkpoint.Gap{{PublishedBefore: left.PublishedBefore}}
	}
	if !g.surveying {
		g.expose(ctx, conn, f, gaps)
	}
	return left, nil
}

// awaitTablesSQL waits for the locks on walpost's tables, except those that status does not read. It needs no privilege on them.
const awaitTablesSQL = `
select count(pg_relation_size(oid)) from pg_class
 where relnamespace = to_regnamespace('walpost') and relkind = 'r' and relname not in ('cleaned', 'hold', 'readers', 'replay')`

// limitLockWaits shortens the lock timeout, because several queries can wait for the same lock. A pooled connection has
// a timeout only within a transaction, so there it returns an error if one of walpost's tables stays locked.
func limitLockWaits(ctx context.Context, conn *pgx.Conn) error {
	if !pg.IsPooled(conn.Config()) {
		_, err := conn.Exec(ctx, "set lock_timeout = '2s'")
		return err
	}
	return pg.InTransaction(ctx, conn, func() error {
		return pg.InquireRow(ctx, conn, awaitTablesSQL).Scan(nil)
	})
}

// operationsSQL takes the row that each command writes before it acts.
const operationsSQL = `select at, operator, command, reason from walpost.operator_log where slot = $1 and outcome is null order by id desc limit 20`

// droppedSQL finds a successful drop after the last checkpoint.
const droppedSQL = `
select at, operator, command, reason from walpost.operator_log
 where slot = $1 and command = 'walpost slot drop' and at >= $2 and not starts_with(outcome, $3) order by id desc limit 1`

// hadTablesSQL finds evidence of dropped tables: a running relay's claim ($1), or the quarantine's trigger function.
const hadTablesSQL = `
select $1 or exists (select from pg_proc p join pg_namespace n on n.oid = pronamespace where nspname = 'walpost' and proname = 'keep_unpublished')`

// queryStore reads walpost's tables, which may be missing or unreadable.
func (g *Gatherer) queryStore(ctx context.Context, each *source.Queries) {
	conn, f := each.Conn, each.Facts
	each.Run("walpost's tables", func() (err error) {
		f.Schema, err = checkpoint.ReadSchema(ctx, conn)
		if f.NoTables = err == nil && f.Schema.Version == 0; !f.NoTables {
			return err
		}
		claimant, _ := pg.Holder(ctx, conn, pg.ClaimLock+f.Name) // a server may refuse to list locks
		return conn.QueryRow(ctx, hadTablesSQL, claimant != "").Scan(&f.HadTables)
	})
	each.Run(diagnose.OfGaps, func() (err error) {
		f.Gaps, f.GapsDenied, err = OpenGaps(ctx, conn, f.Name)
		if i := f.Slot; i != nil && (!i.Exists || len(f.Gaps) > 0 && !i.Active) {
			f.Locked = slot.SnapshotLocked(ctx, conn, f.Name)
		}
		return err
	})
	g.source().DescribeGaps(f.Gaps)
	f.Quarantine = source.Read(ctx, each, "the quarantine", checkpoint.ReadQuarantineForHints)
	f.Maintenance = source.Read(ctx, each, "the maintenance window", checkpoint.ReadMaintenance)
	f.KafkaOnly = source.Read(ctx, each, "the events that only Kafka has", checkpoint.SumKafkaOnly)
	f.DeletedTopics = source.Read(ctx, each, "deleted topics", checkpoint.ReadDeletedTopics)
	f.RoutingChanges = source.Read(ctx, each, "the routing", checkpoint.RoutingChanges)
	f.Older = source.Read(ctx, each, "older rows", checkpoint.Undecided)
	if f.Slot != nil {
		each.Run("the initial snapshot", func() error { return querySnapshot(ctx, conn, f) })
	}
}
