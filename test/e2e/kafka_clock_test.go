package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/sink"
)

// TestCommitsAheadOfKafka: PostgreSQL's clock is two hours ahead of the brokers', which take one.
// The events get the brokers' time.
func TestCommitsAheadOfKafka(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	brokers := testkit.Kafka(t).Addr()
	for name, config := range map[string]map[string]string{
		"after":  {"message.timestamp.after.max.ms": "3600000"},
		"within": {"message.timestamp.after.max.ms": "20000", "message.timestamp.before.max.ms": "20000"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			name := testkit.Unique("ahead")
			testkit.CreateTopicSpec(t, brokers, topic.Spec{Name: name, Partitions: 1, Config: config})
			const n = 100
			acked := make(chan int, n)
			k, err := sink.New(sink.Options{Brokers: brokers, LateAfter: 10 * time.Second, Acked: func(acks []sink.Ack) {
				for _, a := range acks {
					acked <- a.N
				}
			}})
			must.OK(t, err)
			ended := make(chan error)
			go func() { ended <- k.Run(t.Context()) }() // ends with the test
			t.Cleanup(func() { <-ended })
			for i := range n {
				must.OK(t, k.Submit(t.Context(), &sink.Record{
					Topic: name, Key: []byte("k"), Value: fmt.Append(nil, i), Time: time.Now().Add(2 * time.Hour),
				}))
			}
			for left := n; left > 0; {
				left -= <-acked
			}
			if ahead := k.Status().ClockAhead; ahead == nil || ahead.Abs() > time.Minute {
				t.Errorf("this machine is ahead of the broker on it by %v", ahead)
			}
			next := 0
			_, err = dedup.NewReader(k.Client()).Scan(t.Context(), dedup.ScanOptions{Topics: func(topic string) bool { return topic == name }}, func(some []dedup.Record) error {
				for _, s := range some {
					if string(s.Value) != fmt.Sprint(next) {
						t.Errorf("record %s, want %d", s.Value, next)
					}
					next++
				}
				return nil
			})
			must.OK(t, err)
			if next != n {
				t.Errorf("%d records, want %d", next, n)
			}
		})
	}
}

// TestLateRepeatOnKafka: a broker knows a batch again that comes with later times than it has stored. One that it
// did not get has the time at which it was sent again, and not the one of before the outage.
func TestLateRepeatOnKafka(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	const late = 2 * time.Second
	for _, release := range []string{"", "2.8"} { // "": the newest
		t.Run("Kafka "+release, func(t *testing.T) {
			t.Parallel()
			cluster := privateKafka(t, kafkaserver.Options{Release: release, Proxied: true})
			name := testkit.Unique("late")
			testkit.CreateTopic(t, cluster.DirectAddr(), name, 1)
			acked := make(chan int, 10)
			k, err := sink.New(sink.Options{Brokers: cluster.Addr(), LateAfter: late, Acked: func(acks []sink.Ack) {
				for _, a := range acks {
					acked <- a.N
				}
			}})
			must.OK(t, err)
			ended := make(chan error)
			go func() { ended <- k.Run(t.Context()) }() // ends with the test
			t.Cleanup(func() { <-ended })
			submit := func() (at time.Time) {
				at = time.Now()
				must.OK(t, k.Submit(t.Context(), &sink.Record{Topic: name, Key: []byte("k"), Time: at}))
				return at
			}
			submit()
			<-acked
			var sent time.Time
			for n, lost := range []proxy.Direction{proxy.ToClient, proxy.ToServer} {
				cluster.Proxy(0).StallTo(lost)
				sent = submit()
				testkit.Await(t, "a late record", func() bool {
					have, err := topic.Count(t.Context(), cluster.DirectAddr(), name)
					return err == nil && have == 2 && time.Since(sent) > late+time.Second
				})
				cluster.Proxy(0).Cut()
				cluster.Proxy(0).Resume()
				<-acked
				records, err := topic.Read(t.Context(), cluster.DirectAddr(), name)
				must.OK(t, err)
				if len(records) != n+2 {
					t.Fatalf("%d records, want %d", len(records), n+2)
				}
				if at := records[n+1].Time; lost == proxy.ToServer && at.Before(sent.Add(late)) {
					t.Errorf("the record has the time %s, and was taken after %s", at, sent.Add(late))
				}
			}
		})
	}
}
