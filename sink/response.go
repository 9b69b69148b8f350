package sink

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/produce"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// abandoned is the verdict on a batch whose response the sender did not wait for.
var abandoned = client.Verdict{Class: client.Passing, Reason: noAnswer.Reason, Hint: problem.Do("no action is needed: the batch is sent again")}

// onResponse settles a request, partition by partition, and reports the acknowledged records. Only a fatal
// error is returned.
func (s *sender) onResponse(r *request, response *produce.Response) (fatal error) {
	k, b := s.kafka, s.broker
	now := time.Now()
	k.observer.ProduceDone(now.Sub(r.sent))
	failpoint.Hit("sink.before-settle")
	k.mu.Lock()
	k.contact.onResponse()
	b.hasRead(r.size)
	b.throttle(time.Duration(response.ThrottleTimeMs) * time.Millisecond)
	if !s.troubled {
		// The broker turned to this request when it arrived, or when the one before it was done.
		b.delay.noteService(min(now.Sub(r.sent)-s.network, now.Sub(s.lastResponse)))
	}
	s.lastResponse = now
	s.indexResponse(response)
	acks, stalled := r.runs[:0], false // acks never overtakes the runs that it is copied from
	for i := range r.parts {
		p := &r.parts[i]
		acked, err := s.settle(p, s.answers[p.lane], r.sent)
		if acked {
			acks = append(acks, p.runs...)
		} else if err != nil {
			fatal = err
		}
		stalled = stalled || p.lane.troubled && len(p.lane.laterBatches) > 0
	}
	if stalled { // each later request would wait for the same replicas, and delay the other partitions
		s.failInFlight(abandoned, "an earlier request on the connection timed out waiting for another partition's replicas")
	}
	k.mu.Unlock()
	if len(acks) > 0 {
		failpoint.Hit("sink.after-settle")
		k.opt.Acked(acks)
	}
	return fatal
}

// indexResponse fills s.answers. A response may list its partitions in any order. The mutex is held.
func (s *sender) indexResponse(response *produce.Response) {
	clear(s.answers)
	for i := range response.Topics {
		t := s.kafka.topics[response.Topics[i].Topic]
		for j := range response.Topics[i].Partitions {
			p := &response.Topics[i].Partitions[j]
			if t != nil && p.Partition >= 0 && int(p.Partition) < len(t.lanes) {
				s.answers[t.lanes[p.Partition]] = p
			}
		}
	}
}

// settle applies the broker's answer to one batch. The mutex is held.
func (s *sender) settle(p *part, answer *produce.ResponsePartition, sent time.Time) (acked bool, fatal error) {
	k, l := s.kafka, p.lane
	offset := int64(unknownOffset)
	switch {
	case answer == nil:
		s.fail(p, noAnswer, client.ErrPartitionOmitted.Error(), -1)
		return false, nil
	case answer.ErrorCode == 0:
		// On a topic with CreateTime, only a duplicate is answered with a time.
		if answer.LogAppendTime > 0 && (l.attempts > 0 || l.maybeStored > 0) {
			k.observer.BrokerDuplicate()
		}
		if l.maybeStored == 0 { // otherwise the broker may have kept the older timestamp of an earlier attempt
			l.proof = producerState{s.broker, l.producer, p.millis, s.lastResponse}
		}
		offset = answer.BaseOffset
	case kafka.Error(answer.ErrorCode) == kafka.DuplicateSequenceNumber && l.explainsDuplicate():
		k.observer.BrokerDuplicate()
	default:
		if offset, fatal = s.onRefused(p, answer, sent); offset == unknownOffset {
			return false, fatal
		}
		k.observer.BrokerDuplicate()
	}
	k.observer.BatchAcked(l.topic.name, p.n, p.body)
	k.onBatchAcked(l, &p.batch, offset)
	return true, nil
}

// onRefused handles a partition's error code. It returns the batch's offset if an earlier attempt has stored it, and
// otherwise fails the batch. It returns an error if another producer has fenced this one. The mutex is held.
func (s *sender) onRefused(p *part, answer *produce.ResponsePartition, sent time.Time) (offset int64, fatal error) {
	k, l := s.kafka, p.lane
	v, text := l.classifyProduce(kafka.Error(answer.ErrorCode), k.opt.Compression)
	detail, bad := answer.ErrorMessage, -1
	for _, r := range answer.RecordErrors {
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
	if v.Reason == client.ClassifyCode(kafka.InvalidProducerIDMapping).Reason && l.producer == k.session.current {
		k.session.idForgotten = true
	}
	if v.Reason == client.ClassifyCode(kafka.InvalidTimestamp).Reason && s.broker.retime(l, &p.batch, detail, k.limiter) {
		v = wrongClock
	}
	if l.maybeStored > 0 && endsEpoch(v) {
		if offset, v = k.checkStored(l, v, sent); offset != unknownOffset {
			return offset, nil
		}
	}
	s.fail(p, v, detail, bad)
	if v.Class != client.Fenced {
		return unknownOffset, nil
	}
	k.limiter.log("fenced", zapcore.ErrorLevel, "fenced by another producer", zap.String("topic", l.topic.name), zap.Int32("partition", l.partition))
	return unknownOffset, failure(l.topic.name, l.partition, v, detail)
}

// onUnanswered fails a request that got no response, and those sent after it. Only a fatal error is returned.
func (s *sender) onUnanswered(ctx context.Context, r *request, err error) error {
	k, text := s.kafka, client.ErrorText(err)
	v, limit := s.classifyUnanswered(ctx, r, err)
	k.mu.Lock()
	defer k.mu.Unlock()
	s.broker.doubtful = true
	k.askMetadata()
	for i := range r.parts {
		p := &r.parts[i]
		if size := s.alone(p); limit > 0 && size > limit {
			s.fail(p, tooWide, fmt.Sprintf("a request of %d bytes exceeds the broker's limit of %d", size, limit), -1)
		} else {
			s.fail(p, v, text, -1)
		}
	}
	s.failInFlight(v, text)
	if v.Class == client.Fenced {
		return failure("", -1, v, text)
	}
	return nil
}

// failInFlight gives up the requests in flight. The broker may store any of their batches. The mutex is held.
func (s *sender) failInFlight(v client.Verdict, detail string) {
	v.MaybeStored = true
	for len(s.inFlight) > 0 {
		r := s.popRequest()
		for i := range r.parts {
			s.fail(&r.parts[i], v, detail, -1)
		}
		r.recycle()
	}
}

// fail gives a lane back after its first batch has failed. The responses to its later batches will be
// ignored. p's request is not in s.inFlight any more. The mutex is held.
func (s *sender) fail(p *part, v client.Verdict, detail string, badRecord int) {
	l := p.lane
	l.expireReadBack(v)
	if len(l.laterBatches) > 0 {
		// They may arrive after a retry, which therefore must end at the same sequence number.
		l.maybeStored = p.n
		for _, r := range s.inFlight {
			r.parts = slices.DeleteFunc(r.parts, func(later part) bool { return later.lane == l })
		}
	}
	l.inFlight, l.proof = inFlight{}, producerState{}
	s.kafka.onBatchFailed(l, &p.batch, v, detail, badRecord)
}
