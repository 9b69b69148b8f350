package sink

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// session owns the producer id and epoch under which batches are written, and the transactional id that
// fences other relays. The sink's mutex guards its state, and its methods take that unless they say otherwise.
type session struct {
	mu          *sync.Mutex // the sink's
	coordinator coordinator
	contact     *contact
	log         *zap.Logger
	timing      *timing
	freezes     *freezes
	newBudget   func(time.Duration) *dedup.Budget // how long a fence may fail
	brokers     brokerMap                         // their senders wait for a producer
	refresh     chan struct{}                     // requests fresh metadata

	current   producer // for new batches; not known until the cluster has given one
	owned     producer // what the coordinator has for the transactional id; its epoch may be newer
	producers producers

	// Why the producer has to change.
	wanted        chan struct{} // see requestUpdate
	wantsEpoch    bool          // a lane waits for a higher epoch
	epochDisputed bool          // a partition has seen a newer epoch of this producer
	idForgotten   bool          // a partition says that the cluster does not know the producer id
	idTaken       bool          // another relay has the transactional id
	unanswered    bool          // a renewal got no response, so the coordinator may have the epoch after owned
	freezesAsked  int           // the number of freezes at the last update
	freezesProven int           // the same for the last update that gave a producer

	// The fence.
	transactionalID string        // empty while there is no fence
	fencing         chan struct{} // held while the transactional id is being taken
	fenceOff        string        // see Protection.Fence
	noCoordinator   bool          // see Protection.NoCoordinator
	recovery        *Recovery     // the latest
	withoutFence    *Recovery     // the latest, if regainFence should try to get its fence
}

