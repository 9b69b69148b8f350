package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/continuity"
	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/sink"
)

const (
	// quarantineInterval is how often requests of operators are looked for while there
	// is something in quarantine.
	quarantineInterval = 500 * time.Millisecond
	// emptyInterval is how often an empty one is counted: only this instance can add to it.
	emptyInterval = 30 * time.Second
	// backInterval is how often it is looked whether an operator takes a discarded event back.
	backInterval = 2 * time.Second
	// forgetInterval is how often it is looked for events that were published long ago.
	forgetInterval = time.Hour
	// lookUpTime is how long a release waits for what Kafka says of a topic.
	lookUpTime = 5 * time.Second
	// releaseAtOnce is how many events are published before that is noted.
	releaseAtOnce = 2000
	// keysAtOnce is of how many keys. Each note takes some answers of PostgreSQL, and a partition
	// may leave as many keys behind as it has.
	keysAtOnce = 200
	// roundTime is how long keys are released before it is looked again what is due: what an operator asks
	// for does not wait for very many that are refused still.
	roundTime = 5 * time.Second
)

// releaser is what the releasing goroutine remembers from round to round.
type releaser struct {
	broken    bool      // the last release has failed
	forgotten time.Time // when old published events were last deleted
}

// releaseQuarantine lets the current term release what can be published again.
func (r *Relay) releaseQuarantine(delivery, intake context.Context) {
	tick := time.NewTicker(quarantineInterval)
	defer tick.Stop()
	var state releaser
	for {
		select {
		case <-intake.Done():
			return
		case <-tick.C:
		}
		if err := r.current().quarantine.releaseDue(delivery, intake, &state); err != nil {
			r.takenOver(&TakenOverError{err})
			return
		}
	}
}

// releaseDue is one round. Its only error is checkpoint.ErrTakenOver.
func (q *quarantine) releaseDue(delivery, intake context.Context, state *releaser) error {
	if q.wentBack {
		if q.confirmer.onProvenStream() { // else the session has ended for this, and what it sent is awaited
			q.restartSession(&continuity.StartOverError{WentBack: true, SlotKnown: true, Why: checkpoint.ErrWentBack.Error()})
		}
		return nil
	}
	if !q.on.Load() {
		return nil
	}
	// After a start, the relay publishes an event once more if it cannot tell whether Kafka has
	// it. That must come before newer events of its key.
	older, err := q.awaitsOlder(delivery)
	if err != nil {
		q.log.Warn("events stay in quarantine", zap.Error(err))
	}
	if older || !q.confirmer.onProvenStream() || !q.term.replayed.Load() && !q.stuck() {
		if err := q.look(delivery, false); err != nil { // what an operator discards makes room all the same
			q.log.Debug("quarantine not read", zap.Error(err))
		}
		return nil
	}
	due, err := q.due(delivery, state.broken)
	if err == nil && q.now().Sub(state.forgotten) > forgetInterval {
		state.forgotten = q.now()
		err = callStore(delivery, q.opt.Quarantine.Store.Forget)
	}
	if err != nil {
		q.log.Debug("quarantine not read", zap.Error(err))
		return nil
	}
	state.broken = false
	var until time.Time
	for _, groups := range batches(due) {
		switch {
		case groups[0].All:
		case until.IsZero():
			until = time.Now().Add(roundTime)
		case time.Now().After(until):
			continue
		}
		if err := q.releaseAll(delivery, intake, groups, until); err != nil && intake.Err() == nil {
			if errors.Is(err, checkpoint.ErrTakenOver) {
				return err
			}
			state.broken = true // the server may have done what it did not answer
			q.log.Warn("events stay in quarantine", zap.String("topic", groups[0].Topic), zap.Error(err))
		}
	}
	if len(due) > 0 {
		q.mu.Lock()
		q.nextRead, q.readAt = time.Time{}, time.Time{}
		q.mu.Unlock()
	}
	return nil
}

// stuck says that the stream waits for room in a full quarantine, and so does not get to where nothing comes
// again. What is in quarantine is older than where it waits, and makes room when it is released.
func (q *quarantine) stuck() bool {
	turns, blocked := q.term.pump.turns.Load(), q.term.pump.blocked.Load()
	is := q.full.Load() && blocked && turns == q.turns
	q.turns = turns
	return is
}

