package sink

import (
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/kafka/client"
)

// TestClusterIDIsText: PostgreSQL keeps the id, and takes no other bytes.
func TestClusterIDIsText(t *testing.T) { virtual(t, testClusterIDIsText) }
func testClusterIDIsText(t *testing.T) {
	r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.ClusterID("a\x00b\xffc")), nil).start(t)
	if id, err := r.ClusterID(r.ctx); err != nil || id != "a\uFFFDb\uFFFDc" {
		t.Errorf("ClusterID() = %q, %v", id, err)
	}
	if id := r.Status().Cluster; id != "a\uFFFDb\uFFFDc" {
		t.Errorf("status has %q", id)
	}
}

// TestNoClusterIDYet: a Redpanda that starts for the first time has no id yet, and is no other cluster once it has one.
func TestNoClusterIDYet(t *testing.T) { virtual(t, testNoClusterIDYet) }
func testNoClusterIDYet(t *testing.T) {
	young, later := newCluster(t, kfake.NumBrokers(1), kfake.ClusterID("redpanda.initializing")), newCluster(t, kfake.NumBrokers(1), kfake.ClusterID("redpanda.1"))
	r := newRig(t, young, func(o *Options) { o.Brokers = append(o.Brokers, later.ListenAddrs()...) })
	if err := r.client.CheckSingleCluster(r.ctx); err != nil {
		t.Error(err)
	}
	if id, err := newRig(t, young, nil).start(t).ClusterID(r.ctx); err != nil || id != "" {
		t.Errorf("ClusterID() = %q, %v; want none", id, err)
	}
}

// TestReasonsMatchClient: the reasons are declared apart from the client, which produces them.
func TestReasonsMatchClient(t *testing.T) {
	t.Parallel()
	for code, reason := range map[kafka.Error]string{
		kafka.UnknownTopicOrPartition: TopicMissing, kafka.LeaderNotAvailable: NoLeader, kafka.OffsetNotAvailable: NoEnd,
		kafka.MessageSizeTooLarge: MessageTooLarge, kafka.RecordListTooLarge: RecordListTooLarge, kafka.InvalidTimestamp: InvalidTimestamp,
		kafka.InvalidRecord: InvalidRecord, kafka.TopicAuthorizationFailed: TopicDenied, kafka.UnsupportedCompressionType: UnsupportedCompression,
	} {
		if got := client.ClassifyCode(code).Reason; got != reason {
			t.Errorf("code %d has the reason %s, want %s", code, got, reason)
		}
	}
}
