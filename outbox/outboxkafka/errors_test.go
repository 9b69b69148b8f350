package outboxkafka

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/apiversions"
	"github.com/segmentio/kafka-go/protocol/fetch"
	"github.com/segmentio/kafka-go/protocol/saslauthenticate"
	"github.com/segmentio/kafka-go/protocol/saslhandshake"
	"github.com/segmentio/kafka-go/sasl/plain"
)

// throttling answers the first fetch as a broker does under a quota, and the others as one without new records.
type throttling struct{ fetches int }

func (b *throttling) RoundTrip(context.Context, net.Addr, kafka.Request) (kafka.Response, error) {
	b.fetches++
	if b.fetches == 1 {
		return &fetch.Response{ThrottleTimeMs: 60_000}, nil
	}
	return &fetch.Response{Topics: []fetch.ResponseTopic{{Partitions: []fetch.ResponsePartition{{}}}}}, nil
}

func TestQuotaIsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := scripted(t, Options{}, nil)
		a.client = &kafka.Client{Transport: &throttling{}}
		began := time.Now()
		if _, err := (&fetcher{assignment: a}).fetchRecords(t.Context(), 0, maxFetch); err != nil || time.Since(began) != time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// refuseLogin serves a connection as a broker that answers the login with error 58 and this message.
func refuseLogin(conn net.Conn, message string) {
	defer func() { _ = conn.Close() }()
	responses := map[protocol.ApiKey]protocol.Message{
		protocol.ApiVersions:      &apiversions.Response{ApiKeys: []apiversions.ApiKeyResponse{{ApiKey: int16(protocol.SaslHandshake), MaxVersion: 1}}},
		protocol.SaslHandshake:    &saslhandshake.Response{},
		protocol.SaslAuthenticate: &saslauthenticate.Response{ErrorCode: int16(kafka.SASLAuthenticationFailed), ErrorMessage: message},
	}
	for {
		version, id, _, request, err := protocol.ReadRequest(conn)
		if err != nil || protocol.WriteResponse(conn, version, id, responses[request.ApiKey()]) != nil {
			return
		}
	}
}

// TestLoginRateLimitIsRetried refuses logins as MSK's limit does, and then for good. Only that ends the runner.
func TestLoginRateLimitIsRetried(t *testing.T) {
	t.Parallel()
	for name, step := range map[string]func(*Runner, context.Context) error{"topics": (*Runner).awaitTopics, "group": (*Runner).runMember} {
		dialer := &kafka.Dialer{SASLMechanism: plain.Mechanism{Username: "user", Password: "secret"}}
		a, _, lines := scripted(t, Options{Dialer: dialer}, nil)
		dialer.DialFunc = func(context.Context, string, string) (net.Conn, error) {
			message := "[0]: Too many connects"
			if lines.count("level=WARN") > 0 {
				message = "[0]: Access denied"
			}
			client, server := net.Pipe()
			go refuseLogin(server, message)
			return client, nil
		}
		a.runner.partitionCounts = map[string]int{"t": 1}
		if err := step(a.runner, t.Context()); !errors.Is(err, kafka.SASLAuthenticationFailed) || !strings.Contains(err.Error(), "denied") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
