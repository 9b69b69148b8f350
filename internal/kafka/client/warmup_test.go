package client

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestWarmUpOpensFewConnections(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	must.OK(t, err)
	defer cluster.Close()
	var dials atomic.Int32
	c, err := New(Options{Brokers: cluster.ListenAddrs(), Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	must.OK(t, err)
	defer c.CloseIdle()
	c.WarmUp(t.Context(), "group", "relay")
	if n := dials.Load(); n > 4 {
		t.Errorf("%d connections to one broker", n)
	}
	if _, found := c.conns.warm.Load().coordinators[coordinated{kafka.CoordinatorKeyTypeTransaction, "relay"}]; !found {
		t.Error("the transaction coordinator was not looked up")
	}
}

func TestPrefetch(t *testing.T) {
	const partitions = 6
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "a", "b"))
	must.OK(t, err)
	defer cluster.Close()
	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.OK(t, err)
	defer producer.Close()
	key := func(p Partition) string { return p.Topic + strconv.Itoa(int(p.Number)) }
	ranges := make(map[Partition]Bounds)
	for n := range int32(partitions) {
		for _, p := range []Partition{{Topic: "a", Number: n}, {Topic: "b", Number: n}} {
			must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: p.Topic, Partition: n, Key: []byte(key(p))}).FirstErr())
			ranges[p] = Bounds{Last: 1}
		}
	}
	ranges[Partition{Topic: "a", Number: 0}] = Bounds{First: 5, Last: 6} // out of range
	c, err := New(Options{Brokers: cluster.ListenAddrs()})
	must.OK(t, err)
	defer c.CloseIdle()
	found := c.Prefetch(t.Context(), ranges)
	if len(found) != len(ranges)-1 {
		t.Fatalf("%d of %d partitions, want all but one", len(found), len(ranges))
	}
	const noSuchBroker = 99
	for p, first := range found {
		var got string
		_, err := c.Fetch(t.Context(), &Cursor{Partition: p, Leader: noSuchBroker, Prefetched: first}, 0, func(r *codec.Record) error {
			got += string(r.Key)
			return nil
		})
		if err != nil || got != key(p) {
			t.Errorf("%v: key %q, %v", p, got, err)
		}
	}
}
