package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Stream is the part of slot.Stream that the relay uses.
type Stream interface {
	Receive() (slot.Message, error)
	Confirm(pglogrepl.LSN)
	Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time)
	History() slot.History
	Published() *slot.Published
	WALEnd() pglogrepl.LSN
	Close(context.Context) error
	Abort()
	Done() <-chan struct{} // closed when the connection is gone
}

// Monitor is the part of slot.Monitor that the relay uses.
type Monitor interface {
	Run(context.Context) error
	Latest() slot.Observation
	Expect(now *slot.Published, before *slot.Info)
	Outlast(slot.PublicationChange)
	LookBehind(context.Context, pglogrepl.LSN) error
	Root(ctx context.Context, oid uint32) (root slot.Table, published, ok bool, err error)
}

// Metrics receives counts as they happen; safe for concurrent use.
type Metrics interface {
	EventReceived(n int)
	EventIgnored(reason string, n int)
	EventsAcked(topic string, n int, latency time.Duration)
	TransactionEvents(n int)
	StreamConnect(result string)
	StreamDisconnect(reason string)
	DecodeError(reason string)
}

// Options of a Relay. SlotName, Open, NewSink, NewMonitor, Translator and Metrics
// are required.
type Options struct {
	SlotName string
	Instance string
	// Locate finds the server for the next session, before anything else is asked of
	// one. May be nil.
	Locate func(context.Context) error
	// CommitsElsewhere says whether events may be committed on a server that is not streamed
	// from. May be nil.
	CommitsElsewhere func() error
	// Follows is the timeline of a standby that is streamed from, if it has followed a new primary since the
	// stream began; else zero. May be nil.
	Follows func() int32
	// Cleanup says why published rows have not been deleted for long, or get no marks. May be nil.
	Cleanup func() error
	// Open starts a replication session where begin says. The publication must be as
	// expected, if that is not nil.
	Open func(ctx context.Context, begin slot.Begin, expected *slot.Published) (Stream, error)
	// Initial gives, before the first session, the rows that are to be published
	// before the stream; nil when there are none. May be nil itself.
	Initial func(context.Context) (Initial, error)
	// Quarantine takes events that would hold everything after them.
	Quarantine QuarantineOptions
	// InitialOnly ends the relay when those rows are delivered.
	InitialOnly bool
	// Refill gives the rows that were written by the transaction of that id and by later
	// ones, to fill a gap; by all when it is empty. Nil: gaps cannot be filled.
	Refill func(ctx context.Context, since string) (Missing, error)
	// Messages says that events are logical messages, so that no table has them.
	Messages bool
	// GrowingColumn names the column of a table that numbers its rows, in the order of their inserts;
	// empty: there is none. May be nil.
	GrowingColumn func(ctx context.Context, table string) (string, error)
	// CountMissing says how many events Kafka lacks that were committed before now, and written by the transaction of the
	// id before or by a later one; empty: since about that time. It waits until everything is confirmed that is committed
	// now, and gives ErrNotConfirmed where that takes long. May be nil.
	CountMissing func(ctx context.Context, since time.Time, before string) (missing int64, err error)
	// KeepRows keeps every cleanup from deleting rows until release is called. May be nil.
	KeepRows func(context.Context) (release func(), err error)
	// InDatabase says which events the database has; certain is false where that cannot be told
	// of the others, because the outbox tables may not be read. May be nil.
	InDatabase func(context.Context, []sink.Unmatched) (there []bool, certain bool, err error)
	// Timed says that no record's time is before its commit.
	Timed bool
	// TablesSmall says that the tables can be read, and quickly. Then the relay fills gaps without
	// an operator. May be nil.
	TablesSmall func(context.Context) (bool, error)
	// AwaitOlder waits until all transactions have ended that are older than xid, for that time at most, and
	// gives ErrOlder with xid if they have not. Empty: those that are open now. May be nil.
	AwaitOlder func(ctx context.Context, xid string, wait time.Duration) (string, error)
	// NewSink makes the sink, which reports settled records to acked.
	NewSink func(acked func([]sink.Ack)) (sink.Sink, error)
	// NewMonitor makes the monitor, which tells what happens to the publication and
	// to the server.
	NewMonitor func(Watcher) Monitor
	// Predecessor says where another tool, which kept no checkpoint of ours, may
	// have left events that come again; nil: nowhere. It is looked at after
	// Initial. May be nil itself.
	Predecessor func() *sink.Since
	// Narrow leaves topics out in which no event can be that comes again. It is asked before Predecessor's topics are
	// looked at, while the relay has the slot. May be nil.
	Narrow func(context.Context, *sink.Since) *sink.Since
	// Topics are those in which events may be, where nothing tells which were written. May be nil.
	Topics func(name string) bool
	// CopyDetector finds relays of copies of the database. May be nil.
	CopyDetector CopyDetector
	// Store keeps the checkpoint; nil is a relay without one.
	Store Store
	// Reserve is how far the source may be confirmed beyond the checkpoint: after a crash the relay
	// cannot tell whether it did that, or an operator. Default 2 MB.
	Reserve pglogrepl.LSN
	// Polls says that the source is a query, and no slot. Then only an operator fills gaps, and walpost's tables are read
	// twice a minute while nothing is open in them: a relay with nothing to do is to ask the server for little.
	Polls bool
	// Marks are those of the rows, where they have any.
	Marks checkpoint.Marks
	// Heartbeat makes a record now and then; nil: none.
	Heartbeat *Heartbeat
	// Translator makes the records.
	Translator route.Translator
	Metrics    Metrics
	// ConfirmNothing leaves the slot where it is, for looking without taking.
	ConfirmNothing bool
	// DrainTimeout bounds a soft stop. Default 20 s.
	DrainTimeout time.Duration
	Log          *zap.Logger
	Now          func() time.Time // default time.Now
}

