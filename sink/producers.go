package sink

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Producer is who wrote a record, as the broker names it: every batch carries it.
// Two instances never have the same id and epoch, not even when a copy of the
// database makes them use the same transactional id.
type Producer struct {
	ID    int64
	Epoch int16
}

// others stands in a list for all whose ids are not known, and who wrote before those that are.
var others = Producer{ID: -2}

// Complete says that the list has every producer that ever published for this slot. Then a record of another
// producer is no event of ours, whatever it says.
func Complete(list []Producer) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(p Producer) bool { return p.ID == others.ID })
}

// producers are those whose records a successor has to recognise. The sink's mutex
// guards them.
type producers struct {
	register func(context.Context, []Producer) error // nil: not wanted
	turn     chan struct{}                           // has a token in it while they are registered
	before   []Producer                              // predecessors
	own      []Producer                              // since Recover
	unknown  bool                                    // others may have written what comes again
	passed   bool                                    // Progress has given out the ends that were read
	outdated bool                                    // the others need not be recognised any more
}

// maxProducers bounds what is kept. A relay has one id for years, or another one at each start where it
// has no transactional id.
const maxProducers = 250

// list is what has to be durable; empty when not all of them are known.
func (p *producers) list() []Producer {
	if p.unknown {
		return nil
	}
	var all []Producer // the newest epoch of each
	for _, one := range slices.Concat(p.before, p.own) {
		all = append(slices.DeleteFunc(all, func(old Producer) bool { return old.ID == one.ID }), one)
	}
	if n := len(all); n > maxProducers {
		all = append([]Producer{others}, all[n-maxProducers+1:]...)
	}
	return all
}

// begin forgets what was before Recover.
func (p *producers) begin(r *Recovery, own producer) {
	p.register = r.RegisterProducers
	p.before, p.own = r.Producers, []Producer{{own.id, own.epoch}}
	p.unknown = len(r.Producers) == 0 && len(r.Offsets) > 0 || len(r.Inherited) > 0
	p.passed, p.outdated = false, false
}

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
	transactionalID string             // empty while there is no fence
	fencing         chan struct{}      // held while the transactional id is being taken
	fenceOff        string             // see Protection.Fence
	noCoordinator   bool               // see Protection.NoCoordinator
	recovery        *Recovery          // the latest
	withoutFence    *Recovery          // the latest, if regainFence should try to get its fence
	unfenced        map[Partition]bool // had no leader during the fence, and were not written since
}

// onEndsReported is called each time Progress runs once the scanned ends have been reported. The second call
// shows that the caller has stored them, so everything after them is this relay's. The mutex is held.
func (s *session) onEndsReported() {
	p := &s.producers
	if p.passed && p.unknown {
		p.before, p.unknown, p.outdated = []Producer{others}, false, true
		s.requestUpdate()
	}
	p.passed = true
}

