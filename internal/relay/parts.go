package relay

import (
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// env is what every part has: the options, and the ways to reach the supervisor.
type env struct {
	opt Options
	log *zap.Logger
	now func() time.Time

	term     atomic.Pointer[term] // only the supervisor stores it
	takeover chan error           // another relay has taken over; has room for one
	restart  chan error           // why the session has to end, so that another one begins
	settled  chan struct{}        // a token when something was acknowledged or a transaction has ended
}

// signalSettled wakes a caller that waits for the events in flight.
func (e *env) signalSettled() { trySend(e.settled, struct{}{}) }

// current returns the current term.
func (e *env) current() *term { return e.term.Load() }

// takenOver ends the relay.
func (e *env) takenOver(err error) {
	trySend(e.takeover, err) // a full channel has reported it already
}

// restartSession ends the session, if there is one, so that another one begins.
func (e *env) restartSession(why error) {
	trySend(e.restart, why)
}

// trySend sends a value, unless it would have to wait.
func trySend[T any](c chan T, value T) {
	select {
	case c <- value:
	default:
	}
}

// parts live as long as the instance. Everything that belongs to one claim of the slot is in term.
type parts struct {
	*env
	sink    sink.Sink
	kafka   Kafka // nil: the sink only prints
	monitor Monitor

	status       *status
	backlog      *backlog
	confirmer    *progress.Confirmer
	checkpointer *progress.Checkpointer
	publication  *publication
	tables       *outboxes.Known
	copies       *copyCheck
	gaps         *continuity.Book
	backfills    *backfill.Scheduler
	reloaded     atomic.Pointer[catalog.Table] // see restoredtable.go
	postponed    sync.Map                      // postponements by gap id; see successors.go
	verdicts     *verdicts
	census       quarantine.Census
	recent       recent
	topicIDs     *audit.TopicIDs
	inVain       inVain
	kafkaOnly    *audit.KafkaOnly
	streaming    streaming.Policy

	// startedSince is slot.Found.Started of the last session that had a slot.
	startedSince atomic.Pointer[func(time.Time) (bool, error)]
}

// assemble creates the parts of a relay, and its first term.
func assemble(opt Options) (*Relay, error) {
	e := &env{opt: opt, log: opt.Log, now: opt.Now, takeover: make(chan error, 1), restart: make(chan error), settled: make(chan struct{}, 1)}
	p := &parts{env: e, status: newStatus(e), tables: outboxes.NewKnown(), copies: &copyCheck{env: e}}
	r := &Relay{parts: p, stopping: make(chan struct{}, 1), maybeAdvanced: make(chan struct{}, 1)}

	var err error
	// A term ends only when nothing is in flight, so every acknowledgement is the current term's.
	if p.sink, err = opt.NewSink(func(acks []sink.Ack) { e.current().acked(acks) }); err != nil {
		return nil, err
	}
	p.kafka, _ = p.sink.(Kafka)
	p.topicIDs = &audit.TopicIDs{Store: opt.Store, Kafka: p.kafka, Log: e.log}
	p.kafkaOnly = &audit.KafkaOnly{
		Store: opt.Store, Kafka: p.kafka, Translator: opt.Translator, ClockSkew: p.status.serverAhead, Log: e.log, InDatabase: opt.InDatabase, Timed: opt.Timed,
	}
	p.gaps = continuity.NewBook(continuity.BookOptions{Store: opt.Store, Describe: opt.Source.describeGap, IdleInterval: opt.Source.IdleInterval, Log: e.log, Now: e.now})
	p.verdicts = &verdicts{env: e, status: p.status, gaps: p.gaps}
	p.backfills = backfill.NewScheduler(backfill.SchedulerOptions{
		Source: opt.Backfill, Store: opt.Store, Gaps: p.gaps, Relay: scheduling{e}, Log: e.log, Now: e.now, LogRecovery: opt.LogRecovery,
	})

	p.checkpointer, p.confirmer = progress.New(progress.Options{
		Relay: described{p}, Store: opt.Store, Sink: p.sink, Kafka: p.kafka, Gaps: p.gaps,
		Instance: opt.Instance, Reserve: opt.Source.Reserve, Polls: opt.Source.Polls, ConfirmNothing: opt.ConfirmNothing,
		HasQuarantine: opt.Quarantine.Store != nil, OnOffsets: p.topicIDs.NoteProgress, OnRegained: e.restartSession, OnTakenOver: e.takenOver,
		Log: e.log, Now: e.now,
	})
	p.publication = &publication{
		env: e, status: p.status, gaps: p.gaps, backfills: p.backfills, confirmer: p.confirmer, checkpointer: p.checkpointer, tables: p.tables,
		mended: make(chan struct{}, 1), attached: attachedPartitions{due: make(chan struct{}, 1)},
	}
	p.monitor = opt.Source.NewMonitor(slot.Watcher{
		Broken: p.confirmer.PublicationBroken, Changed: p.publication.changed, Compared: p.publication.attached.compared, Shutdown: r.serverStopping,
	})
	p.publication.monitor = p.monitor
	p.backlog = &backlog{env: e, monitor: p.monitor, status: p.status, confirmer: p.confirmer}

	r.chores = newChores(p)
	r.nextTerm(nil)
	return r, nil
}
