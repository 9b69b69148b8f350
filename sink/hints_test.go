package sink

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// TestEveryErrorHasAHint: whatever holds records says what to do about it.
func TestEveryErrorHasAHint(t *testing.T) {
	t.Parallel()
	verdicts := []client.Verdict{noLeader, noAnswer, noSuchPartition, notRegistered, throttled}
	for code := -1; code <= 150; code++ { // Kafka has 134 by now
		if code != 0 {
			verdicts = append(verdicts, client.Classify(kafka.Error(code)))
		}
	}
	for _, err := range []error{client.ErrNoProducers, &client.QuotaError{}, io.ErrUnexpectedEOF, syscall.ECONNREFUSED, &net.DNSError{}, x509.UnknownAuthorityError{}, errors.New("?")} {
		verdicts = append(verdicts, client.Classify(err))
	}
	for _, v := range verdicts {
		if hint := problem.Hint(failure("t", 0, v, "")); strings.TrimSpace(hint) == "" {
			t.Errorf("%s has no hint", v.Reason)
		} else if strings.Contains(hint, "delete the topic") {
			t.Errorf("%s: who follows the hint loses events: %s", v.Reason, hint)
		}
	}
}

// TestTooFewReplicas: a broker that is gone for good cannot be started.
func TestTooFewReplicas(t *testing.T) {
	t.Parallel()
	for _, hint := range []string{client.ClassifyCode(19).Hint.String(), client.ClassifyCode(20).Hint.String(), client.ClassifyCode(51).Hint.String(), client.ClassifyCode(78).Hint.String(), (&noFenceError{err: kafka.ConcurrentTransactions}).Error()} {
		if !strings.Contains(hint, "min.insync.replicas") || strings.Contains(hint, "delete") {
			t.Errorf("the hint does not help: %s", hint)
		}
	}
}

// TestWayOut: a hint has the step without which delivery does not go on.
func TestWayOut(t *testing.T) {
	t.Parallel()
	running := []metadata.ResponseBroker{{NodeID: 1}}
	const lastResort = `"A partition has no leader" in docs/troubleshooting.md`
	for name, c := range map[string]struct{ hint, want string }{
		"the wait for a quota that is gone": {throttled.Hint.String(), "restart walpost"},
		"a broker that hangs":               {client.Classify(os.ErrDeadlineExceeded).Hint.String(), "hangs"},
		"a request that gets no answer":     {client.Classify(context.DeadlineExceeded).Hint.String(), "hangs"},
		"the only replica is gone for good": {client.LeaderHint([]int32{3}, running).String(), lastResort},
		"the last in sync is gone for good": {client.LeaderHint([]int32{1, 3}, running).String(), lastResort},
		"the leader lacks the listener":     {client.LeaderHint([]int32{3}, running).String(), "a listener with the same name"},
		"the broker is back, and empty":     {client.LeaderHint([]int32{1}, running).String(), lastResort},
		"a limit of connections":            {client.Classify(io.EOF).Hint.String(), "max.connections"},
		"the other SCRAM mechanism":         {client.ClassifyCode(58).Hint.String(), "kafka.sasl.mechanism"},
		"no way to the coordinator":         {(&noFenceError{err: syscall.ECONNREFUSED}).Error(), "advertised.listeners"},
		"a password that was corrected":     {client.ClassifyCode(58).Hint.String(), "reloads a password file"},
	} {
		if !strings.Contains(c.hint, c.want) {
			t.Errorf("%s: the hint lacks %q: %s", name, c.want, c.hint)
		}
	}
}

// TestRefusedTopicName: an operator cannot create that topic either.
func TestRefusedTopicName(t *testing.T) { virtual(t, testRefusedTopicName) }
func testRefusedTopicName(t *testing.T) {
	k, tp := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka, &topic{name: "a.b", uncreatable: true}
	k.holdTopic(tp, kafka.InvalidTopic)
	if hint := hintOf(*tp.hold); hint != client.ClassifyCode(kafka.InvalidTopic).Hint.String() {
		t.Errorf("hint %q", hint)
	}
}

// TestClosedConnectionHidesNoReason: no new connection can be made, and the broker closes an old one. Only when
// that comes again is it the reason.
func TestClosedConnectionHidesNoReason(t *testing.T) { virtual(t, testClosedConnectionHidesNoReason) }
func testClosedConnectionHidesNoReason(t *testing.T) {
	k := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka
	k.client.SetAdvertised([]string{"kafka:9092"})
	for i, step := range []struct {
		err  error
		want string
	}{
		{&net.DNSError{}, "dns"}, {io.EOF, "dns"}, {syscall.ECONNREFUSED, "connection_refused"}, {io.EOF, "connection_refused"}, {io.EOF, "connection"},
	} {
		if k.contact.onFailure(&k.contact.sessionHold, client.Classify(step.err), step.err); k.contact.sessionHold.Reason != step.want {
			t.Errorf("failure %d: reason %s, want %s", i, k.contact.sessionHold.Reason, step.want)
		}
	}
	if hint := hintOf(*k.contact.sessionHold); !strings.Contains(hint, "max.connections") {
		t.Errorf("hint %q", hint)
	}
}

// TestExpiredLogin: a broker closes the connection while a start waits for something else. That stays the reason, and no
// broker is said to be away.
func TestExpiredLogin(t *testing.T) { virtual(t, testExpiredLogin) }
func testExpiredLogin(t *testing.T) {
	k := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka
	k.client.SetAdvertised([]string{"kafka:9092"})
	for _, err := range []error{kafka.UnknownTopicOrPartition, io.ErrUnexpectedEOF} {
		if k.contact.onFailure(&k.contact.sessionHold, client.Classify(err), err); k.contact.sessionHold.Reason != "UNKNOWN_TOPIC_OR_PARTITION" {
			t.Errorf("after %v: reason %s", err, k.contact.sessionHold.Reason)
		}
	}
	k.contact.onFailure(&k.contact.registerHold, client.Classify(io.EOF), io.EOF)
	if hint := hintOf(*k.contact.registerHold); !strings.HasPrefix(hint, "walpost reconnects automatically") || !strings.Contains(hint, "connections.max.reauth.ms") {
		t.Errorf("hint %q", hint)
	}
}

// TestSilentBroker: the cluster answers, and one broker takes connections and says nothing. It need not be away.
func TestSilentBroker(t *testing.T) { virtual(t, testSilentBroker) }
func testSilentBroker(t *testing.T) {
	k := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka
	k.client.SetAdvertised([]string{"kafka:9092"})
	if hint := k.contact.withAddresses(client.Classify(os.ErrDeadlineExceeded)).Hint; !strings.Contains(hint.String(), "hangs") || !strings.Contains(hint.String(), "kafka:9092") {
		t.Errorf("hint %q", hint)
	}
}
