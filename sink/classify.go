package sink

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// verdict is what one failed attempt means for the batch.
type verdict struct {
	class       Class
	reason      string // short and stable, for metrics and readiness
	maybeStored bool   // the batch may have been stored: only the same records may go again
	tooLarge    bool   // the batch is too large: half of it may pass
	lost        bool   // the broker's idea of our sequence differs: bump the epoch
	refresh     bool   // metadata is stale
	trouble     bool   // the partition's replicas are the problem: keep it out of others' requests
	hint        string // hint for people
}

// NotRegistered is the Reason of a hold while the checkpoint cannot be written. Kafka is not at fault.
const NotRegistered = "checkpoint"

// Reasons for which a record is refused, and on which other packages act. The quarantine stores them, so they never change.
const (
	MessageTooLarge        = "MESSAGE_TOO_LARGE"
	RecordListTooLarge     = "RECORD_LIST_TOO_LARGE"
	RequestTooLarge        = "REQUEST_TOO_LARGE"
	InvalidTimestamp       = "INVALID_TIMESTAMP"
	InvalidRecord          = "INVALID_RECORD"
	TopicDenied            = "TOPIC_AUTHORIZATION_FAILED"
	UnsupportedCompression = "UNSUPPORTED_COMPRESSION_TYPE"
	NoSuchPartition        = "no_such_partition"
)

