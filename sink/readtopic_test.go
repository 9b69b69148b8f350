package sink

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// newReader returns a reader like a command's.
func newReader(t *testing.T, brokers []string) *dedup.Reader {
	t.Helper()
	c, err := client.New(client.Options{Brokers: brokers, RequestTimeout: 5 * time.Second, Dial: dialVirtual})
	must.OK(t, err)
	t.Cleanup(c.CloseIdle)
	return dedup.NewReader(c)
}

// write puts key=value records into a partition; "-" stands for null.
func write(t *testing.T, c *kfake.Cluster, partition int, records ...string) {
	t.Helper()
	client := &kafka.Client{Addr: kafka.TCP(c.ListenAddrs()...), Transport: &kafka.Transport{Dial: dialVirtual}}
	t.Cleanup(client.Transport.(*kafka.Transport).CloseIdleConnections)
	for _, r := range records {
		key, value, _ := strings.Cut(r, "=")
		rec := kafka.Record{Key: kafka.NewBytes([]byte(key)), Value: kafka.NewBytes([]byte(value))}
		if value == "-" {
			rec.Value = nil
		}
		response, err := client.Produce(t.Context(), &kafka.ProduceRequest{
			Topic: "offsets", Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(rec),
		})
		if err == nil {
			err = response.Error
		}
		must.OK(t, err)
	}
}

func TestLastValues(t *testing.T) { virtual(t, testLastValues) }
func testLastValues(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "offsets"))
	write(t, c, 0, "a=1", "b=1", "a=2", "other=9")
	write(t, c, 2, "c=1", "d=1", "c=-", "d=", "e=-", "e=2")
	// A broker that just moved its partitions is asked again.
	refused := 2
	c.ControlKey(int16(kmsg.Fetch), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		if refused == 0 {
			return nil, nil, false
		}
		refused--
		c.KeepControl()
		request := kreq.(*kmsg.FetchRequest)
		response := request.ResponseKind().(*kmsg.FetchResponse)
		response.ErrorCode = 6 // NOT_LEADER_OR_FOLLOWER
		return response, nil, true
	})
	reader := newReader(t, c.ListenAddrs())
	got, err := reader.LastValues(t.Context(), "offsets", func(key []byte) bool { return string(key) != "other" })
	must.OK(t, err)
	want := map[string][]byte{"a": []byte("2"), "b": []byte("1"), "c": nil, "d": {}, "e": []byte("2")}
	if !cmp.Equal(got, want) {
		t.Error(cmp.Diff(want, got))
	}
}

func TestLastValuesOfNoTopic(t *testing.T) { virtual(t, testLastValuesOfNoTopic) }
func testLastValuesOfNoTopic(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	reader := newReader(t, c.ListenAddrs())
	if _, err := reader.LastValues(t.Context(), "offsets", func([]byte) bool { return true }); !errors.Is(err, client.ErrNoTopic) {
		t.Errorf("got %v", err)
	}
	if got := c.TopicInfo("offsets"); got != nil {
		t.Error("looking made the topic")
	}
}

func TestLastValuesWithoutABroker(t *testing.T) { virtual(t, testLastValuesWithoutABroker) }
func testLastValuesWithoutABroker(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := newReader(t, []string{"127.0.0.1:1"}).LastValues(ctx, "offsets", func([]byte) bool { return true })
	if err == nil || !strings.Contains(err.Error(), `read topic "offsets"`) {
		t.Errorf("got %v", err)
	}
}

// TestScanWithoutALeader: the user of a command waits. So the reading ends, and names the partition.
func TestScanWithoutALeader(t *testing.T) { virtual(t, testScanWithoutALeader) }
func testScanWithoutALeader(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	withoutLeader(c, new(atomic.Bool))
	r := newRig(t, c, nil)
	_, err := r.dedup.Scan(r.ctx, dedup.ScanOptions{Topics: func(string) bool { return true }}, func([]dedup.Record) error { return nil })
	if problem.Hint(err) == "" || r.ctx.Err() != nil {
		t.Fatalf("Scan() = %v; the test's time: %v", err, r.ctx.Err())
	}
	if !strings.Contains(err.Error(), `topic "t", partition 1: the partition has no leader`) || !strings.Contains(problem.Hint(err), "start the broker") {
		t.Errorf("error %q, hint %q", err, problem.Hint(err))
	}
}
