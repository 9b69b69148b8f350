package sink

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/produce"
	"github.com/segmentio/kafka-go/protocol/rawproduce"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Who owns the memory: a request refers to the encoder's buffer, through readers
// that the library consumes. All of it belongs to the library from RoundTrip until
// that returns without an error; then the next request overwrites it. After an
// error a connection may still be reading what was given up, so the library keeps
// it and the sender takes new memory. The runs of a batch belong to its lane, and
// Acked may look at acks until it returns.

// maxRecordBytes is below the default of socket.request.max.bytes, 100 MiB: a larger request is not
// answered, the broker closes the connection.
const maxRecordBytes = 95 << 20

// addBroker starts the senders of a broker that is new to us: two for healthy
// lanes, of which the second works only while requests are cut for their size,
// and one for troubled lanes.
func (k *Kafka) addBroker(ctx context.Context, id int32) *broker {
	b := &broker{id: id, responseTimeout: client.NewResponseTimeout(k.opt.RequestTimeout), mayTake: sync.NewCond(&k.mu), mayTakeTroubled: sync.NewCond(&k.mu)}
	k.brokers[id] = b
	for _, troubled := range []bool{false, false, true} {
		k.group.Go(func() error { return k.send(ctx, b, troubled) })
	}
	return b
}

// send is the loop of one sender: take lanes, encode, one request, settle.
func (k *Kafka) send(ctx context.Context, b *broker, troubled bool) error {
	enc, err := newEncoder(k.opt.Compression)
	if err != nil {
		return err
	}
	s := sender{kafka: k, broker: b, enc: enc, answers: make(map[*lane]*produce.ResponsePartition), index: make(map[string]int)}
	for {
		if !s.take(b, troubled) {
			return nil
		}
		if err := s.produce(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		clear(s.batches) // their cursors refer to blocks that were given back
		if !troubled {
			k.mu.Lock()
			b.underWay--
			k.mu.Unlock()
		}
	}
}

type sender struct {
	kafka   *Kafka
	broker  *broker
	enc     *encoder
	lanes   []*lane
	counts  []int // records that each had when it was taken
	size    int   // of the request, about
	batches []batch
	acks    []Ack
	answers map[*lane]*produce.ResponsePartition

	// The request and what it refers to: enc's buffer through readers. After a request
	// that was given up they are left to the library, see produce.
	req     *client.ProduceRequest
	readers []bytes.Reader
	index   map[string]int // of topics in the request
}

// take waits for lanes and takes as many as fit a request. It reports false
// when the sink is closed.
func (s *sender) take(b *broker, troubled bool) bool {
	k := s.kafka
	k.mu.Lock()
	defer k.mu.Unlock()
	list, cond := &b.healthy, b.mayTake
	if troubled {
		list, cond = &b.troubled, b.mayTakeTroubled
	}
	s.lanes, s.counts = s.lanes[:0], s.counts[:0]
	for {
		for !k.closed && (len(*list) == 0 || k.brokerObstacle(b, troubled) != noObstacle) {
			cond.Wait()
		}
		if k.closed {
			return false
		}
		if !troubled {
			now := time.Now()
			if rest := b.rest(now, k.opt.MaxRequestBytes/4); rest > 0 {
				k.mu.Unlock()
				time.Sleep(rest)
				k.mu.Lock()
				continue
			}
			b.started = now
		}
		s.size = 0
		taken := 0
		for _, l := range *list {
			estimate := l.estimate(b.most(k.opt.MaxBatchBytes))
			if s.size > 0 && s.size+estimate > b.most(k.opt.MaxRequestBytes) {
				break
			}
			taken++
			if s.accept(b, l, troubled) {
				s.size += estimate
			}
		}
		rest := copy(*list, (*list)[taken:])
		clear((*list)[rest:])
		*list = (*list)[:rest]
		if len(s.lanes) == 0 {
			continue
		}
		if !troubled {
			b.underWay++
			b.lastLarge = rest > 0 || s.size >= k.opt.MaxBatchBytes
			if rest > 0 && b.open() {
				cond.Signal()
			}
		}
		return true
	}
}

// accept takes a lane into the request, unless its place is elsewhere by now. The mutex is held.
func (s *sender) accept(b *broker, l *lane, troubled bool) bool {
	k := s.kafka
	if l.state != ready {
		return false // repartition emptied it, or it is in the list twice
	}
	l.state = idle
	if leader, _ := k.laneObstacle(l); leader != b || l.troubled != troubled {
		k.offer(l)
		return false
	}
	c := l.queue.first()
	if m, body := c.next(); m.size > maxRecordBytes {
		one := batch{n: 1, body: len(body)}
		k.onBatchFailed(l, &one, client.ClassifyCode(kafka.MessageSizeTooLarge), fmt.Sprintf("%d bytes are more than any broker takes", m.size), -1)
		return false
	}
	l.state = sending
	if l.maybeStored == 0 && l.producer.id != k.session.current.id {
		// Our producer id has changed. Only a batch that may have been stored keeps the old id.
		l.producer, l.seq = producer{}, 0
	}
	if !l.producer.known {
		l.producer = k.session.current
	}
	s.lanes = append(s.lanes, l)
	s.counts = append(s.counts, l.queue.count)
	return true
}

// estimate says about how many bytes a lane adds to a request. The mutex is held.
func (l *lane) estimate(maxBatch int) int {
	n := min(l.queue.bytes+24*l.queue.count, maxBatch)
	if l.queue.count > 0 {
		c := l.queue.first()
		m, _ := c.next()
		n = max(n, int(m.size)) // a record that is larger than a batch goes all the same
	}
	return n + 4 + codec.BatchHeaderSize + topicBytes(l.topic.name)
}

// produce sends one request with a batch of each lane and settles them. Only a
// fatal error is returned.
func (s *sender) produce(ctx context.Context) error {
	k := s.kafka
	if err := s.encode(); err != nil {
		return err
	}
	if s.refuseOversize() {
		return nil
	}
	for _, l := range s.lanes {
		if l.attempts > 0 && l.hold != nil {
			k.observer.BatchRetried(l.hold.Reason)
		}
	}
	s.fill()
	if !k.checkFreeze(s.broker) {
		return nil
	}
	start, size := time.Now(), len(s.enc.Bytes())
	var resp kafka.Response
	err := failpoint.Fail("sink.before-send")
	if err == nil {
		err = s.broker.responseTimeout.Ask(ctx, func(call context.Context) (err error) {
			resp, err = k.client.Produce(call, s.req)
			return err
		})
	}
	if err == nil {
		err = failpoint.Fail("sink.after-send")
	}
	if err != nil {
		// A connection of the library may still be reading the request that it
		// has given up: it keeps these bytes, we take new ones.
		s.enc.Detach()
		s.req, s.readers = nil, nil
		if ctx.Err() != nil {
			return nil // stopping: the outcome is not wanted any more
		}
	}
	took := time.Since(start)
	s.trim()
	if err == nil {
		if _, ok := resp.(*produce.Response); !ok {
			return fmt.Errorf("produce: unexpected answer %T", resp)
		}
		k.observer.ProduceDone(took)
		failpoint.Hit("sink.before-settle")
	}
	s.acks = s.acks[:0]
	var fatal error
	var v client.Verdict
	var limit int
	if err != nil {
		v, limit = s.classifyUnanswered(ctx, err, size)
	}
	k.mu.Lock()
	if err != nil {
		s.broker.doubtful = true
		k.askMetadata()
		for i, l := range s.lanes {
			b := &s.batches[i]
			if limit > 0 && s.alone(i) > limit {
				k.onBatchFailed(l, b, tooWide, fmt.Sprintf("the broker takes no request of %d bytes: its limit is %d", s.alone(i), limit), -1)
				continue
			}
			k.onBatchFailed(l, b, v, client.ErrorText(err), -1)
		}
		if v.Class == client.Fenced {
			fatal = failure("", -1, v, client.ErrorText(err))
		}
	} else {
		k.contact.onResponse()
		s.broker.hasRead(size)
		s.broker.throttle(time.Duration(resp.(*produce.Response).ThrottleTimeMs) * time.Millisecond)
		fatal = s.settle(resp.(*produce.Response))
	}
	k.mu.Unlock()
	if len(s.acks) > 0 {
		failpoint.Hit("sink.after-settle")
		k.opt.Acked(s.acks)
	}
	return fatal
}

// trim gives back the memory that a huge record has taken.
func (s *sender) trim() {
	if s.enc.Trim(2*s.kafka.opt.MaxRequestBytes + maxKept) {
		s.req, s.readers = nil, nil // they refer to the buffer that was given back
	}
}

// encode builds the batches. It reads only records that were queued before this sender
// took the lane. No other goroutine touches them meanwhile.
func (s *sender) encode() error {
	k := s.kafka
	s.enc.Reset(s.size)
	s.batches = s.batches[:0]
	k.mu.Lock()
	now, known := s.broker.clock.now(clockUsed)
	k.mu.Unlock()
	late, soon := int64(0), int64(0)
	s.enc.now = now.UnixMilli()
	if k.opt.LateAfter > 0 {
		late = now.Add(-k.opt.LateAfter).UnixMilli()
	}
	if known {
		soon = s.enc.now
	}
	for i, l := range s.lanes {
		k.mu.Lock()
		first, count, limit := l.queue.first(), s.counts[i], s.broker.most(k.opt.MaxBatchBytes)
		if m := l.topic.maxBatch; m > 0 {
			limit = min(limit, m)
		}
		k.mu.Unlock()
		s.enc.late, s.enc.soon = late, soon
		switch {
		case l.maybeStored > 0:
			// The broker knows a repeat by its sequence, so the times may change. Either all do, or
			// none: with the same time they take the least room.
			count, limit, s.enc.late, s.enc.soon = l.maybeStored, math.MaxInt, 0, 0
			for c, n := first, 0; n < count; n++ {
				if m, _ := c.next(); !m.dated && m.millis < late {
					s.enc.late = math.MaxInt64
				}
			}
		case l.headRefused:
			count = 1
		case l.limit > 0:
			count = min(count, l.limit)
		}
		b, err := s.enc.encode(first, count, limit, l.topic.name, l.producer, l.seq, l.runs)
		if err != nil {
			return err
		}
		l.runs = b.runs
		s.batches = append(s.batches, b)
	}
	return nil
}

// fill builds the request; the record sets' readers are consumed by sending it.
func (s *sender) fill() {
	if s.req == nil {
		s.req = client.NewProduceRequest(s.broker.id)
	}
	s.req.Acks = -1 // all in-sync replicas
	s.req.Timeout = int32(s.kafka.opt.RequestTimeout * 4 / 5 / time.Millisecond)
	if cap(s.readers) < len(s.lanes) {
		s.readers = make([]bytes.Reader, len(s.lanes))
	}
	s.readers = s.readers[:len(s.lanes)]
	clear(s.index)
	topics := s.req.Topics[:0]
	for i, l := range s.lanes {
		b := &s.batches[i]
		at, ok := s.index[l.topic.name]
		if !ok {
			at = len(topics)
			s.index[l.topic.name] = at
			if at < cap(topics) { // the room for its partitions is used again
				topics = topics[:at+1]
				topics[at].Topic, topics[at].Partitions = l.topic.name, topics[at].Partitions[:0]
			} else {
				topics = append(topics, rawproduce.RequestTopic{Topic: l.topic.name})
			}
		}
		s.readers[i].Reset(s.enc.Bytes()[b.from:b.to])
		topics[at].Partitions = append(topics[at].Partitions, rawproduce.RequestPartition{
			Partition: l.partition,
			RecordSet: protocol.RawRecordSet{Reader: &s.readers[i]},
		})
	}
	s.req.Topics = topics
}

// settle reads the broker's answer, partition by partition, in any order. The mutex is held.
func (s *sender) settle(resp *produce.Response) (fatal error) {
	k := s.kafka
	clear(s.answers)
	for i := range resp.Topics {
		t := k.topics[resp.Topics[i].Topic]
		for j := range resp.Topics[i].Partitions {
			p := &resp.Topics[i].Partitions[j]
			if t != nil && p.Partition >= 0 && int(p.Partition) < len(t.lanes) {
				s.answers[t.lanes[p.Partition]] = p
			}
		}
	}
	for i, l := range s.lanes {
		b := &s.batches[i]
		p := s.answers[l]
		switch {
		case p == nil:
			k.onBatchFailed(l, b, noAnswer, client.ErrPartitionOmitted.Error(), -1)
		case p.ErrorCode == 0:
			if p.LogAppendTime > 0 && l.attempts > 0 {
				// Only a repeat is answered with the time of the batch that is
				// there already, on a topic with CreateTime.
				k.observer.BrokerDuplicate()
			}
			k.observer.BatchAcked(l.topic.name, b.n, b.body)
			s.acks = append(s.acks, b.runs...)
			k.onBatchAcked(l, b, p.BaseOffset)
		case kafka.Error(p.ErrorCode) == kafka.DuplicateSequenceNumber && l.explainsDuplicate():
			k.observer.BrokerDuplicate()
			k.observer.BatchAcked(l.topic.name, b.n, b.body)
			s.acks = append(s.acks, b.runs...)
			k.onBatchAcked(l, b, unknownOffset)
		default:
			code := kafka.Error(p.ErrorCode)
			v, text := l.classifyProduce(code, k.opt.Compression)
			detail := p.ErrorMessage
			bad := -1
			for _, r := range p.RecordErrors {
				if bad < 0 || int(r.BatchIndex) < bad {
					bad = int(r.BatchIndex)
					if r.BatchIndexErrorMessage != "" {
						detail = r.BatchIndexErrorMessage
					}
				}
			}
			if detail == "" {
				detail = text
			}
			if v.Class == client.Fenced && k.session.renewed(l) {
				v = renewedEpoch
			}
			if v.Class == client.Fenced && k.session.transactionalID != "" {
				v = disputed
				k.session.epochDisputed = k.session.epochDisputed || l.producer == k.session.current
			}
			k.session.idForgotten = k.session.idForgotten || v.Reason == client.ClassifyCode(kafka.InvalidProducerIDMapping).Reason && l.producer == k.session.current
			if v.Reason == client.ClassifyCode(kafka.InvalidTimestamp).Reason && s.broker.retime(l, b, detail, k.limiter) {
				v = wrongClock
			}
			k.onBatchFailed(l, b, v, detail, bad)
			if v.Class == client.Fenced {
				k.limiter.log("fenced", zapcore.ErrorLevel, "fenced by another producer", zap.String("topic", l.topic.name), zap.Int32("partition", l.partition))
				fatal = failure(l.topic.name, l.partition, v, detail)
			}
		}
	}
	return fatal
}
