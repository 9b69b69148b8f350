package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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
	Hidden(context.Context) (bool, error)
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
	relay *Relay
	store Store // nil: there are no checkpoints
	sink  recoverer

	takeover chan error // another relay has taken over; has room for one
	restart  chan error // why the session has to end, so that another one begins

	saved        atomic.Uint64 // the position of the checkpoint, as this process has written it
	confirmLimit atomic.Uint64 // no position beyond it may be confirmed; or noLimit, or confirmNone
	gaps         gaps
	maintenance  maintenance

	// Only run uses these:
	deletions deletions
	numbers   map[string]string // by table, the column that numbers the rows

	recovered     atomic.Bool   // the sink knows what Kafka has: Recover was called
	otherHeldSlot bool          // another instance has had the slot since then
	replayEnd     pglogrepl.LSN // events below it may be in Kafka already
	replayOver    bool          // the stream has passed replayEnd

	wentBack bool       // the server lacks WAL that this process has read
	compare  comparison // of Kafka with a database that may lack events

	claimed           atomic.Bool // true once this process has claimed the checkpoint
	epoch             int64       // number of this process's claim of the checkpoint
	onlyClaim         atomic.Bool // no other instance has claimed it between the start of the session and our claim
	withoutCheckpoint atomic.Bool // the session has begun without the checkpoint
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

	writeLock     mutex                       // held while a checkpoint is written; guards the rest
	pendingClaim  func(context.Context) error // claims the checkpoint later, if the session began without; else nil
	mayWrite      bool                        // true once this process has claimed the checkpoint for this session
	advanced      advanced
	cluster       string // the id of the Kafka cluster
	otherHistory  bool   // the stored checkpoint is of another history, and is replaced
	unsaved       map[checkpoint.Partition]int64
	foreign       []checkpoint.Partition // the stored checkpoint has them, and need not
	otherTimeline bool                   // the server is on another timeline than the checkpoint says
	savedAt       time.Time              // when this process has written it
	oneMoreSave   bool                   // write once more when the mark has moved, so that the checkpoint covers the last events
	ending        bool                   // finish writes the last checkpoint, or has written it
	tables        []string
	publication   string // the saved one
	recent        recent
	producers     []checkpoint.Producer // producers that may have written after the offsets, as the sink says
}

// load reads the checkpoint before the first session. Without one, or without
// the tables for it, the relay starts from the slot alone.
func (r *recovery) load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	if r.otherHeldSlot && r.nothingInFlight() {
		// We are our predecessor's successor again. With events in flight this
		// would be too late: Kafka refuses them, and the relay ends.
		r.relay.resetPositions()
	}
	if r.store == nil {
		return nil, nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	c, err := r.store.Load(call)
	r.hasPublished = r.hasPublished || c != nil && c.LSN > 0
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, r.beginWithout(call, err)
	}
	if err != nil && r.recovered.Load() {
		// This process knows enough to go on.
		r.relay.log.Warn("checkpoint not read", zap.Error(err))
		return nil, nil
	}
	return c, err
}

// nothingInFlight asks the sink too: a heartbeat belongs to no transaction, so the
// tracker does not know of it. Between sessions nothing is added to either.
func (r *recovery) nothingInFlight() bool {
	_, pending, _ := r.relay.tracker.Pending()
	return pending == 0 && r.relay.sink.Status().InFlightRecords == 0
}

// beginWithout begins without the checkpoint. It refuses when events may wait in quarantine that this
// role may not read: later events of their aggregates would be published before them.
func (r *recovery) beginWithout(ctx context.Context, why error) error {
	if !r.recovered.Load() && r.relay.opt.Quarantine.Store != nil {
		hidden, err := r.store.Hidden(ctx)
		if err != nil {
			return err
		}
		if hidden {
			return &hiddenError{why}
		}
	}
	r.disable(why)
	return nil
}

// hiddenError says that events may be in quarantine that the relay cannot see.
type hiddenError struct{ error }

func (e *hiddenError) Error() string {
	return "events may wait in quarantine, and this role may not read it: " + e.error.Error()
}

func (e *hiddenError) Unwrap() error { return e.error }