// due are the groups whose time has come, or that an operator wants released, and the topics
// that take something by now. broken says that a release was broken off.
func (q *quarantine) due(ctx context.Context, broken bool) (due []checkpoint.Group, err error) {
	if err := q.look(ctx, broken); err != nil {
		return nil, err
	}
	q.mu.Lock()
	empty, topics, partly := q.summary.Events+q.events == 0, q.summary.Topics, q.summary.Partly
	q.mu.Unlock()
	if now := q.now(); empty {
		if since := now.Sub(q.askedAt); since < backInterval || q.opt.Source.Polls && since < emptyInterval {
			return nil, nil
		}
		q.askedAt = now
	}
	q.partitionsBack(ctx, partly)
	q.relabelWaiting(ctx)
	if err := callStore(ctx, func(ctx context.Context) (err error) {
		due, err = q.opt.Quarantine.Store.Due(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	for _, topic := range q.watched(ctx, topics) {
		if !slices.ContainsFunc(due, func(g checkpoint.Group) bool { return g.All && g.Topic == topic }) && q.topics[topic].over(q.now()) && q.sink.TopicUsable(topic) {
			due = append(due, checkpoint.Group{Topic: topic, All: true})
		}
	}
	due = q.withLeftOut(due)
	// What waits for a topic is older than what is held behind one of its events.
	slices.SortStableFunc(due, func(a, b checkpoint.Group) int {
		switch {
		case a.All == b.All:
			return 0
		case a.All:
			return -1
		}
		return 1
	})
	return due, nil
}

// look reads the summary when it is time for that. It counts everything, so it is made
// seldom when that takes long.
func (q *quarantine) look(ctx context.Context, broken bool) error {
	began := q.now()
	q.mu.Lock()
	empty := q.summary.Events+q.events == 0
	wanted := broken || began.Sub(q.readAt) >= emptyInterval || !empty && !began.Before(q.nextRead)
	q.mu.Unlock()
	if !wanted {
		return nil
	}
	behind, err := q.count(ctx)
	if err == nil && (broken || behind > 0) {
		err = callStore(ctx, q.opt.Quarantine.Store.Orphans)
		q.mu.Lock()
		q.nextRead = q.now().Add(readAgainIn(q.now().Sub(began)))
		q.mu.Unlock()
	}
	return err
}

func readAgainIn(took time.Duration) time.Duration { return max(quarantineInterval, 20*took) }

// count reads the summary, and changes nothing in the quarantine. It gives how many events are held behind others.
func (q *quarantine) count(ctx context.Context) (behind int64, err error) {
	began := q.now()
	q.mu.Lock()
	kept, messages := q.events, q.unasked
	q.mu.Unlock()
	var summary *checkpoint.QuarantineSummary
	err = callStore(ctx, func(ctx context.Context) (err error) {
		summary, err = q.opt.Quarantine.Store.Quarantine(ctx)
		return err
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		q.readAt = time.Time{} // the next look tries again
		return 0, err
	}
	if n := rowsMissing(summary); n > rowsMissing(&q.summary) { // the store finds that out during a release, and tells no caller
		q.log.Warn("events in quarantine have lost their payloads", zap.Int64("events", n), zap.String("reason", checkpoint.RowMissing),
			zap.Error(checkpoint.ErrRowMissing), zap.String("hint", checkpoint.ErrRowMissing.Hint()))
	}
	q.summary, q.readAt = *summary, q.now()
	q.nextRead = q.readAt.Add(readAgainIn(q.readAt.Sub(began)))
	q.events -= kept
	q.bytes = 0
	q.unasked.events -= messages.events
	q.unasked.bytes -= messages.bytes
	return summary.Behind, nil
}

// rowsMissing counts the events that were kept by reference, and whose rows are gone.
func rowsMissing(s *checkpoint.QuarantineSummary) (events int64) {
	for _, r := range s.Reasons {
		if r.Reason == checkpoint.RowMissing {
			events += r.Events
		}
	}
	return events
}

// topicPause is how long a topic is left alone that has taken nothing once more, though the cluster
// has it.
type topicPause struct {
	backoff retry.Backoff
	until   time.Time
}

func (p *topicPause) over(now time.Time) bool { return p == nil || !now.Before(p.until) }

// tried notes whether a topic takes events.
func (q *quarantine) tried(topic string, takes bool) {
	if takes {
		delete(q.topics, topic)
		return
	}
	p := q.topics[topic]
	if p == nil {
		p = &topicPause{backoff: retry.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute}}
		q.topics[topic] = p
	}
	p.until = q.now().Add(p.backoff.Next())
}

// batches puts keys of one topic together that are released at once. Their order among each
// other does not matter.
func batches(due []checkpoint.Group) (lists [][]checkpoint.Group) {
	keys := make(map[string]int) // of a topic: the list that has room
	for _, g := range due {
		at, there := keys[g.Topic]
		if g.All || g.Topic == "" || !there || len(lists[at]) == keysAtOnce {
			if at = len(lists); !g.All {
				keys[g.Topic] = at
			}
			lists = append(lists, nil)
		}
		lists[at] = append(lists[at], g)
	}
	return lists
}

// releaseAll releases keys together. Those of which an event is refused once more wait again, and
// the others go on. Where something else is in the way, each key is released alone, so that
// the others do not wait for it. What is not tried until then stays due.
func (q *quarantine) releaseAll(delivery, intake context.Context, groups []checkpoint.Group, until time.Time) (err error) {
	for {
		q.refusedKeys = make(map[string]bool)
		over, err := q.release(delivery, intake, groups)
		if over || len(groups) == 1 || err != nil && ofPostgres(err) {
			return err
		}
		all := len(groups)
		groups = slices.DeleteFunc(groups, func(g checkpoint.Group) bool { return q.refusedKeys[nameOf(g.Topic, g.Key)] })
		if len(groups) == 0 || len(groups) == all {
			break
		}
	}
	for i := range groups {
		if intake.Err() != nil || i > 0 && time.Now().After(until) {
			break
		}
		_, failed := q.release(delivery, intake, groups[i:i+1])
		err = errors.Join(err, failed)
	}
	return err
}

// release publishes the events of some groups in their order, and lets the groups go on when
// there are none left. New ones go into quarantine meanwhile, and at the end, when there are
// few left, they wait in memory. It is over when no group has to wait any more.
func (q *quarantine) release(delivery, intake context.Context, groups []checkpoint.Group) (over bool, err error) {
	last, waiting := false, groups[:0:0]
	defer func() {
		for _, g := range waiting {
			q.sink.Hold(sink.Group(g)) // it did not come to its end
		}
	}()
	kept := func(groups []checkpoint.Group) bool {
		waits := func(g checkpoint.Group) bool { return !q.sink.Settled(sink.Group(g)) }
		for deadline := time.Now().Add(lookUpTime); slices.ContainsFunc(groups, waits); {
			if retry.Wait(intake, 5*time.Millisecond) != nil || time.Now().After(deadline) {
				return false
			}
		}
		return true
	}
	if !q.full.Load() { // else the release makes room for them
		kept(groups)
	}
	most := releaseAtOnce
	if groups[0].All {
		most = 1 // the first one shows whether the topic takes it
	}
	defer q.sink.Unreserve()
	for q.sink.Reserve(intake); intake.Err() == nil && !q.term.ended(); q.sink.Reserve(intake) {
		list, all, err := q.opt.Quarantine.Store.Release(delivery, groups, most)
		if errors.Is(err, checkpoint.ErrHeld) {
			return false, nil // it stays due
		}
		if err != nil {
			return false, err
		}
		if len(list) == 0 && last {
			held, err := q.heldKeys(delivery, groups)
			if err != nil {
				return false, err
			}
			waiting = nil
			q.free(groups, held)
			return true, nil
		}
		if all && !last {
			last, waiting = true, groups
			for _, g := range groups {
				last = q.sink.HoldBack(sink.Group(g)) && last
			}
		}
		if len(list) == 0 {
			if !kept(groups) {
				return true, nil // others have to make room for them first
			}
			continue
		}
		goesOn, err := q.publish(delivery, groups, list)
		if groups[0].All {
			q.tried(groups[0].Topic, goesOn)
		}
		if err != nil || !goesOn {
			return false, err
		}
		most = releaseAtOnce
	}
	return false, nil
}

// heldKeys are the keys that stay held when a topic goes on. The sink may not know of those of which an operator has
// replaced an event, or taken one back, while that waited for the topic.
func (q *quarantine) heldKeys(ctx context.Context, groups []checkpoint.Group) (held []sink.Group, err error) {
	if !groups[0].All {
		return nil, nil
	}
	keys, err := q.opt.Quarantine.Store.HeldKeys(ctx, groups[0].Topic)
	for _, g := range keys {
		held = append(held, sink.Group(g))
	}
	return held, err
}

// free lets groups go on of which nothing is in quarantine any more.
func (q *quarantine) free(groups []checkpoint.Group, held []sink.Group) {
	q.mu.Lock()
	for _, g := range groups {
		delete(q.leftOut, groupName(g))
	}
	q.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(groups), func(g checkpoint.Group) bool { return !q.sink.Free(sink.Group(g), held...) })
	if len(free) > 0 { // a key can be personal data
		q.log.Info("events flow again", zap.String("topic", free[0].Topic), zap.Int("keys", len(free)))
	}
}

// publish hands events to the sink and waits for what becomes of them. It is false when
// one of the groups has to wait again.
func (q *quarantine) publish(ctx context.Context, groups []checkpoint.Group, list []checkpoint.Quarantined) (goesOn bool, err error) {
	ids, records, rest, stays := make([]int64, 0, len(list)), make([]*sink.Record, 0, len(list)), []checkpoint.Quarantined(nil), error(nil)
	again, size := time.Duration(0), int64(0)
	for i := range list {
		if size > checkpoint.ReleaseBytes {
			rest = list[i:] // the store cannot tell how large the record of a row is
			break
		}
		r, needed, failed := q.made(ctx, &list[i])
		if failed != nil {
			stays = errors.Join(stays, failed)
			if list[i].Topic == "" {
				continue // nothing has to wait for it
			}
			if rest = list[i+1:]; len(groups) == 1 {
				again = -1
			}
			break
		}
		if needed && len(records) > 0 && r.Topic != records[0].Topic {
			rest = list[i:] // another configuration gives them another topic than before
			break
		}
		ids = append(ids, list[i].ID)
		if needed {
			r.Tag = sink.Tag{Ordinal: uint32(i)}
			records = append(records, r)
			if list[i].Row {
				size += r.Cost()
			}
		}
	}
	if len(rest) > 0 {
		if err := q.opt.Quarantine.Store.Unreleased(ctx, idsOf(rest), again); err != nil {
			return false, errors.Join(stays, err)
		}
	}
	if len(records) == 0 {
		if len(ids) > 0 {
			err = q.published(ctx, list, ids, "it makes no event")
		}
		return stays == nil, errors.Join(stays, err)
	}
	goesOn, err = q.send(ctx, groups, list, records, ids)
	return goesOn && stays == nil, errors.Join(stays, err)
}

// send publishes records of one topic, and notes that. Their ordinals are indexes of list.
func (q *quarantine) send(ctx context.Context, groups []checkpoint.Group, list []checkpoint.Quarantined, records []*sink.Record, ids []int64) (goesOn bool, err error) {
	for deadline := time.Now().Add(lookUpTime); !q.sink.KnowsTopic(records[0].Topic) && time.Now().Before(deadline); {
		q.sink.TopicUsable(records[0].Topic) // asks the cluster for the topic
		if err := retry.Wait(ctx, 10*time.Millisecond); err != nil {
			return false, err
		}
	}
	there, err := q.sink.Stored(ctx, records)
	if err != nil {
		return false, q.notReleased(ctx, groups, list, ids, err)
	}
	found, records := split(records, there)
	if len(records) == 0 {
		if err = q.published(ctx, list, ids, checkpoint.FoundInKafka); err == nil {
			q.sink.Resolved(found)
		}
		return true, err
	}
	if err := q.sink.Outlived(ctx, records); err != nil {
		return false, q.notReleased(ctx, groups, list, ids, err)
	}
	events := len(records)
	tx, ok := q.beginRelease(events)
	if !ok {
		return false, q.opt.Quarantine.Store.Unreleased(context.WithoutCancel(ctx), ids, 0)
	}
	over := true
	defer func() {
		if !over {
			return // the next instance finds out what is in Kafka
		}
		q.releaseTx.Store(0)
		q.sink.Released(!q.wentBack)
		if _, moved := q.tracker.Done(tx, events); moved {
			q.confirmer.confirm()
		}
		q.confirmer.signal()
	}()
	for _, r := range records {
		r.Tag.Tx = tx
	}
	for i := range list { // the sink copies the records, and then this copy can go
		list[i].Value, list[i].Headers = nil, nil
	}
	q.releaseBatch, q.refusedKeys = list, make(map[string]bool)
	q.releaseRefused.Store(false)
	q.releaseTopicHeld.Store(false)
	q.releaseLeft.Store(int64(len(records)))
	q.releaseTx.Store(tx)
	if err := q.sink.Release(records); err != nil {
		return false, q.notReleased(ctx, groups, list, ids, err)
	}
	select {
	case <-q.releaseSettled:
	case <-ctx.Done():
		over = false
		return false, context.Cause(ctx)
	}
	failpoint.Hit("relay.before-released")
	// Until this is noted, a successor has to find these events in Kafka.
	backoff := retry.Backoff{Max: 5 * time.Second}
	for {
		err := q.published(ctx, list, ids, "published")
		if err == nil {
			break
		}
		if errors.Is(err, checkpoint.ErrWentBack) {
			return false, err // the next session finds these events in Kafka
		}
		q.log.Warn("it cannot be noted what was published from quarantine", zap.Error(err))
		if retry.Wait(ctx, backoff.Next()) != nil {
			over = false
			return false, err
		}
	}
	q.sink.Resolved(found)
	q.noteFlowing(list)
	failpoint.Hit("relay.after-released")
	return !q.releaseRefused.Load() || groups[0].All && !q.releaseTopicHeld.Load(), nil
}

// published notes what has become of some events of a list. That makes room for others at once.
func (q *quarantine) published(ctx context.Context, list []checkpoint.Quarantined, ids []int64, because string) error {
	if err := q.opt.Quarantine.Store.Published(ctx, ids, because); err != nil {
		q.wentBack = q.wentBack || errors.Is(err, checkpoint.ErrWentBack)
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.events -= int64(len(ids))
	for i := range list {
		if len(ids) > 0 && ids[0] == list[i].ID {
			q.bytes -= int64(list[i].Bytes)
			ids = ids[1:]
		}
	}
	return nil
}

func idsOf(list []checkpoint.Quarantined) []int64 {
	ids := make([]int64, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	return ids
}

// made gives the record of an event. One that makes none, or must not go to its topic, stays with its
// new reason.
func (q *quarantine) made(ctx context.Context, was *checkpoint.Quarantined) (r *sink.Record, needed bool, err error) {
	if was.Reason == checkpoint.NewerInKafka { // another event of its key was due
		return nil, false, errors.Join(checkpoint.ErrNewerInKafka, q.opt.Quarantine.Store.Unreleased(ctx, []int64{was.ID}, -1))
	}
	r, needed = q.recordOf(was), true
	if was.LacksValue() {
		err = checkpoint.ErrRowMissing
	}
	if was.Row {
		if q.opt.Quarantine.Remake == nil {
			return nil, false, errors.New("this relay makes no records of rows in quarantine")
		}
		if tooLarge(was) && was.RetryAt.Year() <= 1 {
			return nil, false, errors.Join(errUnasked, q.opt.Quarantine.Store.Unreleased(ctx, []int64{was.ID}, -1))
		}
		if r, needed, err = q.opt.Quarantine.Remake(ctx, was); err == nil {
			r = late(r, was)
		}
	}
	if err == nil && needed {
		err = q.allowed(r.Topic)
	}
	if err == nil {
		return r, needed, nil
	}
	again := *was
	again.State, again.Reason, again.Detail, again.RetryAt = checkpoint.StateRefused, reasonOf(err), explained(err), time.Time{}
	return nil, false, errors.Join(err, q.opt.Quarantine.Store.Keep(ctx, []checkpoint.Quarantined{again}))
}

// acked takes the acks of what is being released. It is false for others.
func (q *quarantine) acked(a *sink.Ack) bool {
	if tx := q.releaseTx.Load(); tx == 0 || a.Tx != tx {
		return false
	}
	if !a.Quarantined && !a.AlreadyInKafka {
		q.status.published.Add(uint64(a.N))
	}
	if q.releaseLeft.Add(-int64(a.N)) == 0 {
		q.releaseSettled <- struct{}{}
	}
	return true
}

// beginRelease adds a transaction of our own after all others: nothing is forgotten, and
// no session ends in peace, before it is settled.
func (q *quarantine) beginRelease(events int) (tx uint32, ok bool) {
	q.confirmer.whileProven(func() {
		if q.ending.Load() || q.wentBack || q.term.ended() {
			return
		}
		tx, ok = q.tracker.Begin(0, q.now()), true
		for range events {
			q.tracker.Add(tx)
		}
		q.tracker.Seal(tx, 0)
	})
	return tx, ok
}

// endReleases lets no release begin any more. One that has begun is pending when this returns, so a drain waits for it. One that began
// after the drain would be cut off, and the stop would fail.
func (q *quarantine) endReleases() {
	q.ending.Store(true)
	q.confirmer.whileProven(func() {}) // waits for beginRelease
}

// late marks a record of a row whose event had been discarded.
func late(r *sink.Record, was *checkpoint.Quarantined) *sink.Record {
	for _, h := range was.Headers {
		if r != nil && h.Name == checkpoint.LateHeader {
			r.Headers = append(r.Headers, sink.Header(h))
		}
	}
	return r
}