// Watcher is what the monitor calls.
type Watcher struct {
	Broken   func(error)                  // the publication does not publish the tables any more
	Changed  func(slot.PublicationChange) // the publication publishes the tables, and may not have done so for a while
	Shutdown func()                       // the server is about to stop
}

// Heartbeat is a record that says that the relay is there. It stands for no
// change, and nothing waits for its delivery. It is sent with the next message
// of the server after it is due, which asks for one every few seconds.
type Heartbeat struct {
	Every time.Duration
	// Record makes it; false: there is none. Nil: only something else is done as often.
	Record func(now time.Time, rec *sink.Record) (bool, error)
}

// Relay is one slot's relay. Create it with New, then call Run once. It opens the sessions, and
// has the parts that do the work. No part knows the Relay: assemble gives each one what it uses.
type Relay struct {
	*env
	sink        sink.Sink
	monitor     Monitor
	tracker     *checkpoint.Tracker
	status      *status
	backlog     *backlog
	confirmer   *confirmer
	publication *publication
	gaps        *gaps
	refills     *refills
	copies      *copyCheck
	quarantine  *quarantine
	recovery    *recovery
	pump        *pump
	pulse       pulse

	stopping      chan struct{} // a token when the server is shutting down
	maybeAdvanced chan struct{} // a token when there is something to compare, see advanced

	// Only the goroutine of Run uses the rest.
	gapEnd pglogrepl.LSN // where the slot was when a gap that had no end was to be filled; the checkpoint is older
	// refilledTo is the position up to which this process has proven that Kafka has all rows.
	refilledTo   pglogrepl.LSN
	skipTo       pglogrepl.LSN // where the next session begins, in a gap or at its end; zero: see decideStart
	streamed     bool          // the last session came to stream
	initialFound bool          // rows that come before the stream were found
	initialDone  bool          // rows that come before the stream are delivered
	// goesOn says that the slot was not what failed before a refill. The next session begins where the last
	// one was, and not at the slot's position, which is older. Of what is between the two, a compacted topic
	// may have let go, and it would come again after newer events of its keys, which only the table has.
	goesOn bool
}

