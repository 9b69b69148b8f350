package relay

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Store is the part of checkpoint.Store that the relay uses.
type Store interface {
	Load(context.Context) (*checkpoint.Checkpoint, error)
	Claim(ctx context.Context, of checkpoint.Checkpoint, owner string) (*checkpoint.Checkpoint, error)
	Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error
	NoteGap(context.Context, checkpoint.Gap) error
	Gaps(context.Context) ([]checkpoint.Gap, error)
	Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error)
	Refilled(ctx context.Context, gaps []checkpoint.Gap, because string) error
	Refilling(ctx context.Context, rows int64) error
	RefillFailed(ctx context.Context, gaps []checkpoint.Gap, why string) error
	RequestAutoRefill(context.Context) error
	Unpublished(ctx context.Context, at pglogrepl.LSN) ([]checkpoint.Gap, error)
	LeftOut(ctx context.Context, xid, table uint32, columns int) (bool, error)
	Deleted(ctx context.Context, tables []uint32) (checkpoint.Deletions, error)
	KeepDeleted(context.Context, checkpoint.Deletions) error
	GonePartitions(ctx context.Context, tables []uint32) ([]checkpoint.GonePartition, error)
	OtherSlots(ctx context.Context, table string) ([]checkpoint.OtherSlot, error)
	Maintenance(context.Context) (*checkpoint.Maintenance, error)
	CompareTo(context.Context, pglogrepl.LSN) error
	NoteAdvanced(context.Context, *checkpoint.Gap) error
	Usable(context.Context) error
	Hidden(context.Context) (checkpoint.Hidden, error)
	WrittenUpTo(context.Context) (pglogrepl.LSN, error)
	StandbysNeed(context.Context) (pglogrepl.LSN, error)
	WaitedInVain(ctx context.Context, what []string) error
	NoteKafkaOnly(context.Context, []checkpoint.KafkaOnly) error
	KafkaOnly(context.Context) (checkpoint.KafkaOnlySummary, error)
	Close(context.Context)
}

// recoverer is a sink that can tell what a predecessor has delivered.
type recoverer interface {
	Recover(context.Context, sink.Recovery) error
	Progress(settled uint64) map[sink.Partition]int64
	Foreign() []sink.Partition
	ReplayOver(commit uint64)
	Unmatched(ctx context.Context, each func([]sink.Unmatched) error) (ready bool, err error)
	Compared()
	LookAtEnds(context.Context)
	FindLost(context.Context) bool
	Lost() map[sink.Partition]int64
	ClusterID(context.Context) (string, error)
	LookAhead(topics []string)
	OffsetsSince(context.Context, sink.Since) (map[sink.Partition]int64, error)
}

const (
	// checkpointInterval is how often the checkpoint is written while events flow.
	checkpointInterval = time.Second
	// checkpointBytes is how far the mark may move without an event before it is
	// written all the same. The checkpoint's own WAL must not make the next
	// checkpoint necessary.
	checkpointBytes = 1 << 20
	// reserve is the default of Options.Reserve.
	reserve = 2 * checkpointBytes
	// waitingInterval is how often it is written while events wait that Kafka does not take: it tells who
	// looks at the database how old they are.
	waitingInterval = time.Minute
	// checkpointTimeout bounds a call of the store.
	checkpointTimeout = 10 * time.Second
	// checkpointPatience is how long delivery waits for a checkpoint that cannot be written.
	checkpointPatience = 30 * time.Second
)

// Values of recovery.confirmLimit that are no positions.
const (
	noLimit     = 0
	confirmNone = 1 // below every position
)

