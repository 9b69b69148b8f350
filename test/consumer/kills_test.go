package consumer

import (
	"context"
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

var effects = flag.Int("consumer.effects", 10_000, "the number of events in TestKills")

// childVariable holds the JSON of a child, and turns the test binary into that service.
const childVariable = "CONSUMER_TEST_CHILD"

// child is a service in its own process.
type child struct {
	Driver, DSN, Topic string
	Brokers            []string
	// Failing and Crashing are the aggregates whose handler reports an outage or exits.
	Failing, Crashing string
	// Serial turns the workers off.
	Serial bool
}

// serveIfChild runs the service until the process is killed, if this process is a child.
func serveIfChild(t *testing.T) {
	if os.Getenv(childVariable) == "" {
		return
	}
	var c child
	must.OK(t, json.Unmarshal([]byte(os.Getenv(childVariable)), &c))
	o := (&topic{name: c.Topic, brokers: c.Brokers}).options(16)
	o.CommitEvery = time.Second
	if c.Serial {
		o.Workers = 0
	}
	openService(t, c.Driver, c.DSN).start(o, func(ctx context.Context, run runFunc, m outbox.Message) error {
		switch m.AggregateID {
		case c.Failing:
			return outbox.Outage(io.ErrUnexpectedEOF)
		case c.Crashing:
			os.Exit(3)
		}
		return apply(ctx, run, m)
	})
	_, _ = io.Copy(io.Discard, os.Stdin) // ends with the parent
	os.Exit(1)
}

// runUntil runs the child until the condition holds, and kills it. It returns false if the child exited first.
func (c child) runUntil(t *testing.T, condition func() bool) bool {
	t.Helper()
	settings, err := json.Marshal(c)
	must.OK(t, err)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), childVariable+"="+string(settings))
	cmd.Stderr = os.Stderr
	_, err = cmd.StdinPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	testkit.AwaitWithin(t, 5*time.Minute, "the service's progress", func() bool { return len(exited) > 0 || condition() })
	survived := len(exited) == 0
	kill()
	<-exited
	return survived
}

// TestKills kills a service with 16 workers five times, and changes its driver at each restart.
func TestKills(t *testing.T) {
	tier.Long(t, tier.Compatible)
	serveIfChild(t)
	t.Parallel()
	const aggregates, lives = 200, 6
	s := newService(t, native)
	k := newTopic(t, 2)
	total := *effects / aggregates * aggregates
	k.publish(aggregates, 1, total/aggregates, nil)
	for life := 1; life <= lives; life++ {
		c := child{Driver: allDrivers[life%len(allDrivers)], DSN: s.dsn, Topic: k.name, Brokers: k.brokers}
		if !c.runUntil(t, func() bool { return s.count("applied") >= total*life/lives }) {
			t.Fatal("the service exited")
		}
		t.Logf("killed on %s with %d effects and %d committed records", c.Driver, s.count("applied"), checkOffsets(s, k))
	}
	s.checkApplied(total)
	if parked := s.count("parked_events"); parked != 0 {
		t.Errorf("%d events were parked, so they were blamed for a kill or dispatched out of order", parked)
	}
}

// TestCrashFarAfterABlockedEvent checks that the event that crashes the process is parked, and no other.
func TestCrashFarAfterABlockedEvent(t *testing.T) {
	tier.Long(t, tier.Compatible)
	serveIfChild(t)
	t.Parallel()
	const aggregates = 1400
	s := newService(t, native)
	k := newTopic(t, 1)
	k.publish(aggregates, 1, 1, nil)
	c := child{Driver: "pgx", DSN: s.dsn, Topic: k.name, Brokers: k.brokers, Failing: "0", Crashing: "1200"}
	for crashes := 1; !c.runUntil(t, func() bool { return s.count("applied") == aggregates-2 && s.count("parked_events") > 0 }); crashes++ {
		if crashes > 4 {
			t.Fatal("the event is not parked after one unrecorded and three recorded crashes")
		}
	}
	s.checkApplied(aggregates - 2)
	if wrong := s.count("parked_events where (aggregate_id, reason) <> ('1200', 'crash')"); wrong != 0 || checkOffsets(s, k) != 0 {
		t.Errorf("%d other events are parked; offsets %v", wrong, k.committed())
	}
}

// TestCrashFarAfterTheBookmark checks that an event is parked although each process first rereads 3,000 duplicates.
func TestCrashFarAfterTheBookmark(t *testing.T) {
	tier.Long(t, tier.Compatible)
	serveIfChild(t)
	t.Parallel()
	const aggregates = 3002
	s := newService(t, native)
	k := newTopic(t, 1)
	k.publish(aggregates, 1, 1, nil)
	c := child{Driver: native, DSN: s.dsn, Topic: k.name, Brokers: k.brokers, Crashing: "3000", Serial: true}
	for crashes := 1; !c.runUntil(t, func() bool { return s.count("applied") == aggregates-1 }); crashes++ {
		if crashes > 4 {
			t.Fatal("the event is not parked after one unrecorded and three recorded crashes")
		}
		s.exec(`update consumer_starts set next_offset = 0`) // on a slow machine, the bookmark has moved
	}
	s.checkApplied(aggregates - 1)
	if s.count("parked_events where (aggregate_id, reason) = ('3000', 'crash')") != 1 {
		t.Error("the event is not parked as a crash")
	}
}