func (r *recovery) disable(err error) {
	r.mu.Lock()
	first := r.off == ""
	r.off, r.offHint = err.Error(), pg.Hint(err, "")
	r.mu.Unlock()
	if first {
		r.relay.log.Warn("no checkpoint: what is in flight when this process is killed comes again, and a slot that was made anew or moved is not noticed", zap.Error(err),
			zap.String("hint", hint(err)))
	}
}

// regainInterval is how often the relay looks whether the checkpoint can be used again.
const regainInterval = 5 * time.Second

// errRegained ends a session that has begun without the checkpoint: the next one begins with it.
var errRegained = errors.New("the checkpoint can be used again")

// regain looks whether the checkpoint can be used again, for example after a missing grant (I10).
func (r *recovery) regain(ctx context.Context) error {
	now := r.relay.now()
	r.mu.Lock()
	due := r.off != "" && now.Sub(r.askedAt) >= regainInterval
	if due {
		r.askedAt = now
	}
	r.mu.Unlock()
	if !due || r.store == nil || r.sink == nil || r.mustRecover() || !r.relay.onProvenStream() {
		return nil
	}
	err := r.callStore(ctx, r.store.Usable)
	switch {
	case err == nil && r.withoutCheckpoint.Load():
		r.restartSession(errRegained)
	case err == nil:
		// The checkpoint that we have claimed is still ours. A gap is written first, as in write.
		r.gaps.refresh()
		if err = r.gaps.update(ctx, r.store, now); err == nil {
			mark := r.relay.tracker.Mark()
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
	now := r.relay.now()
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
		r.relay.log.Warn("going on without the checkpoint: what is in flight when this process is killed may come again, and PostgreSQL keeps the WAL until it is written",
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
		r.relay.log.Info("the checkpoint is written again")
	}
}

// claimLater claims the checkpoint for a session that began without.
func (r *recovery) claimLater(ctx context.Context) error {
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.pendingClaim == nil || !r.relay.onProvenStream() { // else it may be another relay's by now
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
	return r.store == nil || r.off != ""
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
		r.relay.log.Warn("checkpoint not written", zap.Error(err))
	}
}

// recoverAgain makes the next session look in Kafka for the events that were delivered, as if
// another relay had delivered them. Nothing may be in flight.
func (r *recovery) recoverAgain() {
	r.recovered.Store(false)
	r.replayOver = false
	r.relay.quarantine.resets.Add(1)
	r.relay.quarantine.on.Store(false) // it is read again then
	r.relay.quarantine.replayed.Store(false)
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
	if r.store == nil {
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
		r.relay.quarantine.replayed.Store(true)
		r.sink.ReplayOver(uint64(r.replayEnd))
		failpoint.Hit("relay.replay-over")
	}
}

// registerUntilReset is register for as long as this process goes on from what it knows now. Once another relay may
// have written, the ends of partitions are behind events that have to be found by the next relay.
func (r *recovery) registerUntilReset() func(context.Context, map[sink.Partition]int64) error {
	resets := r.relay.quarantine.resets.Load()
	return func(ctx context.Context, offsets map[sink.Partition]int64) error {
		if r.relay.quarantine.resets.Load() == resets {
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
	if r.relay.onProvenStream() {
		mark = r.relay.tracker.Mark()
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
		switch {
		case r.kafkaChanged():
			r.restartSession(errAnotherKafka)
		case r.sink != nil && r.recovered.Load():
			r.kafkaLost(ctx, r.relay.tracker.Mark())
		}
		err := r.claimLater(ctx)
		if err == nil {
			err = r.regain(ctx)
		}
		if err == nil {
			err = r.save(ctx)
		}
		if err != nil && ctx.Err() == nil && !r.goOnWithout(err) {
			r.relay.log.Warn("checkpoint not written", zap.Error(err))
		}
		if r.relay.hasPassed(0, r.relay.durable()) {
			r.restartSession(errPassed)
		}
		if r.store == nil || r.disabled() || r.relay.status.history().SystemID == "" {
			continue
		}
		r.noteInVain(ctx)
		r.maintenance.look(ctx, r.relay, r.store)
		r.deletions.look(ctx, r.relay, r.store)
		unwritten := r.gaps.unwritten()
		err = r.gaps.update(ctx, r.store, r.relay.now())
		switch {
		case err == nil || ctx.Err() != nil:
		case unwritten && errors.Is(err, checkpoint.ErrNoStore):
			r.disable(err) // the checkpoint stays before the gap, of which only this process knows
		case errors.Is(err, checkpoint.ErrNoStore):
			// Without events the relay writes nothing. So only this look tells it that its tables are gone.
			if err := r.callStore(ctx, r.store.Usable); errors.Is(err, checkpoint.ErrNoStore) {
				r.disable(err)
			}
		default:
			r.relay.log.Debug("gaps not read", zap.Error(err))
		}
		if unwritten && err == nil || r.relay.standbyRowUnknown() {
			if err := r.relay.noteStandbyRow(ctx); err != nil {
				r.relay.log.Debug("not known where the gap's row is", zap.Error(err))
			}
		}
		if unwritten {
			r.relay.confirm() // it waited for that
		}
		if r.gaps.refillable() && r.relay.requestAutoRefill(ctx) {
			r.gaps.refresh()
		}
		if len(r.relay.wantedGaps()) > 0 && r.relay.awaitOlder(ctx, 0) == nil {
			r.restartSession(errRefill)
		}
	}
}

// restartSession ends the session, so that another one begins.
func (r *recovery) restartSession(why error) {
	select {
	case r.restart <- why:
	default:
	}
}

// save writes a checkpoint, unless almost nothing has changed since the last one.
func (r *recovery) save(ctx context.Context) error {
	if r.sink == nil || r.disabled() || !r.relay.onProvenStream() || r.relay.publicationError() != nil {
		return nil
	}
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.pendingClaim != nil || r.ending {
		return nil // the sink keeps its progress until it can be written
	}
	if follows := r.relay.opt.Follows; follows != nil && r.relay.status.follow(follows()) {
		r.otherTimeline = true
	}
	mark := r.relay.tracker.Mark()
	grown := r.sink.Progress(uint64(mark))
	if !r.mayWrite || !r.changed(mark, grown) {
		return nil
	}
	err := r.writeLocked(ctx, mark, grown)
	if errors.Is(err, checkpoint.ErrNoStore) {
		r.disable(err)
		return nil
	}
	return err
}

// changed says whether the stored checkpoint lacks something that the next relay needs. The caller
// holds writeLock.
func (r *recovery) changed(mark pglogrepl.LSN, grown map[sink.Partition]int64) bool {
	saved := pglogrepl.LSN(r.saved.Load())
	return r.otherTimeline ||
		len(grown) > 0 || len(r.unsaved) > 0 ||
		mark >= saved+checkpointBytes ||
		r.oneMoreSave && mark > saved ||
		r.relay.now().Sub(r.savedAt) >= waitingInterval && r.relay.eventsWait() ||
		r.relay.hasPassed(saved, mark) ||
		!slices.Equal(r.tables, r.relay.pump.tables.entries()) ||
		r.publication != "" && r.publication != r.relay.publicationState()
}

// write saves offsets and whatever could not be saved before.
func (r *recovery) write(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	if err := r.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer r.writeLock.Unlock()
	if r.ending {
		return nil // mark may be older than that of the last checkpoint
	}
	return r.writeLocked(ctx, mark, offsets)
}

// writeLocked is write for a caller that holds writeLock.
func (r *recovery) writeLocked(ctx context.Context, mark pglogrepl.LSN, offsets map[sink.Partition]int64) error {
	// Read before the gaps are looked at: a change that is noted from here on is found again by the next relay.
	publication, publicationMark := r.relay.publicationState(), r.relay.publicationMark()
	if r.gaps.unwritten() {
		// The gap is written before the position moves. From the old position, the next relay
		// would find the gap again. From a newer one it would not.
		if err := r.gaps.update(ctx, r.store, r.relay.now()); err != nil {
			return fmt.Errorf("checkpoint: %w", err)
		}
	}
	if r.unsaved == nil {
		r.unsaved = map[checkpoint.Partition]int64{}
	}
	for p, offset := range offsets {
		if was, ok := r.unsaved[checkpoint.Partition(p)]; !ok || was < offset {
			r.unsaved[checkpoint.Partition(p)] = offset
		}
	}
	if !r.mayWrite {
		return errNotOurs
	}
	if err := r.keepAdvanced(ctx); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	for _, p := range r.sink.Foreign() {
		r.foreign = append(r.foreign, checkpoint.Partition(p))
	}
	r.foreign = slices.DeleteFunc(r.foreign, func(p checkpoint.Partition) bool {
		_, registered := r.unsaved[p] // since a write that failed
		return registered
	})
	h := r.relay.status.history()
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	saving := r.unsaved
	if mark == 0 && !r.otherHistory { // the rest is progress, and waits for its position
		saving = make(map[checkpoint.Partition]int64, len(offsets))
		for p, offset := range offsets {
			saving[checkpoint.Partition(p)] = offset
		}
	}
	progress, tables := len(saving) > 0, r.relay.pump.tables.entries()
	ahead := int64(r.relay.opt.Reserve)
	if r.ending {
		ahead = 0
	}
	err := r.store.Save(call, checkpoint.Checkpoint{
		SystemID: h.SystemID, Timeline: h.Timeline, LSN: mark, KafkaCluster: r.cluster, Offsets: maps.Clone(saving), Foreign: r.foreign,
		Producers: r.producers, Publication: publicationMark, Tables: tables, Ahead: &ahead, Unpublished: r.relay.unpublished(), Recent: r.recent.settled(mark, r.relay.opt.Translator.Tables()),
	}, r.otherHistory)
	if err != nil {
		err = fmt.Errorf("checkpoint: %w", err)
		if errors.Is(err, checkpoint.ErrGone) {
			r.restartSession(errRegained) // the next session claims the checkpoint; until then the relay goes on without it
			return fmt.Errorf("%w: %w", checkpoint.ErrNoStore, err)
		}
		if errors.Is(err, checkpoint.ErrTakenOver) {
			err = &TakenOverError{err}
			if !r.ending { // else that is in order: we have given the slot away
				r.takenOver(err)
			}
		}
		return err
	}
	r.noteWritten()
	maps.DeleteFunc(r.unsaved, func(p checkpoint.Partition, offset int64) bool {
		saved, ok := saving[p]
		return ok && saved == offset
	})
	r.otherHistory, r.foreign, r.tables, r.publication = false, nil, tables, publication
	r.otherTimeline, r.oneMoreSave, r.savedAt = false, progress, r.relay.now()
	if mark > 0 && !r.ending {
		r.saved.Store(uint64(mark))
		r.confirmLimit.Store(uint64(mark + r.relay.opt.Reserve))
		r.relay.confirm()
	}
	return nil
}

// limit is the newest position that may be confirmed. It is not far beyond the checkpoint.
// Otherwise the next relay could not tell whether we have confirmed the slot's position, or
// whether the slot was created again.
func (r *recovery) limit() pglogrepl.LSN {
	if r.gaps.unwritten() && !r.disabled() {
		return confirmNone // a gap is made durable before the slot passes it
	}
	if at := r.confirmLimit.Load(); at != noLimit && !r.disabled() {
		return pglogrepl.LSN(at)
	}
	return math.MaxUint64
}

// reconnected prepares for a new session. On another timeline, nothing is confirmed before
// the checkpoint has that timeline, for the same reason.
func (r *recovery) reconnected(h slot.History, gap *checkpoint.Gap) {
	if gap != nil {
		r.gaps.note(r.relay, *gap)
	}
	before := r.relay.status.history()
	if r.store == nil || r.sink == nil || before.SystemID == "" || before.Timeline == h.Timeline {
		return
	}
	r.relay.mu.Lock()
	r.relay.refillAskAt = time.Time{} // the new server may lack a refill that was requested of the old one
	r.relay.mu.Unlock()
	r.confirmLimit.Store(confirmNone)
	r.writeLock.Lock()
	r.otherTimeline = true
	r.writeLock.Unlock()
}
