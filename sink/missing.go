package sink

import (
	"errors"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/isolation"
	"github.com/walpost/walpost/internal/pg/stored"
)

// The writers of events choose the topics, and can invent any number of them. A missing topic takes some 3 kB here. What keeps
// the order of its records in quarantine is a hash of its name, and that is all that has to stay.

// keptMissing is how many missing topics stay known while no record waits for them.
const keptMissing = 250

// maxProbed is how many unknown topics TopicUsable may add to one metadata refresh. The others are added when the caller
// checks them again. Missing topics are forgotten only after a refresh, and each topic makes it longer, so without a limit
// a slow broker would let the whole quarantine's topics pile up.
const maxProbed = 1000

// shortly is how long a topic may be unknown that was made a moment ago.
const shortly = isolation.NewTopicGrace

// forgetMissing frees the memory of a held topic that has never had a partition, and for which no record waits: when there are
// too many, or the relay does not ask for it any more. What is held stays held. The next record looks its topic up again, as after
// a start. waited says that its records were set aside just now. The mutex is held.
func (k *Kafka) forgetMissing(t *topic, waited bool) {
	if len(t.lanes) > 0 || t.waits() {
		return
	}
	age := time.Since(t.hold.Since) // the relay that has asked for the topic needs some time to see the answer
	tooMany := k.holds.topics > keptMissing && (waited || age > shortly)
	if tooMany || min(age, time.Since(t.asked)) > time.Minute {
		k.holds.topics--
		delete(k.topics, t.name)
		delete(k.quarantine.why, t.name)
	}
}

// creationFailure returns why Kafka refused to create a topic, or nil. Every record that is
// quarantined for the topic carries it: the first ones may leave the quarantine, and the reason alone would
// tell an operator to create the topic.
func (m topicMap) creationFailure(name string) *stored.Failure {
	if t := m[name]; t != nil && t.uncreatable && t.hold != nil {
		if e, ok := errors.AsType[*client.Error](t.hold.Err); ok {
			return FailureOf(e)
		}
	}
	return nil
}