// registerProducers stores the list of producers in the checkpoint. It retries until it succeeds or ctx ends.
func (s *session) registerProducers(ctx context.Context) error {
	select {
	case s.producers.turn <- struct{}{}:
		defer func() { <-s.producers.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for attempt := 1; ; attempt++ {
		s.mu.Lock()
		register, list := s.producers.register, s.producers.list()
		s.mu.Unlock()
		if register == nil {
			return nil
		}
		err := register(ctx, list)
		if err == nil {
			s.mu.Lock()
			s.contact.producerHold = nil
			s.mu.Unlock()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		s.contact.onFailure(&s.contact.producerHold, notRegisteredFor(err), fmt.Errorf("register the producer id: %w", err))
		if retry.Wait(ctx, s.timing.Backoff(client.Passing, attempt)) != nil {
			return context.Cause(ctx)
		}
	}
}

// maintainSession gets the first producer id unless Recover does, serves requestUpdate, keeps the transactional
// id alive, and retries a missing fence.
func (k *Kafka) maintainSession(ctx context.Context) error {
	if !k.opt.AwaitRecovery {
		first, err := (&fence{session: &k.session}).plain(ctx)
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
			if missing, err = k.session.regainFence(ctx, k.topics, &k.progress); missing {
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
const forged = "somebody else has written to a topic under the relay's producer id; find out who may write the topics"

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
		s.log.Error("no fence: "+forged, zap.String("transactional_id", id), zap.Int64("producer_id", own.id))
		next, err = f.plain(ctx)
	case id != "":
		// First whether the id is ours: see stillOurs.
		if err = f.try(ctx, func(call context.Context) error { return s.maybeOurs(call, id, own) }); err == nil {
			next, err = f.init(ctx, own)
		}
		if f.unanswered && IsFenced(err) && recovery != nil && recovery.stillClaimed(ctx) {
			// The cluster had raised the epoch for us, and its answer was lost. Then another broker became the coordinator:
			// that one knows the epoch, and not who asked for it.
			s.log.Info("the transactional id is taken again", zap.String("transactional_id", id), zap.Error(err))
			next, err = f.init(ctx, producer{id: -1, epoch: -1})
		}
		if IsFenced(err) && recovery != nil && s.coordinator.wentBack(ctx, id, own) && recovery.stillClaimed(ctx) {
			s.log.Warn("the transaction coordinator has lost its newest state, as on a disk that was set back: the transactional id is taken again", zap.String("transactional_id", id))
			// Partitions that have lost nothing refuse a lower epoch than they have seen.
			for next, err = f.init(ctx, producer{id: -1, epoch: -1}); err == nil && next.id == own.id && next.epoch <= own.epoch; {
				next, err = f.init(ctx, next)
			}
		}
		if f.giveUp(err) {
			next, err = f.plain(ctx)
		}
	case writing.epoch == math.MaxInt16, forgotten:
		next, err = f.plain(ctx)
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
	s.producers.own = append(s.producers.own, Producer{next.id, next.epoch})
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
		return false, nil // Recover takes the id, and a request with our older epoch would break its fence off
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
		s.log.Debug("transactional id not renewed", zap.String("transactional_id", id), zap.Error(err))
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
	s.log.Info("the cluster gave another producer id", zap.String("transactional_id", id),
		zap.Int64("before", own.id), zap.Int64("producer_id", next.id))
	letRecover() // adopt may wait long for the checkpoint
	return true, s.adopt(ctx, next)
}

// coordinator sends the requests for producer ids and epochs. It has no state of its own.
type coordinator struct{ client *client.Client }

// stillOurs asks without changing anything: an older pair that takes the id while a
// successor fences us off would break that off, and end the successor. The answer is
// that there is no transaction to end.
func (c coordinator) stillOurs(ctx context.Context, id string, own producer) error {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	response, err := c.client.API.EndTxn(ctx, &kafka.EndTxnRequest{
		TransactionalID: id, ProducerID: int(own.id), ProducerEpoch: int(own.epoch), Committed: true,
	})
	if err == nil {
		err = response.Error
	}
	if errors.Is(err, kafka.InvalidTransactionState) || errors.Is(err, kafka.InvalidProducerIDMapping) { // none is open; the id has expired
		return nil
	}
	return err
}

// epochsBack is how many older epochs wentBack tries. A start takes two, and a relay that runs one each hour.
const epochsBack = 200

// wentBack tells why the coordinator refuses our epoch. Another relay would have raised it, so an older epoch that
// is accepted shows that the coordinator has lost the newer ones. This changes nothing, see stillOurs.
func (c coordinator) wentBack(ctx context.Context, id string, own producer) bool {
	for older := own; older.epoch > max(own.epoch-epochsBack, 0); {
		older.epoch--
		if err := c.stillOurs(ctx, id, older); err == nil || client.Classify(err).Class != client.Fenced {
			return err == nil
		}
	}
	return false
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

func (c coordinator) initProducer(ctx context.Context, request *kafka.InitProducerIDRequest) (*kafka.InitProducerIDResponse, error) {
	response, err := c.client.API.InitProducerID(ctx, request)
	if err == nil {
		err = response.Error
	}
	return response, err
}

// askProducer asks once, and again only where the broker allows less time.
func (c coordinator) askProducer(ctx context.Context, id string, own producer) (producer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	request := &kafka.InitProducerIDRequest{ProducerID: int(own.id), ProducerEpoch: int(own.epoch)}
	if id != "" {
		request.TransactionalID = id
		request.TransactionTimeoutMs = int(transactionTimeout.Milliseconds())
	}
	response, err := c.initProducer(ctx, request)
	for errors.Is(err, kafka.InvalidTransactionTimeout) && request.TransactionTimeoutMs > 1 {
		request.TransactionTimeoutMs /= 2 // the broker's transaction.max.timeout.ms is lower
		response, err = c.initProducer(ctx, request)
	}
	if err != nil {
		if v := client.Classify(err); (v.Reason == client.ReasonConnection || v.Reason == client.ClassifyCode(kafka.UnsupportedVersion).Reason) && c.lacksProducers(ctx) {
			err = client.ErrNoProducers
		}
		return producer{}, err
	}
	if response.Producer.ProducerID < 0 {
		// A young broker: batches with id -1 would be accepted without any
		// protection against repeats.
		return producer{}, kafka.GroupLoadInProgress
	}
	return producer{true, int64(response.Producer.ProducerID), int16(response.Producer.ProducerEpoch)}, nil
}

// lacksProducers says whether the cluster knows no producer ids. Then it closes the connection on which it is asked
// for one, as a broker does that stops.
func (c coordinator) lacksProducers(ctx context.Context) bool {
	known, err := c.client.API.ApiVersions(ctx, &kafka.ApiVersionsRequest{})
	return err == nil && known.Error == nil && !slices.ContainsFunc(known.ApiKeys, func(key kafka.ApiVersionsResponseApiKey) bool {
		return key.ApiKey == int(protocol.InitProducerId)
	})
}
