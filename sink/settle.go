package sink

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// callerWait says whether the caller has stopped submitting until records are settled. The sink's mutex guards it.
type callerWait struct {
	blocking bool   // see Blocking
	settling bool   // see Settling
	stopping bool   // see SetAside
	topic    string // see SettleTopic
}

// SetAside quarantines blocked topics and partitions without waiting for Quarantine.TopicAfter. Call it at
// shutdown, which would otherwise wait for them. A transient failure still gets the time of one election.
// What predecessors have delivered no longer counts as evidence: an operator who started the relay with a wrong
// topic template stops it soon, and the next relay should publish the events where they belong.
func (k *Kafka) SetAside() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.predecessorsWrote = false
	k.caller.stopping = true
	k.quarantineBlocked()
}

// Blocking tells the sink whether everything else waits until the records in flight are settled. No new delivery
// can show that other topics work then, so a refused topic is quarantined by elapsed time alone.
func (k *Kafka) Blocking(on bool) {
	k.mu.Lock()
	k.caller.blocking = on
	k.mu.Unlock()
	k.askMetadata()
}

// Settling tells the sink whether the caller submits nothing until all records in flight are settled. The rule
// of SettleTopic then applies to all topics.
func (k *Kafka) Settling(on bool) {
	k.mu.Lock()
	k.caller.settling = on
	k.mu.Unlock()
	k.askMetadata()
}

// SettleTopic waits until a topic has no records in flight. The caller submits nothing meanwhile, so no new
// delivery can show that other topics work. A blocked topic or partition is still quarantined if another partition
// has accepted records before. If none has, the configuration or the cluster may be at fault, and it keeps waiting.
func (k *Kafka) SettleTopic(ctx context.Context, name string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.caller.topic = name
	defer func() { k.caller.topic = "" }()
	for t := k.topics[name]; t != nil && t.waits(); t = k.topics[name] {
		k.mu.Unlock()
		err := retry.Wait(ctx, 5*time.Millisecond)
		k.mu.Lock()
		if err != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// placeOlderRecords returns once no older record with the key of r waits for its topic's metadata. Such a record
// would otherwise end up behind r. It does not wait for a repartitioning, which a blocked partition can delay for
// ever while nothing else is delivered. It does wait while the topic's name may be wrong. The mutex is held, and
// released while it waits.
func (k *Kafka) placeOlderRecords(ctx context.Context, r *Record) error {
	defer func() { k.caller.topic = "" }()
	for k.topics[r.Topic] != nil { // else nothing waits for it
		switch t := k.topics[r.Topic]; {
		case t.hold != nil && !t.waits():
			return nil
		case k.topicFollowsEvent(t):
			k.quarantineTopic(t, t.hold)
			return nil
		case t.hold != nil:
			k.caller.topic = t.name
		case len(t.lanes) > 0:
			k.placeWaiting(t, r.Key)
			return nil
		}
		k.mu.Unlock()
		err := retry.Wait(ctx, 5*time.Millisecond)
		k.mu.Lock()
		if err != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}
