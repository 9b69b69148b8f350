package sink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"syscall"

	"github.com/segmentio/kafka-go"
)

// A broker reads no request that is larger than its socket.request.max.bytes: it closes
// the connection. That looks like any other lost connection, so it is asked for the
// setting when it closes some in a row, whatever their size. Only a batch that it certainly did not read is cut.

var (
	tooWide  = verdict{class: Poison, reason: RequestTooLarge, tooLarge: true, hint: "raise socket.request.max.bytes of the brokers, or make the event smaller at its source"}
	closedOn = verdict{class: Passing, reason: "connection_closed", maybeStored: true, refresh: true,
		hint: "look at the log of the broker; if it finds requests too large, raise its socket.request.max.bytes"}
)

// most is n, or less where the broker takes less in a request.
func (b *broker) most(n int) int {
	if b.widest > 0 {
		return min(n, b.widest)
	}
	return n
}

// hasRead notes that the broker has answered a request. If it closed the connection on one that was not
// larger, it had another reason for that, such as an expired login.
func (b *broker) hasRead(size int) {
	if size >= b.closedBytes {
		b.closed, b.hidesWidest = 0, false
	}
}

func closedByBroker(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// classifyUnanswered says what a request without an answer means, and how large a batch can be that the
// broker reads; zero: not known.
func (s *sender) classifyUnanswered(ctx context.Context, err error, size int) (v verdict, widest int) {
	k, b := s.kafka, s.broker
	v = classify(err)
	if !closedByBroker(err) {
		return v, 0
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.ContainsFunc(s.lanes, func(l *lane) bool { return l.attempts > 0 || l.aside }) {
		return v, b.widest // a broker also closes connections that were idle
	}
	b.closedBytes = size
	if b.closed++; b.closed%quietFailures == 0 {
		k.mu.Unlock()
		limit, err := k.widestRequest(ctx, b.id)
		k.mu.Lock()
		b.hidesWidest = errors.Is(err, errLimitUntold)
		if err == nil {
			b.widest = limit - limit/10 // the rest is for names of topics, and what else is in a request
		}
	}
	if b.widest == 0 && b.hidesWidest {
		v = closedOn
		v.hint = fmt.Sprintf("broker %d answers other requests, and closes the connection on one of about %d bytes: %s", b.id, size, v.hint)
	}
	return v, b.widest
}

// errLimitUntold says that the broker has answered, and has not given its limit.
var errLimitUntold = errors.New("the broker does not tell its socket.request.max.bytes")

// widestRequest asks a broker for its setting.
func (k *Kafka) widestRequest(ctx context.Context, id int32) (limit int, err error) {
	const setting = "socket.request.max.bytes"
	var response *kafka.DescribeConfigsResponse
	err = k.responseTimeout.ask(ctx, func(call context.Context) (err error) {
		response, err = k.client.DescribeConfigs(call, &kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeBroker, ResourceName: strconv.Itoa(int(id)), ConfigNames: []string{setting},
		}}})
		return err
	})
	if err != nil {
		return 0, err
	}
	for _, r := range response.Resources {
		for _, e := range r.ConfigEntries {
			if e.ConfigName == setting {
				return strconv.Atoi(e.ConfigValue)
			}
		}
	}
	return 0, errLimitUntold
}
