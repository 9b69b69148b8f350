package sink

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/kafkawire"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestSlowAnswers: a broker that always needs longer than it is given gets more time.
func TestSlowAnswers(t *testing.T) { virtual(t, testSlowAnswers) }
func testSlowAnswers(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.SleepOutOfOrder())
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		c.SleepControl(func() { <-time.After(300 * time.Millisecond) })
		return nil, nil, false
	})
	r := newRig(t, c, func(o *Options) { o.RequestTimeout = 100 * time.Millisecond }).start(t)
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// TestTailOfASlowBroker: each response comes within the most that a broker is given, and those of one step together do not.
// The tries that the limit needs to grow take longer than a protection may fail.
func TestTailOfASlowBroker(t *testing.T) { virtual(t, testTailOfASlowBroker) }
func testTailOfASlowBroker(t *testing.T) {
	const configured = 100 * time.Millisecond
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.SleepOutOfOrder())
	predecessor(t, c, 4)
	c.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		c.SleepControl(func() { <-time.After(kafkawire.TimeoutGrowth*configured/2 + configured/2) })
		return nil, nil, false
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.RequestTimeout = true, configured })
	r.responseTimeout.NoteIfSlow(2 * configured)
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}}))
	if tail := r.Status().Protection.Tail; tail != "" {
		t.Errorf("protection is off: %s", tail)
	}
	r.sendAll(t, 4)
	r.nothingSent(t)
}

// TestPatienceWithASlowBroker: while the limit of a slow broker grows, no protection has failed. A broker that only hangs gets no such time.
func TestPatienceWithASlowBroker(t *testing.T) {
	t.Parallel()
	for slow, want := range map[bool]time.Duration{false: 50 * time.Second, true: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			k := &Kafka{
				kafkaClient:   kafkaClient{responseTimeout: kafkawire.NewResponseTimeout(time.Second)},
				producerState: producerState{lastAnswer: time.Now()},
			}
			if slow {
				k.responseTimeout.NoteIfSlow(time.Second + 1) // the limit is 4 s now, and grows twice more
			}
			p, failed := k.patience(), time.Time{}
			p.failing(&failed)
			for range 5 {
				<-time.After(10 * time.Second)
				k.responseTimeout.NoteTimeout()
				p.failing(&failed)
			}
			if got := p.soFar(); got != want {
				t.Errorf("slow %t: %s are counted, want %s", slow, got, want)
			}
		})
	}
}

// TestTransportStaysWhileBrokersAnswer: another one would end the logins that are under way.
func TestTransportStaysWhileBrokersAnswer(t *testing.T) {
	t.Parallel()
	for delay, stays := range map[time.Duration]bool{3 * time.Second: true, 6 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			ours, broker := net.Pipe()
			defer ours.Close()
			c := newConnections([]string{"broker:9092"}, 10*time.Second, func(answer time.Duration) *kafka.Transport {
				return &kafka.Transport{DialTimeout: answer / 2, MetadataTTL: answer / 2, Dial: func(context.Context, string, string) (net.Conn, error) { return ours, nil }}
			})
			first := c.now.Load()
			conn, _ := first.Dial(t.Context(), "tcp", "broker:9092")
			defer time.AfterFunc(delay, func() { _, _ = broker.Write([]byte{0}) }).Stop()
			_ = conn.SetDeadline(time.Now().Add(first.DialTimeout))
			_, _ = conn.Read(make([]byte, 1))
			if c.allow(20 * time.Second); (c.now.Load() == first) != stays {
				t.Errorf("a response after %s: the transport stays: %t", delay, !stays)
			}
			<-time.After(time.Minute)
			if c.allow(40 * time.Second); c.now.Load() == first {
				t.Error("the transport stays, and no broker has sent anything for a minute")
			}
		})
	}
}
