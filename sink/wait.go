package sink

import (
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
)

// A topic that has lost records takes no newer ones until the caller has decided about the lost ones: they
// could only be published after the newer ones. The topic is held like a missing one, and its records go to
// quarantine at once. The sink holds a topic from the moment it finds the loss. From the next Wait on, the
// caller says which topics stay held.

// RecordsLost is the Reason of that hold. The quarantine stores it.
const RecordsLost = "records_lost"

// RecordsLostRefusal explains RecordsLost.
var RecordsLostRefusal = stored.FailureOf(RecordsLost, problem.New(recordsLostText,
	problem.Do("%q publishes the lost events and then these", walpost.Recover).Or("%q publishes only these", walpost.GiveUp)))

const recordsLostText = "Kafka has lost older records of the topic, and newer events wait for them"

var recordsLostHint = problem.Do("run %q to publish the lost events and then the waiting ones", walpost.Recover).
	Or(`for alternatives, see "When Kafka has lost records" in docs/operator-commands.md`)

// Waiting selects the topics that take no records.
type Waiting struct {
	All    bool
	Topics map[string]bool
}

// lossHolds blocks the topics that have lost records. The sink's mutex guards it.
type lossHolds struct {
	topics  topicMap
	holds   *holdSet
	limiter *logLimiter
	refresh chan struct{} // wakes the metadata loop, which quarantines the records of a blocked topic
	resume  func(*topic)  // lets a topic's lanes send again

	selected Waiting
	on       bool // see Quarantine.WaitOnLoss
	moved    bool // another cluster responds, so all topics wait until the next Recover
}

// begin starts over after Recover, with the topics of the lost partitions.
func (w *lossHolds) begin(on bool, lost map[Partition]int64) {
	w.selected, w.on, w.moved = Waiting{}, on, false
	for p := range lost {
		w.add(p.Topic)
	}
	w.applyAll()
}

func (w *lossHolds) has(topic string) bool {
	return w.on && (w.moved || w.selected.All || w.selected.Topics[topic])
}

func (w *lossHolds) add(topic string) {
	if w.selected.Topics == nil {
		w.selected.Topics = make(map[string]bool)
	}
	w.selected.Topics[topic] = true
}

// Wait replaces the topics that wait. A topic with a loss that Lost has not returned yet waits too. It has
// no effect without Quarantine.WaitOnLoss, and has to be repeated after Recover.
func (k *Kafka) Wait(topics Waiting) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.lossHolds.selected
	k.lossHolds.selected = Waiting{topics.All, maps.Clone(topics.Topics)}
	for p := range k.losses.lost {
		k.lossHolds.add(p.Topic)
	}
	if k.lossHolds.selected.All != before.All || !maps.Equal(k.lossHolds.selected.Topics, before.Topics) {
		k.lossHolds.applyAll()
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

// applyAll calls apply for the topics whose partitions are known. updateTopic covers the others.
func (w *lossHolds) applyAll() {
	for _, t := range w.topics {
		if len(t.lanes) > 0 {
			w.apply(t)
		}
	}
}

// apply begins or ends a topic's hold. A hold for another reason takes precedence.
func (w *lossHolds) apply(t *topic) {
	switch waits := w.has(t.name); {
	case waits && t.hold == nil:
		v := client.Verdict{Class: client.Permanent, Reason: RecordsLost, Hint: recordsLostHint}
		w.holds.beginTopic(t, &Hold{Topic: t.name, Partition: -1, Class: v.Class, Reason: v.Reason, Since: time.Now(), Err: failure(t.name, -1, v, recordsLostText)})
		w.limiter.log("waits", zap.WarnLevel, "topic paused: "+recordsLostText, zap.String("topic", t.name), zap.Stringer("hint", v.Hint))
		signal(w.refresh)
	case !waits && t.heldForLoss():
		w.holds.endTopic(t)
		t.partitionsBack = true
		w.resume(t)
	}
}
