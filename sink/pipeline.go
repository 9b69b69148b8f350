package sink

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
)

// Over a slow network, a sender writes further requests to its connection before the first is answered, so a
// lane can have several batches in flight. The broker keeps them in order: once it has refused one, it refuses
// the later ones for the gap in their sequence numbers. But a broker that has no state for a producer accepts any
// sequence number. So a batch follows another only while the broker is known to have that state (I2).
//
// When a batch fails, the lane ignores the responses to its later ones, and treats them all as possibly stored.
// It sends them again one at a time, with the same records. If the broker refuses such a retry, see readback.go.
//
// No request can demand that state. So a topic that is recreated between two batches can refuse the first and store
// the second. It then refuses the retry too: a new epoch repeats both in order, and written.go finds the loss.

const (
	// maxInFlight is the default and the upper limit of Options.MaxInFlight. A broker
	// recognizes a retry only among a producer's last five batches.
	maxInFlight = 5
	// proofLifetime is how long an acknowledgement counts as a proof. An idle topic may have been recreated.
	proofLifetime = 5 * time.Second

	// assumedExpiry stands in for a producer.id.expiration.ms that the broker does not show. Kafka's default is a day.
	assumedExpiry = 10 * time.Minute
	// expiryMargin allows for delayed requests and for clocks that differ.
	expiryMargin = 5 * time.Minute
	// expiryInterval is how often a broker's setting is read while it is needed.
	expiryInterval = 5 * time.Minute
)

// inFlight describes the records at the head of a lane whose responses a sender awaits.
type inFlight struct {
	records, bytes int
	end            cursor
	oldest         int64 // the lowest batch timestamp since nothing was in flight
}

// producerState is the proof that a broker has state for a lane's producer: it acknowledged the lane's last batch.
type producerState struct {
	broker   *broker
	producer producer
	millis   int64 // the batch's timestamp
	acked    time.Time
}

// firstUnsent returns the position of the lane's next batch. The mutex is held.
func (l *lane) firstUnsent() cursor {
	if l.inFlight.records > 0 {
		return l.inFlight.end
	}
	return l.queue.first()
}

// onBatchSent adds an encoded batch to those in flight. The mutex is held.
func (l *lane) onBatchSent(b *batch) {
	f, oldest := &l.inFlight, b.millis
	if f.records > 0 {
		l.laterBatches, oldest = append(l.laterBatches, b.n), min(oldest, f.oldest)
	}
	*f = inFlight{f.records + b.n, f.bytes + b.body, b.end, oldest}
}

// advance makes the batch after an acknowledged one the lane's first. The mutex is held.
func (l *lane) advance(acked *batch) {
	l.maybeStored = 0
	l.inFlight.records -= acked.n
	l.inFlight.bytes -= acked.body
	if l.inFlight.records == 0 {
		l.inFlight, l.state = inFlight{}, idle
	}
	if len(l.laterBatches) > 0 {
		if l.state == idle { // its response was lost or ignored
			l.maybeStored = l.laterBatches[0]
		}
		l.laterBatches = slices.Delete(l.laterBatches, 0, 1)
	}
}

// recordsInDoubt counts the records that Kafka may have stored, of a lane that is not sending. The mutex is held.
func (l *lane) recordsInDoubt() int {
	n := l.maybeStored
	for _, records := range l.laterBatches {
		n += records
	}
	return n
}

// mayPipeline reports whether a lane may send a batch behind those that it has in flight to b. The mutex is held.
func (k *Kafka) mayPipeline(l *lane, b *broker) bool {
	leader, _ := k.laneObstacle(l)
	acknowledged := l.proof.broker == b && l.proof.producer == l.producer && time.Since(l.proof.acked) < proofLifetime
	unexpired := b.expiry.outlasts(min(l.proof.millis, l.inFlight.oldest))
	retrying := l.maybeStored > 0
	changesProducer := l.producer.id != k.session.current.id
	return leader == b && acknowledged && unexpired && !retrying && !changesProducer
}

// takeMore returns a request to send behind those in flight, or nil. The sender's own lanes come first, because
// no other connection can take them. One that never fits leaves the connection when its last batch is settled.
// But they yield to lanes that cannot get a connection: a waiting lane with a full batch would never fit beside
// them, and its records would take up the memory of all lanes.
func (s *sender) takeMore(ctx context.Context) *request {
	k, b := s.kafka, s.broker
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed || k.brokerObstacle(b, true) != noObstacle || b.recentlyThrottled() || k.mayBeReplaced() || s.conn.Retired() {
		return nil
	}
	k.refreshExpiry(ctx, b)
	r := requests.Get().(*request)
	if !b.lacksConnection() {
		s.takeOwn(r)
	}
	if s.takeWaiting(r); len(b.healthy) == 0 {
		b.postponeConnection()
	}
	if len(r.parts) == 0 {
		r.recycle()
		return nil
	}
	return r
}

// takeOwn adds the next batches of the lanes that this sender has in flight to r. The mutex is held.
func (s *sender) takeOwn(r *request) {
	k, b := s.kafka, s.broker
	for _, earlier := range slices.Backward(s.inFlight) {
		for i := range earlier.parts {
			p := &earlier.parts[i]
			l := p.lane
			isLastBatch := p.end == l.inFlight.end
			if !isLastBatch || l.queue.count == l.inFlight.records || !k.mayPipeline(l, b) || s.needsOwnRequest(l) {
				continue
			}
			if size := l.estimate(s.batchLimit(l)); r.fits(size, b.most(k.opt.MaxRequestBytes)) {
				r.add(l, size)
			}
		}
	}
}

// needsOwnRequest reports whether a lane's next batch is likely to fail, and may take the connection with it:
// it is a retry, or its first record is huge. The mutex is held.
func (s *sender) needsOwnRequest(l *lane) bool {
	return l.attempts > 0 || l.estimate(0) > min(s.broker.most(s.kafka.opt.MaxRequestBytes)/2, maxKept)
}

// producerExpiry is how long a broker keeps a producer's state. The time counts from the timestamp in the
// producer's last batch, so with old timestamps the state can expire at any moment.
type producerExpiry struct {
	after time.Duration // zero until the broker has responded
	asked time.Time
}

// outlasts reports whether the state left by a batch with this timestamp outlasts a request that is sent now.
func (e *producerExpiry) outlasts(millis int64) bool {
	return millis > time.Now().Add(expiryMargin-e.after).UnixMilli()
}

// refreshExpiry reads a broker's setting in the background, if that is due. The mutex is held.
func (k *Kafka) refreshExpiry(ctx context.Context, b *broker) {
	const setting, beforeKafka34 = "producer.id.expiration.ms", "transactional.id.expiration.ms"
	if time.Since(b.expiry.asked) < expiryInterval {
		return
	}
	b.expiry.asked = time.Now()
	k.group.Go(func() error {
		settings, err := k.client.Settings(ctx, kafka.ResourceTypeBroker, strconv.Itoa(int(b.id)), setting, beforeKafka34)
		if err != nil && client.Classify(err).Class == client.Passing {
			return nil
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		b.expiry.after = assumedExpiry
		if millis, err := strconv.ParseInt(cmp.Or(settings[setting], settings[beforeKafka34]), 10, 32); err == nil {
			b.expiry.after = time.Duration(millis) * time.Millisecond
		}
		return nil
	})
}
