package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// env is what every part has: the options, and the ways to reach the supervisor.
type env struct {
	opt Options
	log *zap.Logger
	now func() time.Time

	term     atomic.Pointer[term] // only the supervisor stores it
	takeover chan error           // another relay has taken over; has room for one
	restart  chan error           // why the session has to end, so that another one begins
}

// current returns the current term.
func (e *env) current() *term { return e.term.Load() }

// takenOver ends the relay.
func (e *env) takenOver(err error) {
	select {
	case e.takeover <- err:
	default: // it is reported already
	}
}

// restartSession ends the session, if there is one, so that another one begins.
func (e *env) restartSession(why error) {
	select {
	case e.restart <- why:
	default:
	}
}

// callStore ends a call of the store if the server is silent. The call may wait for a long read of the quarantine.
func callStore(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := silence.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	return call(ctx)
}

// parts live as long as the instance. Everything that belongs to one claim of the slot is in term.
type parts struct {
	*env
	sink    sink.Sink
	kafka   Kafka // nil: the sink only prints
	monitor Monitor

	status       *status
	backlog      *backlog
	confirmer    *confirmer
	checkpointer *checkpointer
	publication  *publication
	tables       *outboxes
	copies       *copyCheck
	gaps         *continuity.Book
	backfills    *backfill.Scheduler
	scanWhole    atomic.Bool // see restoredtable.go
	postponed    sync.Map    // table names by gap id; see successors.go
	judging      sync.Map    // the ids of backfilled gaps that await their verdict
	census       quarantine.Census
	recent       recent
	topicIDs     topicIDs
	forgotten    forgottenTopics
	inVain       inVain
	maintenance  maintenance
	kafkaOnly    kafkaOnlyCount
	streaming    streaming.Policy
}

// assemble creates the parts of a relay, and its first term.
func assemble(opt Options) (*Relay, error) {
	e := &env{opt: opt, log: opt.Log, now: opt.Now, takeover: make(chan error, 1), restart: make(chan error)}
	p := &parts{env: e, status: newStatus(e), tables: newOutboxes(), copies: &copyCheck{env: e}}
	r := &Relay{parts: p, stopping: make(chan struct{}, 1), maybeAdvanced: make(chan struct{}, 1)}

	p.gaps = continuity.NewBook(continuity.BookOptions{Store: opt.Store, Describe: opt.Source.describeGap, IdleInterval: opt.Source.IdleInterval, Log: e.log, Now: e.now})
	p.backfills = backfill.NewScheduler(backfill.SchedulerOptions{
		Source: opt.Backfill, Store: opt.Store, Gaps: p.gaps, Relay: scheduling{p}, Log: e.log, Now: e.now, LogRecovery: opt.LogRecovery,
	})
	p.checkpointer = &checkpointer{parts: p, writeLock: ctxlock.New()}
	p.confirmer = &confirmer{env: e, limit: p.checkpointer.limit, progress: make(chan struct{}, 1)}
	p.publication = &publication{
		env: e, status: p.status, gaps: p.gaps, backfills: p.backfills, confirmer: p.confirmer, checkpointer: p.checkpointer,
		tables: p.tables, mended: make(chan struct{}, 1),
	}
	p.monitor = opt.Source.NewMonitor(Watcher{Broken: p.confirmer.publicationBroken, Changed: p.publication.changed, Shutdown: r.serverStopping})
	p.publication.monitor = p.monitor
	p.backlog = &backlog{env: e, monitor: p.monitor, status: p.status, confirmer: p.confirmer}

	var err error
	// A term ends only when nothing is in flight, so every acknowledgement is the current term's.
	if p.sink, err = opt.NewSink(func(acks []sink.Ack) { e.current().acked(acks) }); err != nil {
		return nil, err
	}
	p.kafka, _ = p.sink.(Kafka)
	r.chores = &chores{parts: p, turnLock: ctxlock.New()}
	e.term.Store(newTerm(p, outcome{}))
	return r, nil
}
