package sink

import (
	"fmt"
	"time"
)

// obstacle is why the records of a partition are not sent now.
type obstacle uint8

// In the order in which they are looked for.
const (
	noObstacle obstacle = iota

	// Of the lane. It is in no broker's list. What ends the obstacle offers it again.
	partitionMissing
	countUnsure // its records may belong into other partitions; ended by updateTopic
	topicHeld   // one unknown topic would fail the whole request; ended by updateTopic
	leaderMissing
	unregistered  // the successor would not know that we wrote this partition; ended by onRegistered
	endsUnchecked // the topic may have lost records; ended by prechecker.finish

	// Of the broker. The lane stays in its list. What ends the obstacle wakes the senders.
	suspended // see SendUntil
	sessionMissing
	epochWanted
	addressUnsure
	overQuota
	brokerBusy
)

var obstacleTexts = [...]string{
	partitionMissing: "the topic has no such partition",
	countUnsure:      "the topic's partition count is changing",
	topicHeld:        "the topic is blocked",
	leaderMissing:    "it has no leader",
	unregistered:     "it is not in the checkpoint yet",
	endsUnchecked:    "walpost has not yet checked whether the topic still has its records",
	suspended:        "there is no fence, and the relay does not know whether it has a successor",
	sessionMissing:   "the cluster has not assigned a producer id yet",
	epochWanted:      "the cluster has not assigned a new producer epoch yet",
	addressUnsure:    "a connection was closed, and the cluster has not confirmed the broker's address yet",
	overQuota:        "the broker throttles walpost",
	brokerBusy:       "the broker has not responded to an earlier request yet",
}

func (o obstacle) String() string { return obstacleTexts[o] }

// obstacle says why a lane may not send. Put a new rule into one of its two halves: offer asks the first when
// a record comes, and a sender asks both when it is free. The mutex is held.
func (k *Kafka) obstacle(l *lane) obstacle {
	b, o := k.laneObstacle(l)
	if o == noObstacle {
		o = k.brokerObstacle(b, l.troubled)
	}
	return o
}

// laneObstacle is the half of obstacle that looks at partition and topic. Without an obstacle it gives the leader. The mutex is held.
func (k *Kafka) laneObstacle(l *lane) (*broker, obstacle) {
	leader := k.brokers[l.leader]
	switch t := l.topic; {
	case l.noPartition:
		return nil, partitionMissing
	case (t.repartitioning || t.countDoubted) && l.maybeStored == 0: // a batch that may have been stored goes again all the same
		return nil, countUnsure
	case t.hold != nil:
		return nil, topicHeld
	case leader == nil:
		return nil, leaderMissing
	case !k.progress.mayWrite(l):
		return nil, unregistered
	case t.precheck.due && k.lossHolds.on:
		return nil, endsUnchecked
	}
	return leader, noObstacle
}

// brokerObstacle is the half of obstacle that is the same for all healthy, or all troubled, lanes of a broker. The mutex is held.
func (k *Kafka) brokerObstacle(b *broker, troubled bool) obstacle {
	switch {
	case k.isSuspended():
		return suspended
	case !k.session.current.known:
		return sessionMissing
	case k.session.wantsEpoch:
		return epochWanted
	case b.doubtful:
		return addressUnsure
	case time.Now().Before(b.throttled):
		return overQuota
	case !troubled && !b.open():
		return brokerBusy
	}
	return noObstacle
}

// whyNotSent names a partition whose records are not sent, and says why; empty: there is none. Of several
// it takes the same one each time. It looks at all lanes. The mutex is held.
func (k *Kafka) whyNotSent() string {
	var first *lane
	var why obstacle
	for _, t := range k.topics {
		for _, l := range t.lanes {
			if l.queue.count == 0 || l.state == sending || first != nil && first.topic.name <= t.name {
				continue
			}
			if o := k.obstacle(l); o != noObstacle {
				first, why = l, o
			}
		}
	}
	if first == nil {
		return ""
	}
	return fmt.Sprintf("cannot send to partition %d of topic %s: %s", first.partition, first.topic.name, why)
}
