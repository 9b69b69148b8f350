package sink

import (
	"context"
	"slices"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/kafkawire"
)

// A topic that is deleted and made again gets another id (KIP-516). That tells of the loss also where its partitions
// have grown past their old ends. The client library does not know the version of Metadata that has the ids.

// TopicIDs gives the ids of those topics that exist, as Kafka's tools print them. A cluster before Kafka 2.8 has none.
func (k *kafkaClient) TopicIDs(ctx context.Context, names []string) (map[string]string, error) {
	defer k.disconnect()
	versions, err := k.client.ApiVersions(ctx, &kafka.ApiVersionsRequest{})
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(versions.ApiKeys, func(v kafka.ApiVersionsResponseApiKey) bool {
		return v.ApiKey == int(protocol.Metadata) && v.MinVersion <= kafkawire.MetadataWithIDs && kafkawire.MetadataWithIDs <= v.MaxVersion
	}) {
		return nil, nil
	}
	ids := make(map[string]string, len(names))
	for piece := range slices.Chunk(names, describeAtOnce) {
		answer, err := k.transport.RoundTrip(ctx, k.client.Addr, &kafkawire.TopicIDsRequest{ClientID: k.opt.ClientID, Topics: piece})
		if err != nil {
			return nil, err
		}
		if a, ok := answer.(kafkawire.TopicIDsResponse); !ok || !a.Read(piece, ids) {
			return nil, codec.WrongLength
		}
	}
	return ids, nil
}

// MadeAnew notes that a topic has another id than when it acknowledged records. Lost gives its partitions.
func (k *Kafka) MadeAnew(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, end := range k.registered {
		if _, known := k.lost[p]; p.Topic == name && !known {
			k.noteLost(p, end)
		}
	}
}
