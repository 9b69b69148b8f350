package client

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestListOffsetsAsksEachLeaderOnce: thousands of partitions are no reason for
// thousands of requests.
func TestListOffsetsAsksEachLeaderOnce(t *testing.T) {
	fakekafka.Virtual(t, testListOffsetsAsksEachLeaderOnce)
}
func testListOffsetsAsksEachLeaderOnce(t *testing.T) {
	const topics, each = 20, 50
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprint("t", i))
	}
	c := fakekafka.NewCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(each, names...))
	var requests, asked atomic.Int64
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		requests.Add(1)
		for _, t := range req.(*kmsg.ListOffsetsRequest).Topics {
			asked.Add(int64(len(t.Partitions)))
		}
		return nil, nil, false
	})
	client := newClient(t, c)
	var partitions []Partition
	for _, name := range names {
		for n := range int32(each) {
			partitions = append(partitions, Partition{Topic: name, Number: n})
		}
	}
	answers, err := client.ListOffsets(t.Context(), partitions, Latest)
	must.OK(t, err)
	for _, p := range partitions {
		if o, ok := answers[p]; !ok || o.At != 0 || o.Err != nil {
			t.Fatalf("%s/%d: %+v, %t; want offset 0", p.Topic, p.Number, o, ok)
		}
	}
	if requests.Load() != 3 || asked.Load() != topics*each {
		t.Errorf("%d requests for %d partitions, want 3 for %d", requests.Load(), asked.Load(), topics*each)
	}
}

// TestListOffsetsAnswers: each partition has its own answer, whatever becomes of
// the others.
func TestListOffsetsAnswers(t *testing.T) { fakekafka.Virtual(t, testListOffsetsAnswers) }
func testListOffsetsAnswers(t *testing.T) {
	c := fakekafka.NewCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(4, "t"))
	for p := range int32(4) {
		must.OK(t, c.MoveTopicPartition("t", p, p%2))
	}
	client := newClient(t, c)
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		ask := req.(*kmsg.ListOffsetsRequest)
		if ask.ReplicaID != -1 {
			t.Errorf("replica id %d, want a client's", ask.ReplicaID)
		}
		if ask.Topics[0].Partitions[0].Partition%2 == 1 {
			return nil, errors.New("cut"), true // broker 1
		}
		resp := ask.ResponseKind().(*kmsg.ListOffsetsResponse)
		answer := kmsg.NewListOffsetsResponseTopic()
		answer.Topic = "t"
		for _, n := range []int32{0, 0, 2} { // 0 twice: the first counts
			p := kmsg.NewListOffsetsResponseTopicPartition()
			p.Partition, p.Offset = n, int64(3+len(answer.Partitions))
			if n == 2 {
				p.ErrorCode, p.Offset = 29, -1
			}
			answer.Partitions = append(answer.Partitions, p)
		}
		resp.Topics = append(resp.Topics, answer)
		return resp, nil, true
	})
	answers, err := client.ListOffsets(t.Context(), []Partition{{Topic: "t", Number: 0}, {Topic: "t", Number: 1}, {Topic: "t", Number: 2}, {Topic: "t", Number: 3}, {Topic: "t", Number: 4}, {Topic: "no", Number: 0}}, Earliest)
	must.OK(t, err)
	type seen struct {
		At       int64
		Code     kafka.Error
		Answered bool
	}
	got := make(map[Partition]seen)
	for p, o := range answers {
		s := seen{At: o.At, Answered: o.Answered()}
		errors.As(o.Err, &s.Code)
		got[p] = s
	}
	want := map[Partition]seen{
		{Topic: "t", Number: 0}:  {3, 0, true},
		{Topic: "t", Number: 1}:  {-1, 0, false},
		{Topic: "t", Number: 2}:  {-1, kafka.TopicAuthorizationFailed, true},
		{Topic: "t", Number: 3}:  {-1, 0, false},
		{Topic: "t", Number: 4}:  {-1, kafka.UnknownTopicOrPartition, true},
		{Topic: "no", Number: 0}: {-1, kafka.UnknownTopicOrPartition, true},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
