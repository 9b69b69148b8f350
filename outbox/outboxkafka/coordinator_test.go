package outboxkafka

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/offsetcommit"
	"github.com/segmentio/kafka-go/protocol/offsetfetch"
)

// committer is a coordinator that answers each commit with one code.
type committer struct {
	code    kafka.Error
	commits int
}

func (c *committer) RoundTrip(_ context.Context, _ net.Addr, request kafka.Request) (kafka.Response, error) {
	if fetch, ok := request.(*offsetfetch.Request); ok {
		return &offsetfetch.Response{Topics: []offsetfetch.ResponseTopic{
			{Name: fetch.Topics[0].Name, Partitions: []offsetfetch.ResponsePartition{{}}},
		}}, nil
	}
	c.commits++
	return &offsetcommit.Response{Topics: []offsetcommit.ResponseTopic{
		{Name: "t", Partitions: []offsetcommit.ResponsePartition{{ErrorCode: int16(c.code)}}},
	}}, nil
}

func TestRewindNeedsACommit(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 3)...)
	for name, f := range map[string]*fetcher{
		"offset past the end": {next: 10, sample: noSample},
		"replaced sample":     {next: 2, sample: sample{offset: 1}},
	} {
		coordinator := &committer{code: kafka.RequestTimedOut}
		f.assignment, _, _ = scripted(t, Options{}, nil)
		f.group.coordinator = &kafka.Client{Addr: kafka.TCP("localhost:1"), Transport: coordinator}
		f.client = r.client
		f.topic = r.topic
		f.requestBytes = minFetch
		if b, err := f.fetchBatch(t.Context()); b.rewound || !errors.Is(err, kafka.RequestTimedOut) {
			t.Errorf("%s, cut-off coordinator: got %+v, %v", name, b, err)
		}
		coordinator.code = 0
		f.verified = false // as after any failed read
		if b, err := f.fetchBatch(t.Context()); !b.rewound || b.next != 0 || err != nil {
			t.Errorf("%s, current coordinator: got %+v, %v", name, b, err)
		}
	}
}

func TestIdleMemberNoticesFailingCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		coordinator := &committer{}
		a, _, _ := scripted(t, Options{}, nil)
		a.group.coordinator = &kafka.Client{Addr: kafka.TCP("localhost:1"), Transport: coordinator}
		a.place.opened = true
		idleForAMinute := func() time.Duration {
			for range 60 {
				a.runner.commitOffsets(t.Context(), a.group, []*assignment{a})
				time.Sleep(time.Second)
			}
			return a.runner.progress().Blocked
		}
		if blocked := idleForAMinute(); blocked != 0 || coordinator.commits != 12 {
			t.Errorf("%d commits, blocked for %v; want 12 and 0s", coordinator.commits, blocked)
		}
		coordinator.code = kafka.RequestTimedOut
		if blocked := idleForAMinute(); blocked != time.Minute {
			t.Errorf("blocked for %v after a minute of failing commits", blocked)
		}
		coordinator.code = 0
		if blocked := idleForAMinute(); blocked != 0 {
			t.Errorf("blocked for %v although commits succeed", blocked)
		}
	})
}
