package sink

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// A broker closes the connection on a request that is larger than its limit, which looks like any other lost
// connection. After several in a row the sink asks for socket.request.max.bytes, and if that does not explain
// them, it measures the limit. Only a batch that the broker certainly did not read is split or refused.

var (
	tooWide = client.Verdict{Class: client.Poison, Reason: RequestTooLarge, TooLarge: true,
		Hint: problem.Do("raise socket.request.max.bytes of the brokers if the service allows that, set kafka.compression, " +
			"or make the event smaller at its source")}
	overMax = client.Verdict{Class: client.Poison, Reason: RequestTooLarge, TooLarge: true,
		Hint: problem.Do("raise kafka.max_request_bytes, set kafka.compression, or make the event smaller at its source")}
	closedOn = client.Verdict{Class: client.Passing, Reason: "connection_closed", MaybeStored: true, StaleMetadata: true,
		Hint: problem.Do("check the broker's log").Or("if it reports oversized requests, raise socket.request.max.bytes")}
)

// most is n, or less where the broker takes less in a request. A tenth of its limit is left for errors of the estimate.
func (b *broker) most(n int) int {
	if b.limit > 0 {
		return min(n, b.limit-b.limit/10)
	}
	return n
}

// hasRead notes that the broker has answered a request. If it closed the connection on one that was not
// larger, it had another reason for that, such as an expired login.
func (b *broker) hasRead(size int) {
	if size >= b.closedBytes {
		b.closed, b.closesLarge = 0, false
	}
	if size > b.limit {
		b.limit = 0 // it was raised
	}
}

// topicBytes is what a topic and one of its partitions add to a Produce request, without the record set.
func topicBytes(topic string) int { return 2 + len(topic) + 4 + 4 }

// requestBytes is the exact size of a Produce request, versions 3 to 8, with one record set.
func (k *Kafka) requestBytes(topic string, recordSet int) int {
	const header, body = 2 + 2 + 4 + 2, 2 + 2 + 4 + 4
	return header + len(k.opt.ClientID) + body + topicBytes(topic) + recordSet
}

// alone is the size of a request with only this batch.
func (s *sender) alone(p *part) int { return s.kafka.requestBytes(p.lane.topic.name, p.to-p.from) }

// refuseOversize refuses a record that exceeds MaxRequestBytes after compression. take gives such a record
// a request of its own.
func (s *sender) refuseOversize(r *request) (refused bool) {
	k, p := s.kafka, &r.parts[0]
	if !k.opt.RefuseOversize || len(r.parts) > 1 || p.n > 1 || s.alone(p) <= k.opt.MaxRequestBytes {
		return false
	}
	detail := fmt.Sprintf("the event needs a request of %d bytes, and kafka.max_request_bytes is %d", s.alone(p), k.opt.MaxRequestBytes)
	k.mu.Lock()
	defer k.mu.Unlock()
	s.fail(p, overMax, detail, -1)
	return true
}

// classifyUnanswered says what a request without an answer means. limit is the broker's
// limit if that was established just now, and else zero: an older one may have been raised since.
func (s *sender) classifyUnanswered(ctx context.Context, r *request, err error) (v client.Verdict, limit int) {
	k, b, size := s.kafka, s.broker, r.size
	v = client.Classify(err)
	if !client.ClosedByBroker(err) || len(r.parts) == 0 {
		return v, 0
	}
	topic := r.parts[0].lane.topic.name
	request := k.requestBytes(topic, size)
	for _, p := range r.parts[1:] {
		request += topicBytes(p.lane.topic.name) // at most
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	known := b.limit
	if known == 0 || request <= known {
		if !slices.ContainsFunc(r.parts, func(p part) bool { return p.lane.attempts > 0 || p.lane.aside }) {
			return v, 0 // a broker also closes connections that were idle
		}
		b.closedBytes = size
		if b.closed++; b.closed%client.QuietFailures != 0 {
			return b.closedVerdict(v, size), 0
		}
	}
	k.mu.Unlock()
	limit, closesLarge := s.findLimit(ctx, topic, request, known)
	k.mu.Lock()
	b.closesLarge = closesLarge && limit == 0
	if limit > 0 && limit != b.limit {
		k.log.Warn("a broker closes the connection on large requests", zap.Int32("broker", b.id), zap.Int("max_request_bytes", limit))
	}
	if limit > 0 || request > known {
		b.limit = limit
	}
	return b.closedVerdict(v, size), limit
}

// closedVerdict blames the size where that seems to matter, although no limit was found. The mutex is held.
func (b *broker) closedVerdict(v client.Verdict, size int) client.Verdict {
	if b.closesLarge {
		v = closedOn
		v.Hint = problem.Do("broker %d responds to other requests, but closes the connection on one of about %d bytes: %s", b.id, size, v.Hint)
	}
	return v
}

// findLimit returns the broker's limit if that is below the size of a request on which it closed the
// connection, and else zero. known is the limit that was found before, if any.
func (s *sender) findLimit(ctx context.Context, topic string, request, known int) (limit int, closesLarge bool) {
	const setting = "socket.request.max.bytes"
	settings, _ := s.kafka.client.Settings(ctx, kafka.ResourceTypeBroker, strconv.Itoa(int(s.broker.id)), setting) // without it the limit is measured
	if told, err := strconv.Atoi(settings[setting]); err == nil && told > 0 && told < request {
		return told, true
	}
	return measureLimit(func(size int) outcome { return s.probe(ctx, topic, size) }, request, known)
}