// recovery keeps what the next relay needs, and uses what the last one left.
type recovery struct {
	*env
	turnLock mutex       // held during a turn
	finished atomic.Bool // see endTurns

	tracker        *checkpoint.Tracker
	monitor        Monitor
	status         *status
	backlog        *backlog
	confirmer      *confirmer
	publication    *publication
	gaps           *gaps
	refills        *refills
	copies         *copyCheck
	quarantine     *quarantine
	tables         *outboxes
	sinkStatus     func() sink.Status
	resetPositions func() // makes the next session begin as that of a new process

	sink recoverer

	takeover chan error // another relay has taken over; has room for one
	restart  chan error // why the session has to end, so that another one begins

	saved        atomic.Uint64 // the position of the checkpoint, as this process has written it
	confirmLimit atomic.Uint64 // no position beyond it may be confirmed; or noLimit, or confirmNone
	maintenance  maintenance
	topicIDs     topicIDs

	// Only run uses these:
	deletions deletions
	numbers   map[string]string // by table, the column that numbers the rows

	recovered     atomic.Bool   // the sink knows what Kafka has: Recover was called
	otherHeldSlot bool          // another instance has had the slot since then
	replayEnd     pglogrepl.LSN // events below it may be in Kafka already
	noting        atomic.Bool   // what the sink has lost is on its way to the gaps
	replayOver    bool          // the stream has passed replayEnd

	wentBack  bool       // the server lacks WAL that this process has read
	lostAside bool       // and entries of the quarantine
	compare   comparison // of Kafka with a database that may lack events

	claimed           atomic.Bool // true once this process has claimed the checkpoint
	epoch             int64       // number of this process's claim of the checkpoint
	onlyClaim         atomic.Bool // no other instance has claimed it between the start of the session and our claim
	withoutCheckpoint atomic.Bool // the session has begun without the checkpoint
	historyHidden     atomic.Bool // earlier relays have left a checkpoint, and this role may not read it
	hasPublished      bool        // a relay has published from this slot

	// lookFrom are offsets from which to look for published events. They are older than those of
	// the checkpoint.
	lookFrom map[checkpoint.Partition]int64
	// lookThrough are topics that are read from their beginning, because rows of any age are published.
	lookThrough *sink.Since
	// copied says that other producers may have put our events there, as when a topic was mirrored.
	copied bool
	// restored says that the checkpoint may not know of topics that were written since.
	restored bool
	// slotKnown says that the slot is the one of before all the same.
	slotKnown bool

	mu            sync.Mutex
	topics        map[string]bool // topics that this process has written, or found in a checkpoint
	off           string          // why no checkpoint is written; empty: it is
	offHint       string          // what makes the checkpoint usable again
	askedAt       time.Time       // when the relay last looked whether the checkpoint can be used again
	failingSince  time.Time       // since when the checkpoint cannot be written; zero: it can
	withoutReason string          // why delivery goes on without the checkpoint; empty: it does not
	inVain        []string        // what was waited for in vain, as the checkpoint has it

	writeLock        mutex                       // held while a checkpoint is written; guards the rest
	pendingClaim     func(context.Context) error // claims the checkpoint later, if the session began without; else nil
	mayWrite         bool                        // true once this process has claimed the checkpoint for this session
	advanced         advanced
	cluster          string // the id of the Kafka cluster
	otherHistory     bool   // the stored checkpoint is of another history, and is replaced
	unsaved          map[checkpoint.Partition]int64
	foreign          []checkpoint.Partition // the stored checkpoint has them, and need not
	otherTimeline    bool                   // the server is on another timeline than the checkpoint says
	savedAt          time.Time              // when this process has written it
	oneMoreSave      bool                   // write once more when the mark has moved, so that the checkpoint covers the last events
	ending           bool                   // finish writes the last checkpoint, or has written it
	savedTables      []string
	savedPublication string
	recent           recent
	producers        []checkpoint.Producer // producers that may have written after the offsets, as the sink says
}

// load reads the checkpoint before the first session. Without one, or without
// the tables for it, the relay starts from the slot alone.
func (r *recovery) load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	if r.otherHeldSlot && r.nothingInFlight() {
		// We are our predecessor's successor again. With events in flight this
		// would be too late: Kafka refuses them, and the relay ends.
		r.resetPositions()
	}
	if r.opt.Store == nil {
		return nil, nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	c, err := r.opt.Store.Load(call)
	r.hasPublished = r.hasPublished || c != nil && c.LSN > 0
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, r.beginWithout(call, nil, err)
	}
	if err != nil && r.recovered.Load() {
		// This process knows enough to go on.
		r.log.Warn("checkpoint not read", zap.Error(err))
		return nil, nil
	}
	return c, err
}

// nothingInFlight asks the sink too: a heartbeat belongs to no transaction, so the
// tracker does not know of it. Between sessions nothing is added to either.
func (r *recovery) nothingInFlight() bool {
	_, pending, _ := r.tracker.Pending()
	return pending == 0 && r.sinkStatus().InFlightRecords == 0
}

