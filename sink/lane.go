package sink

import (
	"cmp"
	"math"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// lane is one partition's queue.
//
// The order of a partition rests on two rules. A batch waits until the one before it is settled, unless the
// broker is known to check its sequence number (pipeline.go). And a batch that may have been stored is sent
// again with the same records until the broker has answered for it: only then does it recognize the retry.
type lane struct {
	topic     *topic
	partition int32
	leader    int32 // broker id, -1 when unknown
	queue     queue
	state     laneState
	due       time.Time // when delayed

	producer      producer
	seq           int32 // of the first record in the queue
	inFlight      inFlight
	proof         producerState
	laterBatches  []int   // the record counts of the batches that were sent behind the first unsettled one
	maybeStored   int     // records of a batch that may have been stored; 0: none
	limit         int     // at most so many records in the next batch; 0: no limit
	headRefused   bool    // the record at the head is refused: send it by itself, rarely
	troubled      bool    // the partition's replicas are the problem
	noPartition   bool    // no such partition
	aside         bool    // what waited was set aside, and the partition has taken nothing since
	needsNewEpoch bool    // a batch that may have been stored was set aside: the next one needs a new epoch
	endOffset     int64   // the offset after our last batch, or a lower one above zero
	written       written // the newest batch
	looked        written // the newest that was there at the last look, or the first since; see expectedBatch
	shared        bool    // others write here, too
	refusals      refusalSpacing
	doubt         *inDoubt
	readBack      *readBack
	leaderChanged time.Time       // when the leader changed, or there was none any more
	toLeader      *problem.Remedy // what brings a leader back, while there is none
	replicas      client.Replicas
	attempts      int    // failed ones in a row
	spans         []span // acknowledged records that Progress has not passed, oldest first
	hold          *Hold
}

// at returns the lane's partition.
func (l *lane) at() Partition { return Partition{Topic: l.topic.name, Number: l.partition} }

type laneState uint8

const (
	idle    laneState = iota // not with a sender; may have nothing to send
	ready                    // in its broker's list
	sending                  // in a request
	delayed                  // waits until due
)

// offer hands a lane to its broker's senders if it has something to send. The mutex is held.
func (k *Kafka) offer(l *lane) {
	if l.state != idle || l.queue.count == 0 {
		return
	}
	k.prechecker.requireIfIdle(l.topic)
	b, o := k.laneObstacle(l)
	switch {
	case o == endsUnchecked:
		signal(k.prechecker.work)
	case o == topicHeld && l.topic.heldForLoss():
		k.askMetadata() // its loop moves the record to quarantine
	}
	if o == leaderMissing && !k.cannotBegin(l, l.leaderless(), o.String()) {
		k.retries.delay(l, k.timing.Backoff(client.Passing, l.attempts))
		k.askMetadata()
	}
	if o != noObstacle {
		return
	}
	if l.needsNewEpoch {
		k.bumpEpoch(l)
		l.needsNewEpoch = false
	}
	l.state = ready
	if l.troubled {
		b.troubled = append(b.troubled, l)
		b.mayTakeTroubled.Signal()
		return
	}
	b.healthy = append(b.healthy, l)
	b.wakeSender()
}

// offerAll offers each lane of a topic. The mutex is held.
func (k *Kafka) offerAll(t *topic) {
	for _, l := range t.lanes {
		k.offer(l)
	}
}

// cannotBegin holds a lane of which nothing can be sent. It reports whether that was set aside. The mutex is held.
func (k *Kafka) cannotBegin(l *lane, v client.Verdict, detail string) (aside bool) {
	if l.attempts++; l.attempts == 1 && !l.aside {
		return false // a topic just made has no leaders for a moment
	}
	k.holdLane(l, v, detail)
	return l.aside && k.quarantinePartition(l)
}

// unknownOffset is the offset of a batch that the broker has, without saying where.
const unknownOffset = -1

// onBatchAcked takes an acked batch off the lane. The mutex is held.
func (k *Kafka) onBatchAcked(l *lane, b *batch, offset int64) {
	p := Partition{Topic: l.topic.name, Number: l.partition}
	// Without an offset, the checkpoint stays before the batch. A successor then reads more, and misses nothing.
	end, known := k.progress.registered[p]
	if offset >= 0 {
		if offset < end {
			k.losses.onLost(p, offset)
		}
		l.shared = l.shared || known && offset > end
		end = offset + int64(b.n)
		k.progress.registered[p] = end
		k.losses.onAcked(l, offset)
		if k.reporter.stored != nil {
			k.reporter.report(l, b.n, offset)
		}
		k.progress.onAcked(l, b, offset)
	} else {
		k.progress.strays[p] = true
	}
	if len(k.unavailable) > 0 {
		delete(k.unavailable, p)
	}
	l.endOffset = max(end, int64(b.n))
	if l.aside {
		l.aside, l.topic.partitionsBack = false, true
	}
	l.queue.free(&k.buffer.pool, b.end, b.n, b.body)
	l.seq = (l.seq + int32(b.n)) & math.MaxInt32 // wraps to 0 as the broker does
	if l.headRefused {
		l.topic.maxBatch = 0 // what was refused passes now: the limits have changed
	}
	l.limit = l.refusals.onAccepted(b.n)
	l.attempts = 0
	l.headRefused, l.troubled = false, false
	if l.hold != nil && isTopicWide(l.hold.Reason) {
		k.retries.expedite(l.topic, l.hold.Reason)
	}
	if l.hold != nil && l.hold.loggedReason != "" { // only an ack shows that: a hold also ends when its records are set aside
		k.limiter.log("flows", zapcore.InfoLevel, "partition unblocked", zap.String("topic", l.hold.Topic), zap.Int32("partition", l.hold.Partition),
			zap.Duration("after", time.Since(l.hold.Since)))
	}
	k.holds.endLane(l)
	k.buffer.records -= b.n
	if l.queue.count == 0 {
		k.buffer.queues--
	}
	k.acked += uint64(b.n)
	k.buffer.settledBytes += int64(b.body)
	k.lastAck = time.Now()
	l.topic.precheck.intactAt = k.lastAck
	k.quarantine.delivered()
	l.advance(b)
	k.offer(l)
	if l.topic.repartitioning {
		k.askMetadata() // the topic may have waited for this batch
	}
	k.buffer.wakeCaller()
}

// onBatchFailed decides what becomes of a batch that was not acked. The mutex is held.
func (k *Kafka) onBatchFailed(l *lane, b *batch, v client.Verdict, detail string, badRecord int) {
	k.observer.BatchFailed(v.Class, v.Reason, b.n)
	if v.StaleMetadata {
		k.askMetadata()
	}
	if v.SequenceLost || v.Reason == TopicMissing {
		k.prechecker.require(l.topic)
	}
	l.attempts++
	l.troubled = l.troubled || v.ReplicaTrouble
	v = v.WithReplicas(l.replicas)
	switch {
	case v.MaybeStored:
		l.maybeStored = b.n
	case v.SequenceLost:
		// The broker's idea of our sequence is not ours, for no reason we know.
		// A new epoch starts at sequence 0 and shuts out what may still be on
		// its way from the old one.
		k.observer.SequenceLost()
		k.log.Error("unexplained sequence error, epoch bumped", zap.String("topic", l.topic.name),
			zap.Int32("partition", l.partition), zap.String("reason", v.Reason))
		k.bumpEpoch(l)
		v.Class = client.Passing
	case v == renewedEpoch, v == disputed:
		k.bumpEpoch(l)
	case v == wrongClock: // the same records go again, with other times
	case v.Class == client.Poison && b.n > 1:
		// Somewhere in the batch is a record that is refused, or all of them
		// together are too large.
		if l.maybeStored > 0 {
			// An earlier attempt may have been stored: its sequence must not be
			// used for other bytes.
			k.bumpEpoch(l)
		}
		largest := -1
		if v.TooLarge {
			largest = l.largest(b)
		}
		switch {
		case largest >= 0:
			l.limit = max(largest, 1) // what is before it, or it alone
		case v.TooLarge:
			l.topic.shrink(max(b.body/2, 1))
			l.limit = b.n / 2
		case badRecord >= 0 && badRecord < b.n:
			l.limit = max(badRecord, 1)
		default:
			l.limit = b.n / 2
		}
		l.attempts = 0
		l.state = idle
		k.offer(l)
		return
	case v.Class == client.Poison:
		if k.refuse(l, v, detail) {
			l.state = idle
			k.offer(l)
			return
		}
		l.headRefused = true
		if k.quarantine.Keep != nil { // until something is delivered, it is the configuration's fault
			v.Hint = v.Hint.Then("The event is not quarantined, because %d events in a row were refused for this reason (quarantine.in_a_row)",
				k.quarantine.InARow).
				Or("if the events rather than the configuration are at fault, restart with --quarantine-in-a-row 0")
			k.holdLane(l, v, detail)
			k.retries.delay(l, k.timing.Backoff(client.Passing, l.attempts))
			return
		}
	}
	k.holdLane(l, v, detail)
	if l.aside && v.Class != client.Poison && !l.hold.IsThrottled() && k.quarantinePartition(l) {
		l.state = idle
		return
	}
	k.retries.delay(l, k.timing.Backoff(v.Class, l.attempts))
}

// largest is the place of the record that has more bytes than all others of a batch together; -1: none has.
// Where a batch is too large, that one mostly is.
func (l *lane) largest(b *batch) int {
	c := l.queue.first()
	for i := range b.n {
		if m, _ := c.next(); int(m.size) > b.body/2 {
			return i
		}
	}
	return -1
}

// renewedEpoch is the refusal of a broker that takes only the newest epoch of a producer,
// where Kafka compares epochs per partition. The newest can be our own: see renew.
var renewedEpoch = client.Verdict{Class: client.Passing, Reason: "renewed_epoch"}

// disputed is the refusal of a partition that has seen a newer epoch of our producer. Any client that may
// write to the topic can have sent that epoch. The coordinator of the transactional id knows whether another
// relay has the id.
var disputed = client.Verdict{Class: client.Passing, Reason: "disputed_epoch",
	Hint: problem.Do("no action is needed: walpost is checking whether another relay has taken over")}

// begun says whether the broker may know sequences of the lane's epoch. Then no lane may begin at 0 in that
// epoch again, also none that takes the place of this one: the broker would take a new batch for a repeat, and
// store nothing. Only bumpEpoch ends that, and Recover.
func (l *lane) begun() bool { return l.producer.known }

// bumpEpoch starts a new epoch for a lane, at sequence 0. The other lanes go on with
// the old one, which stays valid where the new one has not written. The mutex is held.
func (k *Kafka) bumpEpoch(l *lane) {
	k.losses.suspect(l)
	l.seq, l.maybeStored, l.laterBatches = 0, 0, nil
	if l.producer == k.session.current {
		k.session.wantsEpoch = true
		k.session.requestUpdate()
	}
	l.producer.known = false // takes the newest when it is sent again
}

// holdLane notes why a lane does not move. The mutex is held.
func (k *Kafka) holdLane(l *lane, v client.Verdict, detail string) {
	if l.hold == nil {
		k.holds.beginLane(l, &Hold{Topic: l.topic.name, Partition: l.partition, Since: time.Now(), settledBytes: k.buffer.settledBytes})
	}
	h, v := l.hold, k.contact.withAddresses(v)
	if h.noteLogged(v, l.attempts) {
		level := zapcore.WarnLevel
		if v.Class == client.Passing {
			// A broker that stops takes thousands of partitions along.
			level = k.limiter.level(v.Reason, level)
		}
		k.log.Log(level, "partition blocked", zap.String("topic", h.Topic), zap.Int32("partition", h.Partition),
			zap.Stringer("class", v.Class), zap.String("reason", v.Reason), zap.String("detail", detail), zap.Stringer("hint", v.Hint))
	}
	h.Class, h.Reason, h.Attempts = v.Class, v.Reason, l.attempts
	h.Err = failure(h.Topic, h.Partition, v, detail)
	h.Poison = nil
	if v.Class == client.Poison {
		c := l.queue.first()
		m, body := c.next()
		h.Poison = parse(l.topic.name, m, body)
		h.Poison.Value = nil // it may be huge, and is in the queue
	}
}

// noteLogged says whether to log a failure, and notes its reason: each is logged once.
func (h *Hold) noteLogged(v client.Verdict, attempts int) bool {
	if h.loggedReason == v.Reason || v.Class == client.Passing && attempts <= client.QuietFailures {
		return false
	}
	h.loggedReason = v.Reason
	return true
}

// timing says when things are tried again. Only tests use another than
// usualTiming.
type timing struct {
	client.Timing
	metadata                time.Duration // routine refresh
	metadataRetry           time.Duration // while a topic or a leader is missing
	metadataFloor           time.Duration // between forced refreshes
	renewFirst, renewMost   time.Duration // of the transactional id
	protect                 dedup.Limits  // how long a protection may fail before delivery goes on without it
	protectNew              time.Duration // the same where the cluster never had a transaction coordinator
	regainFirst, regainMost time.Duration // between tries to get the fence back
	rights                  time.Duration // between looks whether one that works may go on
	ends                    time.Duration // between looks whether Kafka still has what it acknowledged
	addresses               time.Duration // between looks to which cluster the configured addresses lead
	election                time.Duration // a partition may have no leader for so long
	elsewhere               time.Duration // something may be held for so long before another broker is asked for metadata
	failover                time.Duration // a partition whose broker has died may have no leader for so long: 9 s, or 18 s with ZooKeeper
}

func usualTiming() timing {
	return timing{
		Timing:   client.DefaultTiming(),
		metadata: 5 * time.Second, metadataRetry: time.Second, metadataFloor: 100 * time.Millisecond,
		renewFirst: 10 * time.Second, renewMost: time.Hour,
		protect: dedup.DefaultLimits(), protectNew: 5 * time.Second,
		regainFirst: 5 * time.Second, regainMost: 30 * time.Second, rights: time.Minute, ends: 30 * time.Second, addresses: time.Minute,
		election: 5 * time.Second, failover: 20 * time.Second, elsewhere: 10 * time.Second,
	}
}

// leaderless says what to do about a partition that has no leader.
func (l *lane) leaderless() client.Verdict {
	v := noLeader
	v.Hint = cmp.Or(l.toLeader, v.Hint)
	return v
}
