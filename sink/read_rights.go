package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// protected is what Status says of the protection. What cannot be read is known
// when a partition is written for the first time: there was nothing to read before. The mutex is held.
func (k *Kafka) protected() Protection {
	p := k.protection
	p.NoLeader = len(k.unfenced) > 0
	if p.Tail == "" {
		for topic := range k.unreadable {
			p.Tail = fmt.Sprintf("%d topics, such as %s: %s", len(k.unreadable), topic, dedup.NoReadACL)
			break
		}
	}
	if p.Fence == "" {
		for at := range k.unfenced {
			p.Fence = fmt.Sprintf("%d partitions, such as %s/%d, had no leader: an older instance can write there until this one has", len(k.unfenced), at.Topic, at.Number)
			break
		}
	}
	return p
}

// lookReadable finds out, for topics that are new to us, whether our successor will
// be able to read what we write there. Nothing waits for the answer.
func (k *Kafka) lookReadable(ctx context.Context, ends map[Partition]int64) {
	probes, topics := make(map[int32]map[client.Partition]int64), make(map[int32][]*topic)
	k.mu.Lock()
	for p, end := range ends {
		t := k.topics[p.Topic]
		if t == nil || t.looked || int(p.Number) >= len(t.lanes) || t.lanes[p.Number].leader < 0 {
			continue
		}
		t.looked = true // the right is the topic's: one partition is enough
		id := t.lanes[p.Number].leader
		if probes[id] == nil {
			probes[id] = make(map[client.Partition]int64)
		}
		probes[id][p] = end
		topics[id] = append(topics[id], t)
	}
	k.mu.Unlock()
	for id, ends := range probes {
		k.group.Go(func() error {
			k.askReadable(ctx, id, ends, topics[id])
			return nil
		})
	}
}

func (k *Kafka) askReadable(ctx context.Context, broker int32, ends map[client.Partition]int64, topics []*topic) {
	readable, err := k.client.ProbeReadACL(ctx, broker, ends)
	if err != nil {
		k.log.Debug("rights to read not known", zap.Error(err))
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, t := range topics {
			t.looked = false // watchRights asks again
		}
		return
	}
	for topic, allowed := range readable {
		if allowed {
			k.canRead(topic)
		} else {
			k.cannotRead(topic)
		}
	}
}

func (k *Kafka) cannotRead(topic string) {
	k.mu.Lock()
	first := len(k.unreadable) == 0
	k.unreadable[topic] = true
	k.mu.Unlock()
	if first {
		k.log.Warn("what is written cannot be read: what is in flight when this process is killed comes again",
			zap.String("topic", topic), zap.Error(kafka.TopicAuthorizationFailed), zap.String("hint", "grant READ on the topics to walpost's principal"))
	}
}

func (k *Kafka) canRead(topic string) {
	k.mu.Lock()
	last := k.unreadable[topic] && len(k.unreadable) == 1
	delete(k.unreadable, topic)
	k.mu.Unlock()
	if last {
		k.log.Info("what is written can be read")
	}
}

// lookReadableAgain asks for topics that we could not read: the right may be there now.
func (k *Kafka) lookReadableAgain(ctx context.Context) {
	k.mu.Lock()
	names := slices.Collect(maps.Keys(k.unreadable))
	k.mu.Unlock()
	k.lookAt(ctx, names)
}

// lookAt asks for topics that were looked at before, and not for more than one answer has.
func (k *Kafka) lookAt(ctx context.Context, names []string) {
	k.mu.Lock()
	var partitions []Partition
	for _, name := range names {
		if t := k.topics[name]; t != nil && len(partitions) < client.TopicsPerRequest {
			t.looked = false
			partitions = append(partitions, Partition{name, 0})
		}
	}
	k.mu.Unlock()
	if len(partitions) == 0 {
		return
	}
	if ends, _, err := k.endOffsets(ctx, partitions); err == nil {
		k.lookReadable(ctx, ends)
	}
}