// beginWithout begins without the checkpoint. It refuses when events may wait in quarantine that this
// role may not read: later events of their aggregates would be published before them. read is what it could read of the
// checkpoint; nil: nothing.
func (r *recovery) beginWithout(ctx context.Context, read *checkpoint.Checkpoint, why error) error {
	if !r.recovered.Load() {
		hidden, err := r.opt.Store.Hidden(ctx)
		if err != nil {
			return err
		}
		if hidden.Quarantine && r.opt.Quarantine.Store != nil {
			return &hiddenError{why}
		}
		r.historyHidden.Store(hidden.History && read == nil && pg.SQLState(why) == pgerrcode.InsufficientPrivilege)
	}
	r.disable(why)
	return nil
}

// hiddenError says that events may be in quarantine that the relay cannot see.
type hiddenError struct{ error }

func (e *hiddenError) Error() string {
	return "events may wait in quarantine, and the relay cannot read it: " + e.error.Error()
}

func (e *hiddenError) Unwrap() error { return e.error }

// unread is the error of a relay that cannot tell whether the slot is that of its predecessors, and sees no gap; else nil (I9).
func (r *recovery) unread() error {
	if !r.historyHidden.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return &pg.Error{Text: checkpoint.UnreadText, HintText: r.offHint}
}

func (r *recovery) disable(err error) {
	r.mu.Lock()
	first := r.off == ""
	r.off, r.offHint = err.Error(), pg.Hint(err, "")
	r.mu.Unlock()
	if first {
		r.log.Warn("no checkpoint: what is in flight when this process is killed comes again, a slot that was made anew or moved is not noticed, and a restart forgets a gap", zap.Error(err),
			zap.String("hint", hint(err)))
	}
}

// regainInterval is how often the relay looks whether the checkpoint can be used again.
const regainInterval = 5 * time.Second

// errRegained ends a session that has begun without the checkpoint: the next one begins with it.
var errRegained = errors.New("the checkpoint can be used again")

// regain looks whether the checkpoint can be used again, for example after a missing grant (I10).
func (r *recovery) regain(ctx context.Context) error {
	now := r.now()
	r.mu.Lock()
	due := r.off != "" && now.Sub(r.askedAt) >= regainInterval
	if due {
		r.askedAt = now
	}
	r.mu.Unlock()
	if !due || r.opt.Store == nil || r.sink == nil || r.mustRecover() || !r.confirmer.onProvenStream() {
		return nil
	}
	err := r.callStore(ctx, r.opt.Store.Usable)
	switch {
	case err == nil && r.withoutCheckpoint.Load():
		r.restartSession(errRegained)
	case err == nil:
		// The checkpoint that we have claimed is still ours. A gap is written first, as in write.
		r.gaps.refresh()
		if err = r.gaps.update(ctx); err == nil {
			mark := r.tracker.Mark()
			err = r.write(ctx, mark, r.sink.Progress(uint64(mark)))
		}
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		r.disable(err) // the reason may be another one
		return nil
	}
	return err
}

var errNotOurs = errors.New("checkpoint: it is not ours yet")

// goOnWithout is called when the checkpoint cannot be written. It says whether delivery goes on
// all the same. The next write also writes what could not be written now (I10).
func (r *recovery) goOnWithout(err error) bool {
	if _, takenOver := errors.AsType[*TakenOverError](err); takenOver || errors.Is(err, context.Canceled) {
		return false
	}
	now := r.now()
	r.mu.Lock()
	if r.failingSince.IsZero() {
		r.failingSince = now
	}
	over := now.Sub(r.failingSince) >= checkpointPatience
	first := over && r.withoutReason == ""
	if over && !errors.Is(err, errNotOurs) { // errNotOurs has a reason that is known already
		r.withoutReason = err.Error()
	}
	r.mu.Unlock()
	if first {
		r.log.Warn("going on without the checkpoint: what is in flight when this process is killed may come again, and PostgreSQL keeps the WAL until it is written",
			zap.Error(err), zap.String("hint", notWritten))
	}
	return over
}

// notWritten is what to do about a checkpoint that cannot be written.
const notWritten = "end what keeps walpost from writing the tables walpost.checkpoint and walpost.checkpoint_offset, such as a lock or a full disk"

// noteWritten is called when the checkpoint was written.
func (r *recovery) noteWritten() {
	r.mu.Lock()
	before := r.withoutReason + r.off
	r.failingSince, r.withoutReason, r.off, r.offHint = time.Time{}, "", "", ""
	r.mu.Unlock()
	if before != "" {
		r.log.Info("the checkpoint is written again")
	}
}