// codes classifies Kafka's error codes (Kafka documentation, "Error Codes").
// What is not listed is unknown, and so treated like a permanent failure. The
// library's own Error.Temporary is too coarse: it is true for a corrupt batch
// and false for some passing ones.
//
// The outcome of 3, 6 and 56 is unknown although they usually come before the
// append: with acks=all a broker also answers them when it loses the partition,
// its leadership or its disk while the batch, already in its log, waits for the
// followers (DelayedProduce.tryComplete), and the new leader may have it.
var codes = map[int16]verdict{
	2:   {class: Permanent, reason: "CORRUPT_MESSAGE", hint: "the broker found a wrong checksum: look for a faulty network device between here and the broker"},
	3:   {class: Passing, reason: TopicMissing, maybeStored: true, refresh: true, hint: "create the topic if it does not exist; else wait until all brokers know how many partitions it has"},
	5:   {class: Passing, reason: NoLeader, refresh: true, hint: "start the broker that leads the partition. " + WithoutLeader},
	6:   {class: Passing, reason: "NOT_LEADER_OR_FOLLOWER", maybeStored: true, refresh: true, hint: "nothing, unless it lasts: then look whether the address of its leader (advertised.listeners) leads to another broker, and at the leader's log"},
	7:   {class: Passing, reason: "REQUEST_TIMED_OUT", maybeStored: true, trouble: true, hint: "look at the brokers that follow the partition: they do not copy it in time"},
	8:   {class: Passing, reason: "BROKER_NOT_AVAILABLE", refresh: true, hint: "start the broker, or wait until another one leads the partition"},
	9:   {class: Passing, reason: "REPLICA_NOT_AVAILABLE", refresh: true, hint: "start the brokers that follow the partition"},
	10:  {class: Poison, reason: MessageTooLarge, tooLarge: true, hint: "raise max.message.bytes of the topic, or make the event smaller at its source"},
	13:  {class: Passing, reason: "NETWORK_EXCEPTION", maybeStored: true, refresh: true, hint: "look at the log of the broker: it cannot reach another one"},
	14:  {class: Passing, reason: "COORDINATOR_LOAD_IN_PROGRESS", hint: "nothing: the coordinator is starting"},
	15:  {class: Passing, reason: "COORDINATOR_NOT_AVAILABLE", hint: "look at the partitions of __transaction_state; one broker needs transaction.state.log.replication.factor=1 and transaction.state.log.min.isr=1"},
	16:  {class: Passing, reason: "NOT_COORDINATOR", hint: "nothing, unless it lasts: then look at the partitions of __transaction_state"},
	17:  {class: Permanent, reason: "INVALID_TOPIC_EXCEPTION", hint: "change the topic template or the aggregate type"},
	18:  {class: Poison, reason: RecordListTooLarge, tooLarge: true, hint: "raise segment.bytes of the topic"},
	19:  {class: Passing, reason: "NOT_ENOUGH_REPLICAS", trouble: true, refresh: true, hint: toReplicas},
	20:  {class: Passing, reason: "NOT_ENOUGH_REPLICAS_AFTER_APPEND", maybeStored: true, trouble: true, refresh: true, hint: toReplicas},
	26:  {class: Permanent, reason: "INVALID_SESSION_TIMEOUT", hint: "set group.min.session.timeout.ms of the brokers to 10000 or less, and group.max.session.timeout.ms to 10000 or more, and restart them"},
	29:  {class: Permanent, reason: TopicDenied, hint: "grant WRITE and DESCRIBE on the topic to walpost's principal"},
	31:  {class: Permanent, reason: "CLUSTER_AUTHORIZATION_FAILED", hint: "grant WRITE on a topic, or IDEMPOTENT_WRITE on the cluster, to walpost's principal"},
	32:  {class: Poison, reason: InvalidTimestamp, hint: "the record is too old or too new for the topic: raise its message.timestamp.before.max.ms or message.timestamp.after.max.ms; brokers before Kafka 3.6 have message.timestamp.difference.max.ms instead"},
	33:  {class: Permanent, reason: "UNSUPPORTED_SASL_MECHANISM", hint: "set kafka.sasl.mechanism to one that the broker enables"},
	34:  {class: Permanent, reason: "ILLEGAL_SASL_STATE", hint: "this listener does not use SASL: use the SASL listener's port, or remove kafka.sasl"},
	35:  {class: Permanent, reason: "UNSUPPORTED_VERSION", hint: "where the brokers are Kafka 2.8 or later, raise their inter.broker.protocol.version to 2.8 or later, and restart them; else upgrade them"},
	36:  {class: Permanent, reason: "TOPIC_ALREADY_EXISTS", hint: "nothing if it passes, as on a slow broker. If it lasts, start the brokers that are away: Kafka deletes the topic, and cannot end that without them; then walpost makes it"},
	37:  {class: Permanent, reason: "INVALID_PARTITIONS", hint: "correct topics.partitions"},
	38:  {class: Permanent, reason: "INVALID_REPLICATION_FACTOR", hint: "correct topics.replication_factor: it may not exceed the number of brokers"},
	39:  {class: Permanent, reason: "INVALID_REPLICA_ASSIGNMENT", hint: "correct topics.replication_factor and topics.partitions, or create the topic by hand"},
	40:  {class: Permanent, reason: "INVALID_CONFIG", hint: "correct topics.configs"},
	41:  {class: Passing, reason: "NOT_CONTROLLER", refresh: true, hint: "nothing, unless it lasts: then the cluster has no controller, so look at the log of the brokers"},
	42:  {class: Permanent, reason: "INVALID_REQUEST", hint: "create the topic by hand; if it is there, please report this, with the broker's log"},
	43:  {class: Permanent, reason: "UNSUPPORTED_FOR_MESSAGE_FORMAT", hint: "raise message.format.version of the topic to 0.11 or later; where the topic does not set it, log.message.format.version of the brokers"},
	44:  {class: Permanent, reason: "POLICY_VIOLATION", hint: "the cluster's create.topic.policy refuses the topic: create it by hand"},
	45:  {class: Permanent, reason: "OUT_OF_ORDER_SEQUENCE_NUMBER", lost: true, hint: "nothing: a new epoch of the producer begins; please report it if it comes again"},
	46:  {class: Permanent, reason: "DUPLICATE_SEQUENCE_NUMBER", lost: true, hint: "nothing: a new epoch of the producer begins; please report it if it comes again"},
	47:  {class: Fenced, reason: "INVALID_PRODUCER_EPOCH", hint: "another relay of the same slot has taken over"},
	48:  {class: Permanent, reason: "INVALID_TXN_STATE", lost: true, hint: "nothing: a new epoch of the producer begins; please report it if it comes again"},
	49:  {class: Permanent, reason: "INVALID_PRODUCER_ID_MAPPING", lost: true, hint: "nothing: walpost goes on with a new producer id, or a new epoch; please report it if it comes again"},
	51:  {class: Passing, reason: "CONCURRENT_TRANSACTIONS", hint: "nothing, unless it lasts: then start the brokers that have the partitions of the last transaction, or lower min.insync.replicas of their topics to the number of replicas that are left"},
	53:  {class: Permanent, reason: "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", hint: "grant WRITE on walpost's TransactionalId to its principal"},
	54:  {class: Permanent, reason: "SECURITY_DISABLED", hint: "the broker has no authorizer: create the topic by hand"},
	55:  {class: Permanent, reason: "OPERATION_NOT_ATTEMPTED", hint: "another request has to succeed first: see the broker's log"},
	56:  {class: Passing, reason: "KAFKA_STORAGE_ERROR", maybeStored: true, refresh: true, hint: "look at the disk of the broker that leads the partition"},
	58:  {class: Permanent, reason: "SASL_AUTHENTICATION_FAILED", hint: "check kafka.sasl.username and the password, and that the user has a password for kafka.sasl.mechanism: each SCRAM mechanism has its own; a relay that runs reads a password file again within a minute, and needs a restart for any other change"},
	59:  {class: Permanent, reason: "UNKNOWN_PRODUCER_ID", lost: true, hint: "nothing: a new epoch of the producer begins; please report it if it comes again"},
	70:  {class: Passing, reason: "FETCH_SESSION_ID_NOT_FOUND", hint: "nothing: it is asked again"},
	71:  {class: Passing, reason: "INVALID_FETCH_SESSION_EPOCH", hint: "nothing: it is asked again"},
	72:  {class: Passing, reason: "LISTENER_NOT_FOUND", refresh: true, hint: "give the broker that leads the partition a listener of the name that this one has"},
	74:  {class: Passing, reason: "FENCED_LEADER_EPOCH", refresh: true, hint: "nothing: the leader has changed"},
	75:  {class: Passing, reason: "UNKNOWN_LEADER_EPOCH", refresh: true, hint: "nothing: the leader has changed"},
	76:  {class: Permanent, reason: UnsupportedCompression, hint: "set kafka.compression to one that the topic accepts, such as none or gzip"},
	77:  {class: Passing, reason: "STALE_BROKER_EPOCH", refresh: true, hint: "nothing: a broker is starting"},
	78:  {class: Passing, reason: NoEnd, hint: "nothing, unless it lasts: then start the brokers that follow the partition, or lower min.insync.replicas of the topic to the number of replicas that are left"}, // a new leader does not know how far its followers are
	80:  {class: Passing, reason: "PREFERRED_LEADER_NOT_AVAILABLE", refresh: true, hint: "start the broker that leads the partition"},
	83:  {class: Passing, reason: "ELIGIBLE_LEADERS_NOT_AVAILABLE", refresh: true, hint: "start the brokers that have the partition"},
	87:  {class: Poison, reason: InvalidRecord, hint: "a compacted topic refuses records without a key: give each event an aggregate id"},
	89:  {class: Passing, reason: "THROTTLING_QUOTA_EXCEEDED", hint: "raise the quota controller_mutation_rate, or wait"},
	90:  {class: Fenced, reason: "PRODUCER_FENCED", hint: "another relay of the same slot has taken over"},
	100: {class: Passing, reason: "UNKNOWN_TOPIC_ID", refresh: true, hint: "nothing: the topic was made anew"},
	103: {class: Passing, reason: "INCONSISTENT_TOPIC_ID", refresh: true, hint: "nothing: the topic was made anew"},
	106: {class: Passing, reason: "FETCH_SESSION_TOPIC_ID_ERROR", refresh: true, hint: "nothing: the topic was made anew"},
}

