package sink

import (
	"context"
	"net"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/testkit/must"
)

// distantConn delays what a broker responds.
type distantConn struct{ net.Conn }

func (c distantConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(20 * time.Millisecond)
	return n, err
}

// TestI9RecreatedBetweenBatches recreates a topic between two batches in flight. It refuses the first and accepts the
// second, which fills it up to its old end. The sink must find the loss, and repeat the second batch after the first.
func TestI9RecreatedBetweenBatches(t *testing.T) { virtual(t, testI9RecreatedBetweenBatches) }
func testI9RecreatedBetweenBatches(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.MaxVersions(kversion.V3_9_0())) // before KAFKA-15591
	r := newRig(t, c, nil)
	r.timing.protect.Total, r.timing.protect.Step = 10*time.Second, time.Second
	r.network.connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialVirtual(ctx, network, addr)
		return distantConn{conn}, err
	}
	r.start(t)
	send := func() { // with the present time, because the producer of an old batch may have expired
		n := []byte(strconv.Itoa(r.sent))
		record := &Record{Topic: "t", Value: n, Headers: []Header{{Name: "id", Value: n}}, Time: time.Now(), Tag: Tag{Tx: uint32(r.sent)}}
		must.OK(t, r.Submit(r.ctx, record))
		r.sent++
	}
	send()
	r.drained(t)
	r.until(t, "the producer expiry, without which one batch is in flight", func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return r.brokers[0].expiry.after > 0
	})

	arrived := make(chan struct{}, 1)
	observe(c, func(sentBatch) { signal(arrived) })
	must.OK(t, c.DeleteTopic("t"))
	send()
	<-arrived
	synctest.Wait() // for the refusal
	must.OK(t, c.CreateTopic("t", 1, nil))
	send()
	r.drained(t)

	var got []int
	for _, record := range readTopic(t, c, "t")[0] {
		got = append(got, number(t, record))
	}
	if want := []int{2, 1, 2}; !slices.Equal(got, want) {
		t.Fatalf("the topic has %v, want %v", got, want)
	}
	r.until(t, "the loss", func() bool { return r.Status().Lost })
}