// claimLater claims the checkpoint for a session that began without.
func (r *recovery) claimLater(ctx context.Context) error {
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.pendingClaim == nil || !r.confirmer.onProvenStream() { // else it may be another relay's by now
		return nil
	}
	if err := r.pendingClaim(ctx); err != nil {
		return err
	}
	r.pendingClaim, r.mayWrite = nil, true
	return nil
}

func (r *recovery) disabled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.opt.Store == nil || r.off != ""
}

// noteDelivered notes that everything below lsn was delivered, where a slot now begins. If
// the relay cannot write that, or is killed before, the next one begins with the same
// rows again. all says that none of these events can come again. Then the next relay
// does not look for them in Kafka.
func (r *recovery) noteDelivered(ctx context.Context, lsn pglogrepl.LSN, all bool) {
	if r.sink == nil || r.disabled() {
		return
	}
	var grown map[sink.Partition]int64
	if all {
		grown = r.sink.Progress(uint64(lsn) + 1)
	}
	if err := r.write(ctx, lsn, grown); err != nil && ctx.Err() == nil {
		r.log.Warn("checkpoint not written", zap.Error(err))
	}
}

// recoverAgain makes the next session look in Kafka for the events that were delivered, as if
// another relay had delivered them. Nothing may be in flight.
func (r *recovery) recoverAgain() {
	r.recovered.Store(false)
	r.replayOver = false
	r.quarantine.resets.Add(1)
	r.quarantine.on.Store(false) // it is read again then
	r.quarantine.replayed.Store(false)
	r.writeLock.Lock()
	r.mayWrite, r.pendingClaim = false, nil // until the checkpoint is ours again
	if !r.otherHistory {                    // else these are to take the place of the stored ones
		r.unsaved = nil // the next session may begin at an older position than they belong to
	}
	r.writeLock.Unlock()
}

func (r *recovery) forgetStored() {
	r.writeLock.Lock()
	r.otherHistory = true
	r.writeLock.Unlock()
}

// mustRecover says that the relay has to find out what Kafka has, before it reads the stream.
func (r *recovery) mustRecover() bool { return r.sink != nil && !r.recovered.Load() }

// whyOff says why no checkpoint is written; empty when it is.
func (r *recovery) whyOff() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.opt.Store == nil {
		return "not configured"
	}
	if r.off == "" && r.withoutReason != "" {
		return r.withoutReason + "; " + notWritten
	}
	if r.offHint != "" {
		return r.off + "; " + r.offHint
	}
	return r.off
}

// checkReplayOver tells the sink when the stream has passed all events that the last relay may
// have delivered.
func (r *recovery) checkReplayOver(lsn pglogrepl.LSN) {
	if !r.replayOver && r.recovered.Load() && lsn >= r.replayEnd {
		r.replayOver = true
		r.quarantine.replayedTo.Store(uint64(r.replayEnd))
		r.quarantine.replayed.Store(true)
		r.quarantine.lostReplaces, r.quarantine.fromTable = nil, nil // none of these events can come any more
		r.sink.ReplayOver(uint64(r.replayEnd))
		failpoint.Hit("relay.replay-over")
	}
}

// registerUntilReset is register for as long as this process goes on from what it knows now. Once another relay may
// have written, the ends of partitions are behind events that have to be found by the next relay.
func (r *recovery) registerUntilReset() func(context.Context, map[sink.Partition]int64) error {
	resets := r.quarantine.resets.Load()
	return func(ctx context.Context, offsets map[sink.Partition]int64) error {
		if r.quarantine.resets.Load() == resets {
			return r.register(ctx, offsets)
		}
		if r.goOnWithout(errNotOurs) {
			return nil // nothing is sent before the sink recovers, and then it registers them anew
		}
		return errNotOurs
	}
}

// register is called by the sink before it writes to partitions for the first
// time.
func (r *recovery) register(ctx context.Context, offsets map[sink.Partition]int64) error {
	for p := range offsets {
		r.noteTopic(p.Topic)
	}
	// Between two sessions it is not known whether the server still has the WAL that
	// our position belongs to. Then the mark is zero, and the stored one stays.
	var mark pglogrepl.LSN
	if r.confirmer.onProvenStream() {
		mark = r.tracker.Mark()
	}
	err := r.write(ctx, mark, offsets)
	if errors.Is(err, checkpoint.ErrNoStore) {
		r.disable(err) // the rights were taken away while we run
		return nil
	}
	if err != nil && r.goOnWithout(err) {
		return nil
	}
	return err
}

