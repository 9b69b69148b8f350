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

// SetAside gives up at once what takes nothing. It is for a stop, which would wait for it. A partition
// whose broker has just come back gets time for an election: all that waited would go else.
// What predecessors have delivered does not count there: an operator who has started us with a
// wrong template stops us soon, and our successor publishes the events where they belong.
func (k *Kafka) SetAside() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.predecessorsWrote = false
	k.caller.stopping = true
	k.quarantineBlocked()
}

// Blocking says whether everything else waits until what is in flight is settled. Then no
// delivery can show that other topics take theirs, and one that takes nothing is set aside
// by time alone.
func (k *Kafka) Blocking(on bool) {
	k.mu.Lock()
	k.caller.blocking = on
	k.mu.Unlock()
	k.askMetadata()
}

// Settling says whether the caller submits nothing else until everything in flight is settled. Then what is said at SettleTopic
// holds for all topics.
func (k *Kafka) Settling(on bool) {
	k.mu.Lock()
	k.caller.settling = on
	k.mu.Unlock()
	k.askMetadata()
}

// SettleTopic waits until nothing is on its way to a topic. The caller submits nothing else meanwhile. So no new delivery
// can show that others take theirs. What takes nothing is set aside all the same, if another partition has taken records before.
// Where none has, the configuration or the cluster may be wrong, and it waits.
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

// flush makes sure that no older record of the same key waits for its partition to be known: it would
// look as if it came after this one. It does not wait until partitions are added: while one of the old ones
// takes nothing, that lasts, and nothing else would be delivered. While the topic's name may be wrong, it waits.
func (k *Kafka) flush(ctx context.Context, r *Record) error {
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
