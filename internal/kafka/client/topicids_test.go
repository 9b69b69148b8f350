package client

import (
	"maps"
	"testing"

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