// registerProducers is called by the sink before it writes under a producer id or
// epoch for the first time, and when the older ones need not be known any more.
func (r *recovery) registerProducers(ctx context.Context, producers []sink.Producer) error {
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	r.producers = nil
	for _, p := range producers {
		r.producers = append(r.producers, checkpoint.Producer(p))
	}
	r.writeLock.Unlock()
	return r.register(ctx, nil)
}

// run writes checkpoints until ctx ends. Its error says that another relay has
// taken over.
func (r *recovery) run(ctx context.Context) error {
	tick := time.NewTicker(checkpointInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			select {
			case err := <-r.takeover: // while the relay came to its end
				return err
			default:
				return nil
			}
		case err := <-r.takeover:
			return err
		case <-tick.C:
		}
		r.turn(ctx)
	}
}

// turn is what run does each second, until the relay has written its last checkpoint.
func (r *recovery) turn(ctx context.Context) {
	r.turnLock.Lock()
	defer r.turnLock.Unlock()
	if r.finished.Load() {
		return
	}
	switch {
	case r.kafkaChanged():
		r.restartSession(errAnotherKafka)
	case r.sink != nil && r.recovered.Load():
		r.kafkaLost(ctx, r.tracker.Mark())
	}
	err := r.claimLater(ctx)
	if err == nil {
		err = r.regain(ctx)
	}
	if err == nil {
		err = r.save(ctx)
	}
	if err != nil && ctx.Err() == nil && !r.goOnWithout(err) {
		r.log.Warn("checkpoint not written", zap.Error(err))
	}
	if r.publication.hasPassed(0, r.durable()) {
		r.restartSession(errPassed)
	}
	if r.opt.Store == nil || r.disabled() || r.status.history().SystemID == "" {
		return
	}
	r.noteInVain(ctx)
	r.keepTopicIDs(ctx)
	r.watchTopicIDs(ctx)
	r.maintenance.look(ctx, r.env)
	r.countDeleted(ctx)
	unwritten := r.gaps.unwritten()
	err = r.gaps.update(ctx)
	switch {
	case err == nil || ctx.Err() != nil:
	case unwritten && errors.Is(err, checkpoint.ErrNoStore):
		r.disable(err) // the checkpoint stays before the gap, of which only this process knows
	case errors.Is(err, checkpoint.ErrNoStore):
		// Without events the relay writes nothing. So only this look tells it that its tables are gone.
		if err := r.callStore(ctx, r.opt.Store.Usable); errors.Is(err, checkpoint.ErrNoStore) {
			r.disable(err)
		}
	default:
		r.log.Debug("gaps not read", zap.Error(err))
	}
	if unwritten && err == nil || r.confirmer.standbyRowUnknown() {
		if err := r.confirmer.noteStandbyRow(ctx); err != nil {
			r.log.Debug("not known where the gap's row is", zap.Error(err))
		}
	}
	if unwritten {
		r.confirmer.confirm() // it waited for that
	}
	if r.gaps.refillable() && r.refills.request(ctx) {
		r.gaps.refresh()
	}
	if !r.refills.underWay.Load() && len(r.refills.wantedGaps()) > 0 && r.refills.awaitOlder(ctx, 0) == nil {
		r.restartSession(errRefill)
	}
}

// restartSession ends the session, so that another one begins.
func (r *recovery) restartSession(why error) {
	select {
	case r.restart <- why:
	default:
	}
}

// reconnected prepares for a new session. On another timeline, nothing is confirmed before
// the checkpoint has that timeline, for the same reason.
func (r *recovery) reconnected(h slot.History, gap *checkpoint.Gap) {
	if gap != nil {
		r.gaps.note(*gap)
		r.gaps.requestRefillAt(time.Time{}) // the last request was for other gaps
	}
	before := r.status.history()
	if r.opt.Store == nil || r.sink == nil || before.SystemID == "" || before.Timeline == h.Timeline {
		return
	}
	r.gaps.requestRefillAt(time.Time{}) // the new server may lack a refill that was requested of the old one
	r.confirmLimit.Store(confirmNone)
	r.writeLock.Lock()
	r.otherTimeline = true
	r.writeLock.Unlock()
}
