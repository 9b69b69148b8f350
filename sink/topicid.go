package sink

import (
	"context"
)

// TopicIDs gives the ids of those topics that exist, as Kafka's tools print them. A cluster before Kafka 2.8 has none.
func (k *kafkaClient) TopicIDs(ctx context.Context, names []string) (map[string]string, error) {
	defer k.disconnect()
	return k.client.TopicIDs(ctx, names)
}

// MadeAnew notes that a topic has another id than when it acknowledged records. Lost gives its partitions.
func (k *Kafka) MadeAnew(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, end := range k.progress.registered {
		if _, known := k.losses.lost[p]; p.Topic == name && !known {
			k.losses.onLost(p, end)
		}
	}
}