// verdictOf is the row of codes for an error that walpost names itself.
func verdictOf(code kafka.Error) verdict { return codes[int16(code)] }

// Answered says whether the reason of a hold is an error code of Kafka, which only a broker that can be reached gives.
func Answered(reason string) bool {
	for _, v := range codes {
		if v.reason == reason {
			return true
		}
	}
	return false
}

// What holds records without an error of the cluster.
var (
	noLeader        = verdictOf(kafka.LeaderNotAvailable)
	noAnswer        = verdict{class: Passing, reason: "no_answer", maybeStored: true, refresh: true, hint: "look at the broker's log, and please report it"}
	wrongAnswer     = verdict{class: Passing, reason: "wrong_answer", maybeStored: true, refresh: true, hint: "check that kafka.brokers and the broker's advertised.listeners lead to a broker, with nothing between that changes its answers; please report it if they do"}
	noProducers     = verdict{class: Permanent, reason: "no_idempotent_producers", hint: "use a Kafka, or a tier of the service, that has idempotent producers: walpost needs them"}
	noSuchPartition = verdict{class: Poison, reason: NoSuchPartition, hint: "correct the partition column, or add partitions to the topic"}
	notRegistered   = verdict{class: Passing, reason: NotRegistered, hint: "let walpost write the tables walpost.checkpoint and walpost.checkpoint_offset: something locks them, or the disk is full"}
	foreignCluster  = verdict{class: Passing, reason: "another_kafka", refresh: true, hint: "make the name lead to the cluster again; where a new one takes its place for good, stop the old one, and wait: walpost publishes there soon, and shows what is missing"}
	movedAway       = verdict{class: Passing, reason: Moved, hint: "restart walpost to publish to the new cluster: it shows what is missing there; if you have not moved, make the addresses lead to the cluster of before"}
	twoClusters     = verdict{class: Permanent, reason: "two_clusters", hint: "name the brokers of one cluster in kafka.brokers"}
	throttled       = verdict{class: Passing, reason: Throttled, hint: "raise the quota of walpost's principal or client id: producer_byte_rate, or request_percentage; the wait that the broker has announced goes on after that: restart walpost to end it"}
	throttledReads  = verdict{class: Passing, reason: Throttled, hint: "raise the quota of walpost's principal or client id: consumer_byte_rate, or request_percentage"}
)

