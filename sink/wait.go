package sink

import (
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// A topic that has lost records takes no newer ones until the caller has decided about the lost ones: they
// could only be published after the newer ones. The topic is held like a missing one, and its records go to
// quarantine at once. The sink holds a topic from the moment it finds the loss. From the next Wait on, the
// caller says which topics stay held.

// RecordsLost is the Reason of that hold. The quarantine stores it.
const RecordsLost = "records_lost"

// RecordsLostDetail explains RecordsLost in the form of Quarantined.Detail.
const RecordsLostDetail = recordsLostText + "; " + recordsLostHint

const (
	recordsLostText = "Kafka has lost older records of the topic, and newer events wait for them"
	recordsLostHint = `"walpost recover" publishes the lost events and then these; "walpost recover --give-up REASON" publishes only these`
)

// Waiting selects the topics that take no records.
type Waiting struct {
	All    bool
	Topics map[string]bool
}

// waiting is guarded by the sink's mutex.
type waiting struct {
	Waiting
	on    bool // see Quarantine.WaitOnLoss
	moved bool // another cluster answers, so all topics wait until the next Recover
}

func (w *waiting) has(topic string) bool { return w.on && (w.moved || w.All || w.Topics[topic]) }

func (w *waiting) add(topic string) {
	if w.Topics == nil {
		w.Topics = make(map[string]bool)
	}
	w.Topics[topic] = true
}

// Wait replaces the topics that wait. A topic with a loss that Lost has not returned yet waits too. It has
// no effect without Quarantine.WaitOnLoss, and has to be repeated after Recover.
func (k *Kafka) Wait(topics Waiting) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.waiting.Waiting
	k.waiting.Waiting = Waiting{topics.All, maps.Clone(topics.Topics)}
	for p := range k.lost {
		k.waiting.add(p.Topic)
	}
	if k.waiting.All != before.All || !maps.Equal(k.waiting.Topics, before.Topics) {
		k.applyWaits()
	}
}

// TopicWaits reports whether a topic exists and is held for RecordsLost.
func (k *Kafka) TopicWaits(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	return t != nil && t.heldForLoss()
}

func (t *topic) heldForLoss() bool { return t.hold != nil && t.hold.Reason == RecordsLost }

// applyWaits is applyWait for the topics whose partitions are known. updateTopic covers the others. The mutex is held.
func (k *Kafka) applyWaits() {
	for _, t := range k.topics {
		if len(t.lanes) > 0 {
			k.applyWait(t)
		}
	}
}

// applyWait begins or ends a topic's hold. A hold for another reason comes first. The mutex is held.
func (k *Kafka) applyWait(t *topic) {
	switch waits := k.waiting.has(t.name); {
	case waits && t.hold == nil:
		v := client.Verdict{Class: client.Permanent, Reason: RecordsLost, Hint: recordsLostHint}
		k.holds.beginTopic(t, &Hold{Topic: t.name, Partition: -1, Class: Class(v.Class), Reason: v.Reason, Since: time.Now(), Err: failure(t.name, -1, v, recordsLostText)})
		k.limiter.log("waits", zap.WarnLevel, "topic waits: "+recordsLostText, zap.String("topic", t.name), zap.String("hint", v.Hint))
		k.askMetadata() // its loop moves the queued records to quarantine
	case !waits && t.heldForLoss():
		k.holds.endTopic(t)
		t.partitionsBack = true
		for _, l := range t.lanes {
			k.offer(l)
		}
	}
}

// setWaitingAside moves the records of the topics that wait to quarantine. The mutex is held.
func (k *Kafka) setWaitingAside() {
	if !k.waiting.on || k.holds.topics == 0 {
		return
	}
	for _, t := range k.topics {
		if t.hold != nil && k.waiting.has(t.name) && t.waits() {
			if k.quarantineTopic(t, t.hold); t.waits() {
				k.askMetadata() // a batch is under way
			}
		}
	}
}
