package consumer

import (
	"context"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// exampleHealthCheck returns the health check of outboxkafka's example, after checking that the example has this code.
func exampleHealthCheck(t *testing.T) func(*outboxkafka.Runner) bool {
	healthy := func(runner *outboxkafka.Runner) bool {
		progress, _ := runner.Consumer().Progress()
		return progress.Blocked < time.Minute
	}
	own, err := os.ReadFile("health_test.go")
	must.OK(t, err)
	example, err := os.ReadFile("../../outbox/outboxkafka/example_test.go")
	must.OK(t, err)
	if code := regexp.MustCompile(`(?ms)^\thealthy := func.*?^\t}`).Find(own); !strings.Contains(string(example), string(code)) {
		t.Fatalf("the example's health check differs from:\n%s", code)
	}
	return healthy
}

// proxiedOptions returns options that reach the only broker through a proxy.
func (k *topic) proxiedOptions() (outboxkafka.Options, *proxy.Proxy) {
	line, err := proxy.New(k.brokers[0])
	must.OK(k.t, err)
	k.t.Cleanup(line.Close)
	o := k.options(0)
	o.Dialer = &kafka.Dialer{DialFunc: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, line.Addr())
	}}
	return o, line
}

func TestHealthCheckWithoutBrokers(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	healthy := exampleHealthCheck(t)
	s := newService(t, native)
	k := newTopic(t, 1)
	o, line := k.proxiedOptions()
	r, _ := s.start(o, apply)
	k.publish(1, 1, 1, nil)
	s.awaitApplied(1)
	line.Refuse()
	line.Cut()
	testkit.AwaitWithin(t, 3*time.Minute, "the check to fail", func() bool { return !healthy(r) })
	must.OK(t, line.Accept())
	testkit.Await(t, "the check to pass", func() bool { return healthy(r) })
}

func TestHealthCheckWithoutGrants(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	healthy := exampleHealthCheck(t)
	owner := newService(t, native)
	owner.consumer(outbox.ConsumerOptions{}) // creates the tables
	role := testkit.Unique("billing")
	owner.exec("create role " + role + " login password 'secret'")
	dsn, err := url.Parse(owner.dsn)
	must.OK(t, err)
	dsn.User = url.UserPassword(role, "secret")
	r, _ := openService(t, native, dsn.String()).start(newTopic(t, 1).options(0), apply)
	testkit.AwaitWithin(t, 3*time.Minute, "the check to fail", func() bool { return !healthy(r) })
	owner.exec("grant select, insert, update, delete on all tables in schema public to " + role)
	testkit.Await(t, "the check to pass", func() bool { return healthy(r) })
}

// TestBlockedFromTheRelease checks the blocked time before any join can have failed, and that it ends with the rebalance.
func TestBlockedFromTheRelease(t *testing.T) {
	t.Parallel()
	s := newService(t, native)
	k := newTopic(t, 2)
	o, line := k.proxiedOptions()
	first, stop := s.start(o, apply)
	second, _ := s.start(k.options(0), apply)
	awaitCalm := func() {
		t.Helper()
		for _, r := range []*outboxkafka.Runner{first, second} {
			testkit.Await(t, "one partition and no blocked time", func() bool { return len(r.Partitions()) == 1 && progressOf(r).Blocked == 0 })
		}
	}
	awaitCalm()
	line.Stall()
	testkit.Await(t, "the release", func() bool { return len(first.Partitions()) == 0 })
	if progressOf(first).Blocked == 0 {
		t.Error("a member that has lost its coordinator is not blocked")
	}
	line.Resume()
	awaitCalm()
	stop()
	if blocked := progressOf(first).Blocked; blocked != 0 {
		t.Errorf("a stopped member is blocked for %v", blocked)
	}
}
