package sink

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// PartitionerUndecided is the Reason of a hold whose topic Recovery.Admit has refused.
const PartitionerUndecided = "partitioner_undecided"

// Admit examines topics that have records before the slot's first write to them. It returns an error with a hint for
// each topic whose keys would move. It delays the refresh of metadata, so it must return within seconds.
type Admit func(ctx context.Context, c *client.Client, topics []string) map[string]error

// AdmitScanned examines the topics that a scan is about to add to r.Offsets, and notes the refused ones in r.Unadmitted.
// Without that, they would enter the checkpoint and count as written.
func (k *Kafka) AdmitScanned(ctx context.Context, r *Recovery, added map[Partition]int64) {
	defer k.disconnect()
	topics := make(map[string]bool)
	for p := range added {
		topics[p.Topic] = true
	}
	for p := range r.Offsets {
		delete(topics, p.Topic)
	}
	if r.Unadmitted == nil {
		r.Unadmitted = make(map[string]bool)
	}
	for topic := range r.Admit(ctx, k.client, slices.Sorted(maps.Keys(topics))) {
		r.Unadmitted[topic] = true
	}
}

// Admitted returns a copy of offsets without the partitions of r.Unadmitted.
func (r *Recovery) Admitted(offsets map[Partition]int64) map[Partition]int64 {
	admitted := maps.Clone(offsets)
	maps.DeleteFunc(admitted, func(p Partition, _ int64) bool { return r.Unadmitted[p.Topic] })
	return admitted
}

// dropRefused blocks the topics that Recovery.Admit refuses, and deletes their partitions from ends. They stay out of
// the checkpoint, so the next relay examines them again.
func (r *registrar) dropRefused(ctx context.Context, ends map[Partition]int64) {
	r.mu.Lock()
	admit := r.admit
	topics := make(map[string]bool)
	for p, end := range ends {
		if t := r.topics[p.Topic]; admit != nil && end > 0 && t != nil && !topics[t.name] && !r.progress.hasTopic(t) {
			topics[t.name] = true
		}
	}
	r.mu.Unlock()
	if len(topics) == 0 {
		return
	}
	refused := admit(ctx, r.client, slices.Sorted(maps.Keys(topics)))
	maps.DeleteFunc(ends, func(p Partition, _ int64) bool { return refused[p.Topic] != nil })
	for topic, why := range refused {
		r.onRefused(topic, why)
	}
}

// onRefused blocks a topic until it is recreated, or another relay has registered it.
func (k *Kafka) onRefused(name string, why error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	if t == nil || t.hold != nil {
		return
	}
	v := client.Verdict{Class: client.Permanent, Reason: PartitionerUndecided, Hint: problem.RemedyOf(why)}
	k.holds.beginTopic(t, &Hold{
		Topic: name, Partition: -1, Class: v.Class, Reason: v.Reason, Since: time.Now(), Err: failure(name, -1, v, why.Error()),
		settledBytes: k.buffer.settledBytes,
	})
	k.log.Warn("topic blocked", zap.String("topic", name), zap.String("reason", v.Reason), zap.Error(why), zap.Stringer("hint", v.Hint))
}

// isRefused reports whether a topic is blocked by Recovery.Admit. The mutex is held.
func (p *progress) isRefused(t *topic) bool {
	return t.hold != nil && t.hold.Reason == PartitionerUndecided && !p.hasTopic(t)
}

// hasTopic reports whether the checkpoint has a partition of a topic. The mutex is held.
func (p *progress) hasTopic(t *topic) bool {
	return slices.ContainsFunc(t.lanes, func(l *lane) bool {
		_, known := p.registered[Partition{Topic: t.name, Number: l.partition}]
		return known
	})
}