// classify reads an error of the client library. Transport errors say nothing
// about the outcome unless the request cannot have left.
func classify(err error) verdict {
	var ke kafka.Error
	var dns *net.DNSError
	var quota *quotaError
	var wrong *responsecheck.Error
	var foreign *foreignError
	var certificate *certificateError
	var noToken *tokenError
	var refusedToken *tokenRefusedError
	switch {
	case errors.As(err, &noToken):
		return noToken.verdict()
	case errors.As(err, &refusedToken):
		return refusedToken.verdict()
	case errors.As(err, &foreign):
		return foreignCluster
	case errors.Is(err, errNoProducers):
		return noProducers
	case errors.As(err, &wrong):
		return wrongAnswer
	case errors.As(err, &quota):
		return throttledReads
	case errors.As(err, &ke):
		if v, ok := codes[int16(ke)]; ok {
			return v
		}
		return verdict{class: Unknown, reason: "KAFKA_ERROR_" + strconv.Itoa(int(ke)), maybeStored: true,
			hint: "look at the broker's log for this answer, and please report it"}
	case errors.Is(err, errNoBrokers):
		return verdict{class: Passing, reason: "no_brokers", refresh: true,
			hint: "nothing if it has just started; else its controller does not reach it: check advertised.listeners of that broker, and look at the controller's log"}
	case errors.As(err, &certificate):
		return verdict{class: Permanent, reason: "tls", maybeStored: true, hint: certificate.Hint()}
	case isTLS(err):
		return verdict{class: Permanent, reason: "tls", maybeStored: true, hint: "check kafka.tls: the CA, the server name and the listener's port; after \"remote error\" the broker may want a client certificate: kafka.tls.cert_file and key_file, from an issuer that its truststore has"}
	case errors.As(err, &dns):
		return verdict{class: Passing, reason: "dns", refresh: true, hint: "make the name known here, or correct it: it stands in kafka.brokers or in the broker's advertised.listeners"}
	case errors.Is(err, syscall.ECONNREFUSED):
		return verdict{class: Passing, reason: "connection_refused", refresh: true, hint: "check that the broker runs, and that kafka.brokers and the broker's advertised.listeners name a listener of it; if it has left for good, name other brokers in kafka.brokers, and restart walpost"}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return verdict{class: Passing, reason: "connection", maybeStored: true, refresh: true,
			hint: "if this lasts, " + silentBroker + "; if it has never answered, " + wrongListener}
	default:
		return verdict{class: Passing, reason: "connection", maybeStored: true, refresh: true, hint: "if this lasts, " + wrongListener + connectionLimit}
	}
}

