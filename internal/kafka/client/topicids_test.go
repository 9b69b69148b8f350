package client

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/testkit/fakekafka"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestTopicIDsResponse reads a response that franz-go encoded, and rejects its truncations.
func TestTopicIDsResponse(t *testing.T) {
	t.Parallel()
	partition := kmsg.MetadataResponseTopicPartition{Replicas: []int32{1, 2}, ISR: []int32{1}}
	partition.UnknownTags.Set(7, []byte("new"))
	resp := kmsg.MetadataResponse{Version: metadataWithIDs, Brokers: []kmsg.MetadataResponseBroker{{Host: "h", Rack: new("r")}}, Topics: []kmsg.MetadataResponseTopic{
		{Topic: new("without"), Partitions: []kmsg.MetadataResponseTopicPartition{partition, partition}},
		{Topic: new("unasked"), TopicID: [16]byte{2}},
		{Topic: new("a"), TopicID: [16]byte{15: 1}},
	}}
	answer, asked, ids := topicIDsResponse(resp.AppendTo(make([]byte, 5))), []string{"without", "a"}, map[string]string{}
	if !answer.Read(asked, ids) || !maps.Equal(ids, map[string]string{"a": "AAAAAAAAAAAAAAAAAAAAAQ"}) {
		t.Errorf("ids: %v", ids)
	}
	for n := range len(answer) - 5 { // what follows the topics is not read
		if answer[:n].Read(asked, ids) {
			t.Errorf("%d of %d bytes are taken", n, len(answer))
		}
	}
}

// TestTopicIDs: only topics that exist have one, and an older broker is not asked.
func TestTopicIDs(t *testing.T) { fakekafka.Virtual(t, testTopicIDs) }
func testTopicIDs(t *testing.T) {
	for want, versions := range map[int]*kversion.Versions{0: kversion.V2_7_0(), 2: kversion.V2_8_0()} {
		client := newClient(t, fakekafka.NewCluster(t, kfake.SeedTopics(3, "a", "b"), kfake.MaxVersions(versions)))
		if ids, err := client.TopicIDs(t.Context(), []string{"a", "missing", "b"}); err != nil || len(ids) != want {
			t.Errorf("%v, %v; want %d ids", ids, err, want)
		}
	}
}
