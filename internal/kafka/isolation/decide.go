package isolation

import "time"

// Decision is what the sink does with the records of a blocked topic or partition.
type Decision uint8

// The decisions.
const (
	Wait Decision = iota
	QuarantineTopic
	QuarantinePartition
)

const (
	// NewTopicGrace is how long brokers may not know a topic that was just created.
	NewTopicGrace = time.Second
	// manyTopics is more than an operator has just created, so they get no grace.
	manyTopics = 100
)

// Decide returns what to do about one blocked topic or partition. The sink calls it after each
// metadata refresh, and with Blocked.EventQuarantined before it quarantines a single event.
func Decide(f *Facts) Decision {
	b := &f.Blocked
	switch {
	case b.EventQuarantined:
		if b.TopicQuarantined || f.topicNameTrusted() {
			return QuarantineTopic
		}
	case f.Limits.Timeout == 0:
	case b.TopicWide:
		if f.overdue() || f.Others.TopicAccepts && (f.refusedTooLong() || f.delaysRestart() || f.hugeRecordRefused()) {
			return QuarantineTopic
		}
	case f.partitionExempt():
	case f.overdue(), f.timedOut() && f.partitionAtFault(), f.partitionFillsBuffer():
		return QuarantinePartition
	}
	return Wait
}

// topicNameTrusted reports whether this process has delivered to a topic that still works. Until
// then the configuration may produce wrong names, and a quarantined event could only ever be
// published under its wrong name.
func (f *Facts) topicNameTrusted() bool { return f.Sink.HasAcked && f.Others.TopicAccepts }

// age is the time blocked, not counting an outage, during which nothing could be delivered anywhere.
func (f *Facts) age() time.Duration { return min(f.Blocked.For, f.Sink.ClusterUpFor) }

// timedOut reports whether the wait is over. A shutdown does not wait for a refusal. It does wait
// for one election after a transient failure, or a broker that has just come back would have all its
// records quarantined.
func (f *Facts) timedOut() bool {
	timeout := f.Limits.Timeout
	switch {
	case f.Sink.Stopping && f.Blocked.Refused:
		timeout = min(timeout, time.Nanosecond)
	case f.Sink.Stopping:
		timeout = min(timeout, f.Limits.Election)
	}
	return !f.Sink.Outage && f.age() > timeout
}

// overdue joins the rules that topics and partitions share. A quarantined topic has had its time.
// A release needs no evidence from other partitions, because all other releases wait for it.
func (f *Facts) overdue() bool {
	return f.Blocked.TopicQuarantined ||
		f.timedOut() && (f.ackedMeanwhile() || f.stallsCaller() || f.Blocked.Releasing) ||
		f.refusalFillsBuffer()
}

// ackedMeanwhile reports whether Kafka has accepted other records since the first failure.
func (f *Facts) ackedMeanwhile() bool { return f.Sink.SinceLastAck < f.age() }

// stallsCaller reports whether the caller waits for these records. No new acknowledgement can arrive
// then, so a healthy partition is evidence enough, and a blocking caller needs none for a refusal.
func (f *Facts) stallsCaller() bool {
	callerWaits := f.Sink.Blocking || f.Sink.Settling || f.Blocked.Awaited
	return callerWaits && f.Others.Healthy || f.Sink.Blocking && f.Blocked.Refused
}

// refusalFillsBuffer reports whether refused records keep working topics from getting any. Only a
// topic that may have just been created is worth waiting for then.
func (f *Facts) refusalFillsBuffer() bool {
	full := f.Sink.BufferFullAtStart && !f.Sink.Outage
	graceOver := f.Others.BlockedTopics > manyTopics || f.age() > min(f.Limits.Timeout, NewTopicGrace)
	return f.Blocked.Refused && full && f.Others.TopicAccepts && graceOver
}

// refusedTooLong covers a quiet outbox, where no other event arrives to be acknowledged.
func (f *Facts) refusedTooLong() bool { return f.Blocked.Refused && f.timedOut() }

// delaysRestart reports whether refused records must go before the timeout. The slot cannot advance
// past them, so after a crash the next relay reads all later events again while new ones wait.
func (f *Facts) delaysRestart() bool {
	b := &f.Blocked
	if !b.Refused || !b.Queued || b.Sending || f.Sink.Outage || f.age() <= NewTopicGrace {
		return false
	}
	muchToReplay := f.Sink.HasAcked && b.SettledSince > f.Limits.BufferBytes
	// If every restarted relay waited for the whole timeout, the slot might never advance.
	predecessorWaited := b.OldestCommit < f.Sink.PredecessorCommit
	return muchToReplay || predecessorWaited
}

// hugeRecordRefused gives a huge record no time: the next huge one would find no room, and all other
// events would wait behind that one.
func (f *Facts) hugeRecordRefused() bool { return f.Blocked.Refused && f.Blocked.HugeRecord }

// partitionExempt lists the cases in which a partition is never quarantined.
func (f *Facts) partitionExempt() bool {
	b := &f.Blocked
	return b.Poison || b.Nonexistent || // the sink quarantines such records one by one
		b.Sending || // the sender owns the queue
		b.Throttled || // a quota slows all partitions alike
		b.PartitionCountUnsure // in a few seconds the records may belong to other partitions
}

// partitionAtFault reports whether the failure is the partition's rather than the cluster's.
func (f *Facts) partitionAtFault() bool {
	return f.Blocked.Leaderless && f.Others.HasLeader || f.ackedMeanwhile()
}

// partitionFillsBuffer reports whether the partition must go before the timeout because nothing else
// can be delivered.
func (f *Facts) partitionFillsBuffer() bool {
	full := f.Sink.BufferFull && !f.Sink.Outage
	return full && f.outlastsFailover() && (f.partitionAtFault() || f.healthierPartitionExists())
}

// outlastsFailover reports whether the failure is older than an election or a broker's death explains.
func (f *Facts) outlastsFailover() bool {
	limit := f.Limits.Failover
	if f.Blocked.Leaderless {
		limit = f.Limits.Election
	}
	limit = min(limit, f.Limits.Timeout)
	return f.age() > limit && f.Blocked.SinceLeaderChange > limit
}

// healthierPartitionExists stands in for an acknowledgement, which a full buffer prevents. It reports
// whether a healthy partition has what the blocked one lacks.
func (f *Facts) healthierPartitionExists() bool {
	switch b := &f.Blocked; {
	case !b.BrokerAnswered:
		return f.Others.HealthyOtherLeader
	case b.ReplicaLags:
		return f.Others.HealthyInSync
	default: // with all replicas in sync, the topic has fewer than its min.insync.replicas
		return b.TooFewReplicas && f.Others.HealthyInSyncOtherTopic
	}
}