// undialed says of a reason that no connection was made.
func undialed(reason string) bool { return reason == "dns" || reason == "connection_refused" }

// closedNowAndThen comes before the hint for a connection that a broker has closed, while the cluster answers.
const closedNowAndThen = "nothing if it passes: a broker closes a connection that is idle, or whose login has expired (connections.max.reauth.ms), and walpost makes a new one. If it lasts: "

const silentBroker = "look whether the broker hangs, or the network drops its packets (if it is only slow, raise kafka.request_timeout)"

// lacksListener is for a broker that the cluster does not name. It names only those that have the listener at which it was asked.
const lacksListener = "give it a listener of the same name as the one that walpost uses (listeners, advertised.listeners)"

// WithoutLeader ends a hint for a partition without a leader, where its brokers are not known. toLeader names them.
const WithoutLeader = "kafka-topics.sh --describe --unavailable-partitions names the brokers of a partition without a leader. " +
	"If the leader runs, " + lacksListener + ". Only if their data is gone for good, " +
	"start an empty broker with the same id, and let it lead (kafka-leader-election.sh --election-type unclean)"

const connectionLimit = "; or the broker allows no more connections: raise its max.connections or max.connections.per.ip"

const wrongListener = "the listener may expect TLS or SASL, or none where they are set (kafka.tls, kafka.sasl); or the port is that of a controller, and not of a broker"

// notRegisteredFor is notRegistered with the error's own hint where the server is gone: no lock and no disk is at fault then.
func notRegisteredFor(err error) verdict {
	v := notRegistered
	var hinted interface{ Hint() string }
	if errors.Is(err, net.ErrClosed) && errors.As(err, &hinted) && hinted.Hint() != "" {
		v.hint = hinted.Hint()
	}
	return v
}

// IsPassing says whether Kafka may answer otherwise later, with nothing changed.
func IsPassing(err error) bool { return classify(err).class == Passing }

// IsDenied says that Kafka has refused because walpost's principal lacks a right.
func IsDenied(err error) bool {
	return errors.Is(err, kafka.TopicAuthorizationFailed) || errors.Is(err, kafka.ClusterAuthorizationFailed)
}

func isTLS(err error) bool {
	var verification *tls.CertificateVerificationError
	var authority x509.UnknownAuthorityError
	var host x509.HostnameError
	var record tls.RecordHeaderError
	var alert tls.AlertError
	var op *net.OpError
	return errors.As(err, &verification) || errors.As(err, &authority) || errors.As(err, &host) ||
		errors.As(err, &record) || errors.As(err, &alert) ||
		errors.As(err, &op) && op.Op == "remote error" ||
		strings.Contains(err.Error(), "expecting TLS")
}

// DeliveryError says why a record, a partition or a topic does not move.
type DeliveryError struct {
	Topic     string // empty: the whole cluster
	Partition int32  // -1: the whole topic
	Class     Class
	Reason    string
	Detail    string // the broker's or the library's words
	HintText  string

	// Way is a copy of HintText.
	//
	// Deprecated: Use HintText or Hint.
	Way string
}

func (e *DeliveryError) Error() string {
	where := "kafka"
	switch {
	case e.Topic != "" && e.Partition >= 0:
		where = fmt.Sprintf("topic %q partition %d", e.Topic, e.Partition)
	case e.Topic != "":
		where = fmt.Sprintf("topic %q", e.Topic)
	}
	if e.Detail == "" || e.Detail == e.Reason {
		return where + ": " + e.Reason
	}
	return where + ": " + e.Detail + " (" + e.Reason + ")"
}

// Hint is what to do about it; it may be empty.
func (e *DeliveryError) Hint() string { return cmp.Or(e.HintText, e.Way) }

func failure(topic string, partition int32, v verdict, detail string) *DeliveryError {
	return &DeliveryError{Topic: topic, Partition: partition, Class: v.class, Reason: v.reason, Detail: detail, HintText: v.hint, Way: v.hint}
}
