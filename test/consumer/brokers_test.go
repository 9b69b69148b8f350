package consumer

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestDeletedTopicStaysDeleted rebalances while the leader still subscribes to a deleted topic, on a broker that creates topics on demand.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	brokers := testkit.PrivateKafka(t, kafkaserver.Options{AutoCreateTopics: true}).Addr()
	s := newService(t, native)
	kept := newTopicOn(t, brokers, 2)
	deleted := newTopicOn(t, brokers, 1)
	o := kept.options(0)
	o.Topics = append(o.Topics, deleted.name)
	o.WatchEvery = time.Hour
	leader, _ := s.start(o, apply)
	testkit.Await(t, "all partitions", func() bool { return len(leader.Partitions()) == 3 })
	testkit.DeleteTopic(t, brokers, deleted.name)
	follower, _ := s.start(o, apply)
	testkit.Await(t, "one partition for each", func() bool { return len(leader.Partitions()) == 1 && len(follower.Partitions()) == 1 })
	kept.publish(2, 1, 1, nil)
	s.awaitApplied(2)
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &deleted.name}}}
	response, err := request.RequestWith(t.Context(), kept.client)
	must.OK(t, err)
	if response.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("the topic is back: %+v", response.Topics[0])
	}
}

// TestBrokerFaults starts a member whose first broker never answers, and then kills and restarts the group's coordinator.
func TestBrokerFaults(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{})
	frozen, err := proxy.New(cluster.Addr()[0])
	must.OK(t, err)
	t.Cleanup(frozen.Close)
	frozen.Stall()
	s := newService(t, native)
	k := newTopicOn(t, cluster.Addr(), 1)
	o := k.options(0)
	o.Brokers = append([]string{frozen.Addr()}, o.Brokers...)
	s.start(o, apply)
	k.publish(5, 1, 1, nil)
	s.awaitApplied(5)
	must.OK(t, cluster.Kill9(t.Context(), 0))
	must.OK(t, cluster.StartAgain(t.Context(), 0))
	k.publish(5, 2, 2, nil)
	s.awaitApplied(10)
	testkit.Await(t, "the commit", func() bool { return k.committed()[0] == 10 })
	s.checkApplied(10)
}

// TestGroupOnOldestKafka joins, rebalances, commits and leaves on the oldest supported release.
func TestGroupOnOldestKafka(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	s := newService(t, native)
	k := newTopicOn(t, testkit.PrivateKafka(t, kafkaserver.Options{Release: "2.8"}).Addr(), 2)
	first, stopFirst := s.start(k.options(0), apply)
	second, stopSecond := s.start(k.options(0), apply)
	testkit.Await(t, "one partition for each", func() bool { return len(first.Partitions()) == 1 && len(second.Partitions()) == 1 })
	k.publish(2, 1, 3, nil)
	testkit.Await(t, "the commits", func() bool { return k.committed()[0] == 3 && k.committed()[1] == 3 })
	stopFirst()
	stopSecond()
	s.checkApplied(6)
	k.expire() // fails unless both members have left
}

// TestTruncatedTopic sets a running consumer's broker back to an earlier state, whose offsets new events then reuse.
func TestTruncatedTopic(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{})
	s := newService(t, native)
	k := newTopicOn(t, cluster.Addr(), 1)
	s.start(k.options(0), apply)
	k.publish(1, 1, 5, nil)
	s.awaitApplied(5)
	setBack, err := cluster.Snapshot(0)
	must.OK(t, err)
	k.publish(1, 6, 10, nil)
	testkit.Await(t, "the bookmark", func() bool { return s.count("consumer_starts where next_offset = 10") == 1 })
	must.OK(t, setBack(t.Context()))
	must.OK(t, cluster.StartAgain(t.Context()))
	k.publish(1, 11, 20, nil)
	s.awaitApplied(20)
	s.checkApplied(20)
}