// maintainSession gets the first producer id unless Recover does, serves requestUpdate, keeps the transactional
// id alive, and retries a missing fence.
func (k *Kafka) maintainSession(ctx context.Context) error {
	if !k.opt.AwaitRecovery {
		first, err := (&fence{session: &k.session}).take(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		k.session.use(first)
		k.log.Info("producer ready", zap.Int64("producer_id", first.id))
	}
	every, most := k.timing.renewFirst, k.timing.renewMost
	renew := time.NewTimer(retry.Jittered(every))
	defer renew.Stop()
	pause := k.timing.regainFirst
	regain := time.NewTimer(pause)
	defer regain.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-renew.C:
			var expired bool
			if expired, err = k.session.renew(ctx); expired {
				most = max(every/2, time.Second) // this cluster forgets sooner than others
			}
			every = min(2*every, most)
			renew.Reset(retry.Jittered(every))
		case <-regain.C:
			k.readACLs.reprobeDenied(ctx)
			var missing bool
			if missing, err = k.session.regainFence(ctx, k.topics); missing {
				pause = min(2*pause, k.timing.regainMost)
			} else {
				pause = k.timing.regainFirst
			}
			regain.Reset(pause)
		case <-k.session.wanted:
			err = k.session.update(ctx)
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// requestUpdate makes maintainSession call update.
func (s *session) requestUpdate() {
	signal(s.wanted)
}

// forged says why there is no fence once a partition refuses our producer, which no other relay has.
const forged = "another client has written to a topic with the relay's producer id; check who has WRITE on the topics"

// update gets what was requested: a higher epoch, another producer id, or a shorter list of producers.
func (s *session) update(ctx context.Context) error {
	asked := s.freezes.noteRunning()
	s.mu.Lock()
	bump, outdated := s.wantsEpoch, s.producers.outdated
	slept := asked != s.freezesAsked
	s.freezesAsked = asked
	own, writing, id := s.owned, s.current, s.transactionalID
	dispute, forgotten := bump && s.epochDisputed, s.idForgotten
	s.producers.outdated = false
	recovery, unanswered := s.recovery, s.unanswered
	s.mu.Unlock()
	if !bump {
		if outdated {
			return s.registerProducers(ctx)
		}
		return nil
	}
	if slept {
		s.coordinator.client.CloseIdle() // connections are of no use after a freeze
	}
	f := &fence{session: s, id: id, budget: s.newBudget(s.timing.protect.Total), unanswered: unanswered}
	var next producer
	var err error
	switch {
	case id != "" && dispute:
		if err = f.try(ctx, func(call context.Context) error { return s.coordinator.stillOurs(call, id, own) }); err != nil {
			if ctx.Err() == nil && !IsFenced(err) {
				err = &FencedError{id, err} // it may be true
			}
			return err
		}
		// No other relay has it. The cluster would give the same producer again for this id.
		f.off, f.id = forged, ""
		s.log.Error("cannot fence earlier relays: "+forged, zap.String("transactional_id", id), zap.Int64("producer_id", own.id))
		next, err = f.take(ctx)
	case id != "":
		// First whether the id is ours: see stillOurs.
		if err = f.try(ctx, func(call context.Context) error { return s.maybeOurs(call, id, own) }); err == nil {
			next, err = f.init(ctx, own)
		}
		if f.unanswered && IsFenced(err) && recovery != nil && recovery.stillClaimed(ctx) {
			// The cluster had raised the epoch for us, and its answer was lost. Then another broker became the coordinator:
			// that one knows the epoch, and not who asked for it.
			s.log.Info("reacquiring the transactional id", zap.String("transactional_id", id), zap.Error(err))
			next, err = f.take(ctx)
		}
		if IsFenced(err) && recovery != nil && s.coordinator.wentBack(ctx, id, own) && recovery.stillClaimed(ctx) {
			s.log.Warn("the transaction coordinator has lost its newest state, as after a disk rollback; reacquiring the transactional id", zap.String("transactional_id", id))
			// Partitions that have lost nothing refuse a lower epoch than they have seen.
			for next, err = f.take(ctx); err == nil && next.id == own.id && next.epoch <= own.epoch; {
				next, err = f.init(ctx, next)
			}
		}
		if f.giveUp(err) {
			next, err = f.take(ctx)
		}
	case writing.epoch == math.MaxInt16, forgotten:
		next, err = f.take(ctx)
	default:
		next = writing
		next.epoch++ // without a transactional id it is the producer's own affair
	}
	if err != nil {
		return err
	}
	if err = s.adopt(ctx, next); err == nil && f.id != id {
		s.mu.Lock()
		s.transactionalID, s.withoutFence, s.fenceOff, s.noCoordinator = "", s.recovery, f.off, f.inVain
		if dispute {
			s.withoutFence = nil // the next start tries it
		}
		s.mu.Unlock()
	}
	return err
}

// adopt stores a producer in the checkpoint, and only then lets lanes write with it.
func (s *session) adopt(ctx context.Context, next producer) error {
	s.mu.Lock()
	s.producers.own = append(s.producers.own, Producer{ID: next.id, Epoch: next.epoch})
	if n := len(s.producers.own); n > maxProducers {
		s.producers.own = slices.Delete(s.producers.own, 0, n-maxProducers)
	}
	s.mu.Unlock()
	if err := s.registerProducers(ctx); err != nil {
		return err
	}
	s.use(next)
	return nil
}

// use lets new batches be written with next.
func (s *session) use(next producer) {
	s.mu.Lock()
	s.current, s.owned, s.wantsEpoch, s.epochDisputed, s.idForgotten = next, next, false, false, false
	s.idTaken, s.unanswered, s.freezesProven = false, false, s.freezesAsked
	s.brokers.wakeSenders()
	s.mu.Unlock()
}

// renew keeps the cluster from forgetting the transactional id, which it does when
// nothing was asked in its name for some time (transactional.id.expiration.ms).
// Records do not count. Our successor would get another producer id then, which does
// not shut us out.
//
// Every call raises the epoch at the coordinator. Lanes go on with theirs, which is
// valid as long as the new one has not written. Nothing waits for the answer, and an
// error is no harm: the next call comes soon, and may repeat itself. It reports
// whether the id had expired all the same, or had no epoch left.
func (s *session) renew(ctx context.Context) (expired bool, err error) {
	select {
	case s.fencing <- struct{}{}:
	default:
		return false, nil // Recover takes the id, which outdates our epoch
	}
	letRecover := sync.OnceFunc(func() { <-s.fencing })
	defer letRecover()
	s.mu.Lock()
	own, id := s.owned, s.transactionalID
	s.mu.Unlock()
	if id == "" || !own.known {
		return false, nil
	}
	next, asked := own, false
	if err = s.maybeOurs(ctx, id, own); err == nil {
		next, err = s.coordinator.askProducer(ctx, id, own)
		asked = true
	}
	if err != nil {
		s.log.Debug("cannot renew the transactional id", zap.String("transactional_id", id), zap.Error(err))
	}
	s.mu.Lock()
	if s.owned != own {
		s.mu.Unlock()
		return false, nil // Recover took the id again meanwhile
	}
	if errors.Is(err, kafka.ProducerFenced) || errors.Is(err, kafka.InvalidProducerEpoch) {
		// Another relay has the id. What that means is seen when we write, or when we
		// take the id again; as long as we do neither, that one is not disturbed.
		s.owned.known, s.idTaken = false, true
	} else if asked {
		s.unanswered = err != nil
	}
	if err == nil {
		s.owned = next
	}
	s.mu.Unlock()
	if err != nil || next.id == own.id {
		return false, nil
	}
	// From now on a successor shuts out this one only.
	s.log.Info("Kafka assigned a new producer id", zap.String("transactional_id", id),
		zap.Int64("before", own.id), zap.Int64("producer_id", next.id))
	letRecover() // adopt may wait long for the checkpoint
	return true, s.adopt(ctx, next)
}

// maybeOurs is stillOurs before askProducer with the same pair. Where the answer to such
// a call was lost, the cluster holds the next epoch and refuses ours here. There it tells
// a repeat from another relay.
func (s *session) maybeOurs(ctx context.Context, id string, own producer) error {
	err := s.coordinator.stillOurs(ctx, id, own)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unanswered && (errors.Is(err, kafka.ProducerFenced) || errors.Is(err, kafka.InvalidProducerEpoch)) {
		return nil
	}
	return err
}

// regainFence tries to get the fence that Recover had to do without. Until it has it, lanes
// write under another producer id, which nothing here touches. It reports whether it is
// worth another try.
func (s *session) regainFence(ctx context.Context, topics topicMap) (again bool, err error) {
	select {
	case s.fencing <- struct{}{}:
		defer func() { <-s.fencing }()
	default:
		return true, nil // Recover is at it
	}
	s.mu.Lock()
	r := s.withoutFence
	busy := r != nil && topics.hasUnsettledBatchOfOther(s.current.id)
	s.mu.Unlock()
	if r == nil || busy {
		return busy, nil
	}
	if r.Holds != nil && !r.Holds() {
		return true, nil // the id may be another relay's by now
	}
	// This asks without changing anything: no transaction has such a producer.
	if err := s.coordinator.stillOurs(ctx, r.TransactionalID, producer{id: -1, epoch: -1}); err != nil {
		return true, nil
	}
	// An instance that was frozen learns here that it has a successor.
	if err := s.registerProducers(ctx); err != nil {
		return true, nil
	}
	f := &fence{session: s, id: r.TransactionalID, budget: s.newBudget(0).NextStep(true)}
	next, err := f.take(ctx)
	s.mu.Lock()
	s.contact.sessionHold = nil // delivery does not wait for this
	s.mu.Unlock()
	if err != nil {
		if ctx.Err() != nil || !IsFenced(err) {
			s.log.Debug("fencing is still unavailable", zap.Error(err))
			return true, nil
		}
		return false, err
	}
	if err := s.adopt(ctx, next); err != nil {
		return true, nil
	}
	s.mu.Lock()
	s.transactionalID, s.withoutFence, s.fenceOff, s.noCoordinator = r.TransactionalID, nil, "", false
	s.mu.Unlock()
	s.log.Info("fencing restored", zap.String("transactional_id", r.TransactionalID), zap.Int64("producer_id", next.id))
	return false, nil
}

// checkFenceACL checks whether the next relay will be allowed to take the transactional id. Without a fence,
// regainFence does that.
func (s *session) checkFenceACL(ctx context.Context) {
	s.mu.Lock()
	id := s.transactionalID
	s.mu.Unlock()
	if id == "" {
		return
	}
	err := s.coordinator.stillOurs(ctx, id, producer{id: -1, epoch: -1}) // asks without changing anything
	refused := errors.Is(err, kafka.TransactionalIDAuthorizationFailed)
	if err != nil && !refused {
		return // it does not tell
	}
	off := ""
	if refused {
		off = (&noFenceError{err: err, id: id}).Error()
	}
	s.mu.Lock()
	changed := s.transactionalID == id && s.fenceOff != off
	if changed {
		s.fenceOff = off
	}
	s.mu.Unlock()
	switch {
	case changed && refused:
		s.log.Warn("access to the transactional id is denied: the next relay will be unable to fence this instance", zap.String("transactional_id", id), zap.Error(err),
			zap.String("hint", "grant WRITE on the TransactionalId "+id+" to walpost's principal"))
	case changed:
		s.log.Info("access to the transactional id restored", zap.String("transactional_id", id))
	}
}

// renewed reports whether this relay has taken a newer epoch than the lane writes with. Whether another relay
// has a still newer one shows at the next update. The mutex is held.
func (s *session) renewed(l *lane) bool {
	return s.owned.known && s.owned.id == l.producer.id && s.owned.epoch > l.producer.epoch
}