// errStopped is the cause of an ordinary end.
var errStopped = errors.New("relay stopped")

// errStreamLost ends a pump that waits for something else than the stream.
var errStreamLost = fmt.Errorf("the connection to PostgreSQL broke: %w", net.ErrClosed)

// ErrDrainIncomplete says that a stop left events undelivered. Nothing is lost:
// they are published at the next start.
var ErrDrainIncomplete = errors.New("stopped before everything was delivered")

// New makes a relay; it connects to nothing yet.
func New(opt Options) (*Relay, error) {
	if opt.DrainTimeout <= 0 {
		opt.DrainTimeout = 20 * time.Second
	}
	if opt.Reserve == 0 {
		opt.Reserve = reserve
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	return assemble(&env{opt: opt, log: opt.Log, now: opt.Now})
}

// Run relays until intake ends, then drains; hard ends it at once. It returns nil when everything
// is delivered and confirmed. ErrDrainIncomplete says that the next start publishes the rest. Any other
// error is something that retrying does not mend.
func (r *Relay) Run(intake, hard context.Context) error {
	delivery, stop := context.WithCancelCause(hard)
	defer stop(errStopped)
	intake, stopIntake := context.WithCancelCause(intake)
	defer stopIntake(errStopped)

	// Without delivery there is nothing to take in.
	defer context.AfterFunc(delivery, func() { stopIntake(context.Cause(delivery)) })()
	var group errgroup.Group
	group.Go(func() error {
		err := r.sink.Run(delivery)
		if err != nil {
			err = fmt.Errorf("sink: %w", err)
		}
		stop(err)
		return err
	})
	group.Go(func() error {
		if err := r.monitor.Run(delivery); delivery.Err() == nil {
			return err
		}
		return nil
	})
	group.Go(func() error {
		err := r.recovery.run(delivery)
		if err != nil {
			stop(err)
		}
		return err
	})
	group.Go(func() error { r.quarantine.run(delivery, intake); return nil })
	group.Go(func() error { r.recovery.compareKafka(intake); return nil })
	group.Go(func() error { r.checkAdvancedSlots(intake); return nil })
	err := r.sessions(intake, delivery)
	stop(errStopped)
	if r.opt.Store != nil {
		closing, cancel := context.WithTimeout(context.WithoutCancel(hard), time.Second)
		defer cancel()
		defer r.opt.Store.Close(closing)
	}
	if groupErr := group.Wait(); groupErr != nil && !errors.Is(groupErr, context.Canceled) {
		err = groupErr
	}
	if cause := context.Cause(delivery); IsFenced(cause) {
		err = cause // whatever the others say of their ends
	}
	r.recovery.leaveGaps(context.WithoutCancel(hard))
	r.status.set(r.now(), Stopped, "", nil)
	_, confirmed := r.confirmer.current()
	fields := []zap.Field{zap.Uint64("published", r.status.published.Load())}
	if confirmed > 0 { // otherwise this run knows of none, and the one before it told
		fields = append(fields, zap.Stringer("confirmed_lsn", confirmed))
	}
	r.log.Info("relay ended", fields...)
	if !IsFenced(err) { // else another relay has them
		r.quarantine.tellLeft()
	}
	return err
}

// sessions opens one replication session after another until intake ends or an
// error says that this cannot go on.
func (r *Relay) sessions(intake, delivery context.Context) error {
	passing := retry.Backoff{Min: 200 * time.Millisecond, Max: 30 * time.Second}
	permanent := retry.Backoff{Min: 5 * time.Second, Max: 60 * time.Second}
	costly := retry.Backoff{Min: 10 * time.Minute, Max: time.Hour}
	inVain := false // the last session ended for a gap, and nothing was due
	defer r.copies.leave()
	for intake.Err() == nil {
		mark, began := r.tracker.Mark(), r.now()
		err := r.session(intake, delivery)
		r.copies.sessionEnded(err)
		if r.opt.Messages {
			err = slot.WithoutTable(err)
		}
		if r.tracker.Mark() > mark || r.now().Sub(began) > time.Minute {
			// Only a session that got somewhere: one that fails at its first message
			// would be repeated without end.
			passing.Reset()
			permanent.Reset()
		}
		if err == nil && r.initialDone && r.opt.InitialOnly {
			return nil
		}
		if intake.Err() != nil || delivery.Err() != nil {
			if NeedsDecision(err) || IsFenced(err) || errors.Is(err, ErrDrainIncomplete) {
				return err
			}
			return r.undelivered() // else a stream that ends with us is nothing to complain of
		}
		if errors.Is(err, errRefill) {
			r.refills.request(intake)
			r.gaps.refresh()
			if err := r.gaps.update(intake); err != nil {
				r.log.Warn("gaps not read", zap.Error(err))
				if r.pause(intake, passing.Next()) != nil {
					break
				}
				continue
			}
			again := inVain
			if inVain = len(r.refills.dueGaps()) == 0; inVain && again {
				wait := passing.Next()
				r.log.Warn("no replication stream", zap.String("reason", "gap"), zap.Error(err), zap.String("hint", `"walpost status" shows the gap`), zap.Duration("retry_in", wait))
				if r.pause(intake, wait) != nil {
					break
				}
			}
			continue
		}
		inVain = false
		if errors.Is(err, errPassed) {
			continue
		}
		if errors.Is(err, errAnotherKafka) || errors.Is(err, errRegained) {
			r.recovery.noteKafkaMoved(nil, r.sink.Status().Cluster, r.tracker.Mark()) // shown while the rest is delivered
			if settled := r.awaitAllSettled(intake, delivery); settled != nil {
				return settled
			}
			r.resetPositions()
			if errors.Is(err, errRegained) {
				r.recovery.noteWritten()
			}
			continue
		}
		if isStartOver(err) {
			if settled := r.awaitAllSettled(intake, delivery); settled != nil {
				return settled
			}
			r.forgetPositions(err)
			continue
		}
		if broken := r.confirmer.publicationError(); broken != nil {
			r.publication.noteUnpublished(intake, err) // the session may have found another table than the monitor did
			err = broken                               // the stream was closed for this
			r.publication.noteUnpublished(intake, err)
		} else if r.publication.current() == nil {
			r.publication.noteUnpublished(intake, err)
		}
		r.skipTo = r.skipTarget(intake, err)
		if r.skipTo > r.tracker.Mark() {
			r.refills.took(r.skipTo) // the stream never brings what is before it
			r.status.set(r.now(), Holding, "publication", err)
			if r.pause(intake, passing.Next()) != nil {
				break
			}
			continue
		}
		kind := classify(err)
		if r.publication.current() == nil && !r.initialFound && kind.setup && !r.recovery.hasPublished {
			return err // nothing was ever published: the set-up is at fault
		}
		waiting := r.status.is(WaitingForSlot, kind.reason)
		r.status.set(r.now(), kind.state, kind.reason, err)
		r.status.ended(r.streamed, failure{r.tracker.Mark(), kind.reason, err})
		var wait time.Duration
		switch kind.action {
		case giveUp:
			r.recovery.noteSlotLost(intake, err)
			return err
		case yield:
			return err
		case waitForSlot:
			r.recovery.otherHeldSlot = true
			switch {
			case waiting:
			case kind.reason == onlyPrinted, kind.reason == anotherProgram:
				r.log.Error("waiting for the slot", zap.Error(err), zap.String("hint", hint(err)))
			default:
				r.log.Info("waiting for the slot", zap.Error(err))
			}
			wait = time.Second
		case hold, holdLong:
			if wait = permanent.Next(); kind.action == holdLong {
				wait = costly.Next()
			} else if kind.setup && !r.streamed {
				wait = min(wait, 10*time.Second) // such a try costs little, and no monitor sees the repair before the first stream
			}
			r.log.Error("holding", zap.String("reason", kind.reason), zap.Error(err), zap.String("hint", hint(err)), zap.Duration("retry_in", wait))
		default:
			if wait = passing.Next(); !r.copies.elsewhereSince.IsZero() || errors.Is(err, pg.ErrStandby) || pg.IsLocked(err) || errors.Is(err, ErrMisnamed) {
				wait = min(wait, 3*time.Second) // after a failover, a lock or an operator's repair, all events wait for this
			}
			r.log.Warn("no replication stream", zap.String("reason", kind.reason), zap.Error(err), zap.String("hint", hint(err)), zap.Duration("retry_in", wait))
		}
		if r.pause(intake, wait) != nil {
			break
		}
	}
	return r.undelivered()
}

// undelivered is ErrDrainIncomplete if anything is in flight or was delivered in
// part. The pump must have ended.
func (r *Relay) undelivered() error {
	_, events, _ := r.tracker.Pending()
	if events > 0 || r.pump.partial() {
		return fmt.Errorf("%w: %d events are pending; they are published at the next start", ErrDrainIncomplete, events)
	}
	return nil
}

// session runs one replication session until it fails or intake ends; then it
// drains. It returns nil only after a clean drain, or when only older rows were to be published.
func (r *Relay) session(intake, delivery context.Context) error {
	r.streamed = false
	r.recovery.follow()
	if r.opt.Locate != nil {
		if err := r.opt.Locate(intake); err != nil {
			return err
		}
	}
	if err := r.confirmer.publicationError(); err != nil {
		return err
	}
	if over, err := r.initial(intake, delivery); over || err != nil {
		return err
	}
	if err := r.refill(intake, delivery); err != nil {
		return err
	}
	if r.gaps.unwritten() && !r.recovery.disabled() {
		// Then this session begins with what is missing, and not with what came after it.
		if err := r.gaps.update(intake); err != nil {
			r.log.Warn("gaps not written", zap.Error(err))
		}
	}
	loading := r.recovery.loading(intake)
	defer loading.end()
	if err := failpoint.Fail("relay.before-open"); err != nil {
		return err
	}
	begin := &resume{relay: r, loading: loading}
	stream, err := r.opt.Open(intake, begin, r.publication.current())
	if err != nil {
		r.opt.Metrics.StreamConnect("error")
		return err
	}
	left, err := loading.checkpoint()
	if err == nil {
		err = r.recovery.unchanged(intake, left, begin.answer.gap)
	}
	if err != nil {
		stream.Abort()
		return err
	}
	r.opt.Metrics.StreamConnect("ok")
	if left != nil && len(left.Gaps) > 0 { // known before anything says that all is well
		r.gaps.slotBegan(stream.History().LSN)
		if err := r.gaps.update(intake); err != nil {
			r.log.Warn("gaps not read", zap.Error(err))
		}
	}
	r.beginSession(stream, begin)
	r.streamed = true
	defer r.status.disconnected()
	defer r.gaps.slotBegan(0) // the next slot may be another one
	defer r.confirmer.detach()
	// When the relay is to stop, the loop below ends the session in good order.
	if (left == nil || !replaced(left.Tables, stream.Published())) && errors.Is(r.refills.prepare(intake), errRefill) {
		stream.Abort()
		return errRefill
	}
	if err := failpoint.Fail("relay.after-open"); err != nil {
		stream.Abort()
		return err
	}
	r.log.Info("streaming", zap.String("slot", r.opt.SlotName), zap.Stringer("lsn", stream.History().LSN),
		zap.String("system_id", stream.History().SystemID), zap.Int32("timeline", stream.History().Timeline))

	pumping, stopPump := context.WithCancelCause(delivery)
	defer stopPump(errStopped)
	ended := make(chan error, 1)
	go func() { ended <- r.pump.run(intake, pumping, stream, left) }()
	lost := stream.Done()
	var stuck <-chan time.Time
	for {
		select {
		case <-lost:
			// A pump that is blocked would not notice until it has room again, and
			// the next session, which has to find out why, would have to wait.
			stopPump(errStreamLost)
			lost = nil
		case err := <-ended:
			stream.Abort()
			reason := classify(err).reason
			if delivery.Err() != nil && !IsFenced(err) {
				reason = "stopped" // by us; the error is no fault of either server
			}
			r.opt.Metrics.StreamDisconnect(reason)
			return err
		case why := <-r.recovery.restart:
			stream.Abort()
			stopPump(why)
			<-ended
			return why
		case <-r.stopping:
			// A pump that is blocked reads nothing, so the server could not send
			// what it must before it may stop, or end the stream. But one that waits for a
			// moment has no part in what ended our other connection.
			if r.pump.blocked.Load() {
				stuck = time.After(time.Second)
			}
		case <-stuck:
			if stuck = nil; r.pump.blocked.Load() {
				r.log.Info("the server is stopping or ends the stream, closing it")
				stream.Abort()
			}
		case <-intake.Done():
			r.status.set(r.now(), Draining, "", nil)
			complete := r.drain(delivery, stream)
			if complete {
				failpoint.Hit("relay.drained")
				closing, cancel := context.WithTimeout(context.WithoutCancel(intake), 2*time.Second)
				if err := r.recovery.finish(closing, stream); err != nil {
					r.log.Warn("checkpoint not written", zap.Error(err))
				}
				failpoint.Hit("relay.before-close")
				if err := closeStream(closing, stream, ended); err != nil {
					r.log.Warn("replication stream not closed in good order", zap.Error(err))
				}
				cancel()
			}
			stopPump(errStopped) // it may wait for room in the sink for ever
			stream.Abort()
			<-ended
			if err := r.undelivered(); err != nil || complete {
				return err
			}
			return fmt.Errorf("%w: the last position could not be confirmed", ErrDrainIncomplete)
		}
	}
}

// closeStream ends the stream in good order. Close waits for an answer of the server, which the pump
// reads. The pump can end at any moment, as when another relay takes over. Then this function reads
// in its place. The pump's result stays in pumpEnded.
func closeStream(ctx context.Context, stream Stream, pumpEnded chan error) error {
	if len(pumpEnded) > 0 {
		return nil // the stream may be broken, or another relay's
	}
	closed := make(chan error, 1)
	go func() { closed <- stream.Close(ctx) }()
	select {
	case err := <-closed:
		return err
	case result := <-pumpEnded:
		pumpEnded <- result
	}
	for {
		if _, err := stream.Receive(); err != nil {
			return <-closed
		}
	}
}

func (r *Relay) beginSession(stream Stream, session *resume) {
	h, answer := stream.History(), session.answer
	r.goesOn = false
	if r.publication.current() == nil {
		r.publication.expect(stream.Published(), session)
	}
	limit := h.LSN
	if answer.proof && r.pump.newest.end > 0 {
		limit = r.pump.newest.end
	}
	r.tracker.Rewind(limit)
	r.pump.reconnected(h, stream.Published(), answer.proof)
	if !answer.proof {
		r.tracker.Idle(h.LSN)
	}
	r.gaps.slotBegan(h.LSN)
	r.publication.beganBehind(h.LSN)
	r.recovery.reconnected(h, answer.gap)
	compares := r.beganAdvanced(session, h.LSN)
	r.confirmer.attach(stream, session)
	r.status.connected(r.now(), h)
	r.status.began(r.now(), session.stored)
	if compares { // the status says by now that we have the slot
		select {
		case r.maybeAdvanced <- struct{}{}:
		default:
		}
	}
	select {
	case <-r.stopping: // it was said of the server as it was before
	default:
	}
	r.confirmer.confirm()
	if r.confirmer.publicationError() != nil {
		stream.Abort() // it was found broken before there was a stream to end
	}
}

// pause waits before the next session, or until the publication is mended.
func (r *Relay) pause(ctx context.Context, wait time.Duration) error {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-r.publication.mended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
