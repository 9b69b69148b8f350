package outboxkafka

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/heartbeat"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// startOlderMember joins with kafka.ConsumerGroup, as older runners do. It returns a function that counts the member's partitions.
func (r *rig) startOlderMember() func() int {
	group, err := kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{
		ID: r.group, Brokers: r.brokers, Topics: []string{r.topic},
		HeartbeatInterval: 100 * time.Millisecond, JoinGroupBackoff: 100 * time.Millisecond,
	})
	if err != nil {
		r.Fatal(err)
	}
	var owned atomic.Int64
	var joining sync.WaitGroup
	joining.Go(func() {
		for r.Context().Err() == nil {
			if generation, err := group.Next(r.Context()); err == nil {
				owned.Store(int64(len(generation.Assignments[r.topic])))
			}
		}
	})
	r.Cleanup(func() {
		joining.Wait()
		_ = group.Close() // never fails
	})
	return func() int { return int(owned.Load()) }
}

func TestGroupWithOlderRunner(t *testing.T) {
	t.Parallel()
	startMember := func(r *rig) func() int { return r.start(Options{}).owned }
	for name, c := range map[string]struct{ leader, follower func(*rig) func() int }{
		"older leader":   {(*rig).startOlderMember, startMember},
		"older follower": {startMember, (*rig).startOlderMember},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := setup(t, 2)
			leader := c.leader(r)
			testkit.Await(t, "the leader's partitions", func() bool { return leader() == 2 })
			follower := c.follower(r)
			testkit.Await(t, "one partition for each", func() bool { return leader() == 1 && follower() == 1 })
		})
	}
}

func TestFirstBrokerIsDown(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	down, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = down.Close() }()
	go func() {
		for conn, err := down.Accept(); err == nil; conn, err = down.Accept() {
			_ = conn.Close()
		}
	}()
	r.brokers = append([]string{down.Addr().String()}, r.brokers...)
	r.publish(r.some(1, 3)...)
	r.consumeTo(3, Options{})
	r.check(3)
}

// throttledCoordinator answers each heartbeat with the next error code, in Kafka's wire format.
type throttledCoordinator struct {
	throttle time.Duration
	codes    []kafka.Error
}

func (c *throttledCoordinator) RoundTrip(context.Context, net.Addr, kafka.Request) (kafka.Response, error) {
	if len(c.codes) == 0 {
		return nil, errors.New("a heartbeat followed the last answer")
	}
	wire := binary.BigEndian.AppendUint32(nil, uint32(c.throttle.Milliseconds()))
	wire = binary.BigEndian.AppendUint16(wire, uint16(c.codes[0]))
	c.codes = c.codes[1:]
	response := &heartbeat.Response{}
	return response, protocol.Unmarshal(wire, 1, response)
}

func TestThrottledHeartbeatIsNoError(t *testing.T) {
	t.Parallel()
	for _, throttle := range []time.Duration{0, time.Second, 100 * time.Second} {
		coordinator := &throttledCoordinator{throttle, []kafka.Error{0, kafka.RebalanceInProgress}}
		m := &membership{runner: &Runner{opt: Options{SessionTimeout: time.Second}}, coordinator: &kafka.Client{Transport: coordinator}}
		if err := m.sendHeartbeats(t.Context()); !errors.Is(err, kafka.RebalanceInProgress) {
			t.Errorf("throttled for %v: got %v, want the rebalance", throttle, err)
		}
	}
}
