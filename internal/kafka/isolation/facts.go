package isolation

import "time"

// Facts describe one blocked topic or partition and its surroundings at one moment.
type Facts struct {
	Blocked Blocked
	Others  Others
	Sink    Sink
	Limits  Limits
}

// Blocked describes the topic or partition that accepts no records.
type Blocked struct {
	For time.Duration // since its first failure

	// The last failure.
	TopicWide      bool // it concerns the whole topic, such as a missing topic or ACL
	Refused        bool // it is not transient: somebody has to change something
	Poison         bool // Kafka refuses one record, not the partition
	Throttled      bool // it is due to a quota
	BrokerAnswered bool // it is an error code, so the leader is reachable
	TooFewReplicas bool // it is NOT_ENOUGH_REPLICAS

	// The topic.
	TopicQuarantined     bool // it is quarantined already
	EventQuarantined     bool // the sink is about to quarantine one of its events; see Decide
	Awaited              bool // the caller submits nothing until this topic's records are settled
	Releasing            bool // records are being released to it from the quarantine
	PartitionCountUnsure bool // the cluster reports another partition count, which is not trusted yet

	// The partition.
	Nonexistent       bool // the topic has no partition with this number
	Leaderless        bool
	ReplicaLags       bool // a replica is out of sync
	SinceLeaderChange time.Duration

	// The queued records.
	Sending      bool   // a batch is in a request
	Queued       bool   // there is at least one
	OldestCommit uint64 // the commit position of the first
	HugeRecord   bool   // one exceeds 1 MiB and waits for the topic's metadata
	SettledSince int64  // bytes that the sink has settled since the first failure
}

// Others describes the rest of the cluster. A partition is healthy if it has acknowledged records,
// has a leader, and is neither blocked nor quarantined.
type Others struct {
	// TopicAccepts means that a topic has acknowledged records, is not quarantined, and has no
	// partition in trouble. Before the first acknowledgement, it is enough that an earlier relay has
	// written to this cluster.
	TopicAccepts bool

	HasLeader          bool // some partition has a leader
	Healthy            bool // some partition is healthy
	HealthyOtherLeader bool // a healthy partition has another leader than the blocked one
	// HealthyInSync means that a healthy partition has a follower in sync, or needs none.
	HealthyInSync           bool
	HealthyInSyncOtherTopic bool // the same, outside the blocked partition's topic
	BlockedTopics           int  // how many topics are blocked as a whole
}

// Sink describes the sink and what its caller is doing.
type Sink struct {
	Outage       bool          // no broker answers
	ClusterUpFor time.Duration // since the last outage
	HasAcked     bool          // Kafka has acknowledged a record of this process
	SinceLastAck time.Duration

	// The sink decides on all blocked topics and partitions in one pass, and quarantining one changes
	// the buffer. So the state at the start of the pass is a fact of its own.
	BufferFull        bool
	BufferFullAtStart bool

	// PredecessorCommit is the newest commit position that was replayed and found in Kafka.
	PredecessorCommit uint64

	Settling bool // the caller submits nothing until everything in flight is settled
	Blocking bool // like Settling, and elapsed time alone is enough to quarantine a refusal
	Stopping bool // the relay is shutting down
}

// Limits are the configured bounds.
type Limits struct {
	Timeout     time.Duration // how long to wait before quarantining; zero means forever
	Election    time.Duration // how long a leader election may take
	Failover    time.Duration // how long the cluster may take to replace a dead leader
	BufferBytes int64
}
