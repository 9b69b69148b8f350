package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/sink"
)

// TestReadsWhatBrokersCompress: a topic may have its broker compress what it stores. Java's
// forms of it pass the check of answers.
func TestReadsWhatBrokersCompress(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	brokers := testkit.Kafka(t).Addr()
	prefix := testkit.Unique("compressed")
	const n = 3000
	acked := make(chan int, 5*n)
	k, err := sink.New(sink.Options{Brokers: brokers, Acked: func(acks []sink.Ack) {
		for _, a := range acks {
			acked <- a.N
		}
	}})
	must.OK(t, err)
	ended := make(chan error)
	go func() { ended <- k.Run(t.Context()) }() // ends with the test
	t.Cleanup(func() { <-ended })
	want := map[string]int{}
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		name := prefix + "." + codec
		want[name] = n
		testkit.CreateTopicSpec(t, brokers, topic.Spec{Name: name, Partitions: 1, Config: map[string]string{"compression.type": codec}})
		for i := range n {
			must.OK(t, k.Submit(t.Context(), &sink.Record{
				Topic: name, Key: fmt.Append(nil, i), Value: []byte(strings.Repeat(fmt.Sprint("value ", i), i%50)), Time: time.Now(),
				Headers: []sink.Header{{Name: "id", Value: fmt.Append(nil, i)}, {Name: "null"}},
			}))
		}
	}
	for left := len(want) * n; left > 0; {
		left -= <-acked
	}
	var mu sync.Mutex
	_, err = dedup.NewReader(k.Client()).Scan(t.Context(), dedup.ScanOptions{Topics: func(name string) bool { return strings.HasPrefix(name, prefix) }}, func(some []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for _, s := range some {
			want[s.Topic]--
			if string(s.Value) != strings.Repeat("value "+string(s.Key), int(s.Offset%50)) {
				t.Errorf("%s/%d: key %q, value %.20q", s.Topic, s.Offset, s.Key, s.Value)
			}
		}
		return nil
	})
	must.OK(t, err)
	for name, left := range want {
		if left != 0 {
			t.Errorf("%s: %d records are missing", name, left)
		}
	}
}
