package client

import (
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
)

// codes classifies Kafka's error codes ("Error Codes" in the protocol guide). A code that is not listed is Unknown.
// kafka-go's Error.Temporary is too coarse: it is true for a corrupt batch, and false for some transient errors.
// The quarantine stores reasons, so they must not change.
//
// After 3, 6 and 56 the batch may be stored, although these errors usually precede the append. With acks=all a
// broker also returns them if it loses the partition, its leadership or its disk while the appended batch
// waits for the followers (DelayedProduce.tryComplete), and the new leader may have that batch.
var codes = map[int16]Verdict{
	2: {Class: Permanent, Reason: "CORRUPT_MESSAGE",
		Hint: problem.Do("the broker detected a checksum mismatch: check for a faulty network device between walpost and the broker")},
	3: {Class: Passing, Reason: "UNKNOWN_TOPIC_OR_PARTITION", MaybeStored: true, StaleMetadata: true, Hint: problem.Do("create the topic if it does not exist").
		Else("otherwise wait until its metadata has reached all brokers")},
	5: {Class: Passing, Reason: "LEADER_NOT_AVAILABLE", StaleMetadata: true, Hint: problem.Do("start the broker that leads the partition. %s", NoLeaderAdvice)},
	6: Verdict{Class: Passing, Reason: "NOT_LEADER_OR_FOLLOWER", MaybeStored: true, StaleMetadata: true}.ifLasting("check the leader's log, and whether its address (advertised.listeners) points to another broker"),
	7: Verdict{Class: Passing, Reason: "REQUEST_TIMED_OUT", MaybeStored: true, ReplicaTrouble: true}.aboutFollowers("check %s: replication of the partition is too slow"),
	8: {Class: Passing, Reason: "BROKER_NOT_AVAILABLE", StaleMetadata: true, Hint: problem.Do("start the broker, or wait until another one leads the partition")},
	9: Verdict{Class: Passing, Reason: "REPLICA_NOT_AVAILABLE", StaleMetadata: true}.aboutFollowers("start %s"),
	10: {Class: Poison, Reason: "MESSAGE_TOO_LARGE", TooLarge: true,
		Hint: problem.Do("raise max.message.bytes of the topic, set kafka.compression, or make the event smaller at its source")},
	13: {Class: Passing, Reason: "NETWORK_EXCEPTION", MaybeStored: true, StaleMetadata: true, Hint: problem.Do("check the broker's log: it cannot reach another broker")},
	14: {Class: Passing, Reason: "COORDINATOR_LOAD_IN_PROGRESS", Hint: problem.Do("no action is needed: the coordinator is starting")},
	15: {Class: Passing, Reason: "COORDINATOR_NOT_AVAILABLE",
		Hint: problem.Do("check the partitions of __transaction_state; a single-broker cluster needs transaction.state.log.replication.factor=1 " +
			"and transaction.state.log.min.isr=1")},
	16: Verdict{Class: Passing, Reason: "NOT_COORDINATOR"}.ifLasting("check the partitions of __transaction_state"),
	17: {Class: Permanent, Reason: "INVALID_TOPIC_EXCEPTION", Hint: problem.Do("change the topic template or the aggregate type")},
	18: {Class: Poison, Reason: "RECORD_LIST_TOO_LARGE", TooLarge: true, Hint: problem.Do("raise segment.bytes of the topic")},
	19: Verdict{Class: Passing, Reason: "NOT_ENOUGH_REPLICAS", ReplicaTrouble: true, StaleMetadata: true}.aboutFollowers(tooFewReplicas),
	20: Verdict{Class: Passing, Reason: "NOT_ENOUGH_REPLICAS_AFTER_APPEND", MaybeStored: true, ReplicaTrouble: true, StaleMetadata: true}.aboutFollowers(tooFewReplicas),
	26: {Class: Permanent, Reason: "INVALID_SESSION_TIMEOUT",
		Hint: problem.Do("set group.min.session.timeout.ms of the brokers to 10000 or less, and group.max.session.timeout.ms to 10000 or more, and restart them")},
	29: {Class: Permanent, Reason: "TOPIC_AUTHORIZATION_FAILED", Hint: problem.Do("grant WRITE and DESCRIBE on the topic to walpost's principal")},
	31: {Class: Permanent, Reason: "CLUSTER_AUTHORIZATION_FAILED", Hint: problem.Do("grant WRITE on a topic, or IDEMPOTENT_WRITE on the cluster, to walpost's principal")},
	32: {Class: Poison, Reason: "INVALID_TIMESTAMP", Hint: problem.Do("the record is too old or too new for the topic: raise its message.timestamp.before.max.ms or " +
		"message.timestamp.after.max.ms; brokers before Kafka 3.6 have message.timestamp.difference.max.ms instead")},
	33: {Class: Permanent, Reason: "UNSUPPORTED_SASL_MECHANISM", Hint: problem.Do("set kafka.sasl.mechanism to one that the broker enables")},
	34: {Class: Permanent, Reason: "ILLEGAL_SASL_STATE", Hint: problem.Do("this listener does not use SASL: use the SASL listener's port, or remove kafka.sasl")},
	35: {Class: Permanent, Reason: "UNSUPPORTED_VERSION", Hint: problem.Do("upgrade the brokers to Kafka 2.8 or later").
		Or("if they already run it, raise inter.broker.protocol.version to 2.8 or later and restart them")},
	36: {Class: Permanent, Reason: "TOPIC_ALREADY_EXISTS", Hint: problem.If("this persists",
		"start the brokers that are down: Kafka needs them to finish deleting the topic. walpost then creates it")},
	37: {Class: Permanent, Reason: "INVALID_PARTITIONS", Hint: problem.Do("correct topics.partitions")},
	38: {Class: Permanent, Reason: "INVALID_REPLICATION_FACTOR", Hint: problem.Do("correct topics.replication_factor: it must not exceed the number of brokers")},
	39: {Class: Permanent, Reason: "INVALID_REPLICA_ASSIGNMENT", Hint: problem.Do("correct topics.replication_factor and topics.partitions, or create the topic by hand")},
	40: {Class: Permanent, Reason: "INVALID_CONFIG", Hint: problem.Do("correct topics.configs")},
	41: Verdict{Class: Passing, Reason: "NOT_CONTROLLER", StaleMetadata: true}.ifLasting("check the broker logs: the cluster has no active controller"),
	42: {Class: Permanent, Reason: "INVALID_REQUEST", Hint: problem.Do("create the topic by hand").
		Or("if it already exists, please report this as a bug, with the broker's log")},
	43: {Class: Permanent, Reason: "UNSUPPORTED_FOR_MESSAGE_FORMAT",
		Hint: problem.Do("raise message.format.version of the topic to 0.11 or later, or log.message.format.version of the brokers if the topic does not set it")},
	44: {Class: Permanent, Reason: "POLICY_VIOLATION", Hint: problem.Do("the cluster's create.topic.policy refuses the topic: create it by hand")},
	45: {Class: Permanent, Reason: "OUT_OF_ORDER_SEQUENCE_NUMBER", SequenceLost: true,
		Hint: problem.Do("no action is needed: walpost starts a new producer epoch; please report this if it recurs")},
	46: {Class: Permanent, Reason: "DUPLICATE_SEQUENCE_NUMBER", SequenceLost: true,
		Hint: problem.Do("no action is needed: walpost starts a new producer epoch; please report this if it recurs")},
	47: {Class: Fenced, Reason: "INVALID_PRODUCER_EPOCH", Hint: problem.Do("another relay of the same slot has taken over")},
	48: {Class: Permanent, Reason: "INVALID_TXN_STATE", SequenceLost: true,
		Hint: problem.Do("no action is needed: walpost starts a new producer epoch; please report this if it recurs")},
	49: {Class: Permanent, Reason: "INVALID_PRODUCER_ID_MAPPING", SequenceLost: true,
		Hint: problem.Do("no action is needed: walpost continues with a new producer id or epoch; please report this if it recurs")},
	51: Verdict{Class: Passing, Reason: "CONCURRENT_TRANSACTIONS"}.ifLasting("start the brokers that host the partitions of the last transaction, or lower min.insync.replicas of their topics to the number of remaining replicas"),
	53: {Class: Permanent, Reason: "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", Hint: problem.Do("grant WRITE on walpost's TransactionalId to its principal")},
	54: {Class: Permanent, Reason: "SECURITY_DISABLED", Hint: problem.Do("the broker has no authorizer: create the topic by hand")},
	55: {Class: Permanent, Reason: "OPERATION_NOT_ATTEMPTED", Hint: problem.Do("another request has to succeed first: see the broker's log")},
	56: {Class: Passing, Reason: "KAFKA_STORAGE_ERROR", MaybeStored: true, StaleMetadata: true, Hint: problem.Do("check the disk of the broker that leads the partition")},
	58: {Class: Permanent, Reason: "SASL_AUTHENTICATION_FAILED",
		Hint: problem.Do("check kafka.sasl.username and the password, and that the user has credentials for kafka.sasl.mechanism (each SCRAM " +
			"mechanism has its own)").
			Then("A running relay reloads a password file within a minute; any other change needs a restart")},
	59: {Class: Permanent, Reason: "UNKNOWN_PRODUCER_ID", SequenceLost: true,
		Hint: problem.Do("no action is needed: walpost starts a new producer epoch; please report this if it recurs")},
	70: {Class: Passing, Reason: "FETCH_SESSION_ID_NOT_FOUND", Hint: problem.Do("no action is needed: the request is retried")},
	71: {Class: Passing, Reason: "INVALID_FETCH_SESSION_EPOCH", Hint: problem.Do("no action is needed: the request is retried")},
	72: {Class: Passing, Reason: "LISTENER_NOT_FOUND", StaleMetadata: true,
		Hint: problem.Do("give the partition's leader a listener with the same name as the one that walpost uses")},
	74:  {Class: Passing, Reason: "FENCED_LEADER_EPOCH", StaleMetadata: true, Hint: problem.Do("no action is needed: the leader has changed")},
	75:  {Class: Passing, Reason: "UNKNOWN_LEADER_EPOCH", StaleMetadata: true, Hint: problem.Do("no action is needed: the leader has changed")},
	76:  {Class: Permanent, Reason: "UNSUPPORTED_COMPRESSION_TYPE", Hint: problem.Do("set kafka.compression to one that the topic accepts, such as none or gzip")},
	77:  {Class: Passing, Reason: "STALE_BROKER_EPOCH", StaleMetadata: true, Hint: problem.Do("no action is needed: a broker is starting")},
	78:  Verdict{Class: Passing, Reason: "OFFSET_NOT_AVAILABLE"}.ifLasting(fmt.Sprintf(tooFewReplicas, anyFollowers)).aboutFollowers(unlessItLasts + tooFewReplicas), // a new leader has not heard from its followers yet
	80:  {Class: Passing, Reason: "PREFERRED_LEADER_NOT_AVAILABLE", StaleMetadata: true, Hint: problem.Do("start the broker that leads the partition")},
	83:  {Class: Passing, Reason: "ELIGIBLE_LEADERS_NOT_AVAILABLE", StaleMetadata: true, Hint: problem.Do("start the brokers that host the partition")},
	87:  {Class: Poison, Reason: "INVALID_RECORD", Hint: problem.Do("see the broker's message: a compacted topic needs a key, and a topic that validates records needs a payload that fits its schema")},
	89:  {Class: Passing, Reason: "THROTTLING_QUOTA_EXCEEDED", Hint: problem.Do("raise the quota controller_mutation_rate, or wait")},
	90:  {Class: Fenced, Reason: "PRODUCER_FENCED", Hint: problem.Do("another relay of the same slot has taken over")},
	100: {Class: Passing, Reason: "UNKNOWN_TOPIC_ID", StaleMetadata: true, Hint: problem.Do("no action is needed: the topic was recreated")},
	103: {Class: Passing, Reason: "INCONSISTENT_TOPIC_ID", StaleMetadata: true, Hint: problem.Do("no action is needed: the topic was recreated")},
	106: {Class: Passing, Reason: "FETCH_SESSION_TOPIC_ID_ERROR", StaleMetadata: true, Hint: problem.Do("no action is needed: the topic was recreated")},
}
