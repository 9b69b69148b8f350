package sink

import (
	"context"
	"math"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// ByKey as a Record's Partition means: the partition that Options.Partitioner
// chooses for the key. A record without a key goes where
// the empty key goes, so that all keyless records of a topic keep their order.
const ByKey int32 = -1

// Unasked as the Source in a Tag means: the configuration does not ask for the record. When Kafka refuses it, it says nothing
// of the configuration, and later ones of its key do not wait for it.
const Unasked = math.MaxUint32

// Tag is the caller's name for a record; it comes back in the Ack.
type Tag struct {
	Tx      uint32 // the transaction, as the caller names it
	Source  uint32 // the table, or Unasked
	Ordinal uint32 // the position inside the transaction
	// Commit orders transactions: it never decreases from Submit to Submit.
	Commit uint64
}

// Header is a record header.
type Header = codec.Header

// Record is what is to be delivered. Submit copies it: the caller may reuse
// every slice as soon as Submit has returned.
type Record struct {
	Topic     string
	Partition int32 // ByKey, a result of Spread, or a fixed partition
	Key       []byte
	Value     []byte // nil is a tombstone
	Headers   []Header
	Time      time.Time // record timestamp, sent as milliseconds
	Dated     bool      // the application has chosen Time: it is sent as it is, or not at all
	Tag       Tag
	// Committed is when the transaction was committed, or for a row of a table, when the server wrote it. It is zero
	// if that is not known. An older record is no copy of this one.
	Committed time.Time
}

// Ack says that N records of transaction Tx are settled: all in-sync replicas
// have them, or they are in quarantine.
type Ack struct {
	Tx    uint32
	N     int
	Topic string
	// AlreadyInKafka says that they were there before: a predecessor had sent them.
	AlreadyInKafka bool
	// Quarantined says that they are not in Kafka, but kept.
	Quarantined bool
}

// Sink delivers records and keeps the order of Submit per partition.
//
// Delivery is at-least-once within the sink's life: a record is acked exactly
// once, after it is durable, or never. A sink does not drop, and it does not
// give up on a passing fault; what it cannot deliver it sets aside, with the
// later records of its key, or it holds the partition, and Status says why.
type Sink interface {
	// Run delivers until ctx ends and returns nil then; any other error is
	// fatal (another relay of the same slot fenced this one, an invariant broke). Run is
	// called once. When it has returned, the only acks that still come are those
	// that Submit makes itself, of what is in Kafka already.
	Run(ctx context.Context) error
	// Submit hands over one record. It blocks while the sink holds as many
	// bytes as it may, which is the relay's back-pressure, and returns early
	// only with ctx's error. One goroutine calls it.
	Submit(ctx context.Context, r *Record) error
	// Status is a snapshot for people and probes; safe for concurrent use.
	Status() Status
}

// Class is what can be done about a failed delivery.
type Class = client.Class

// The classes of failures.
const (
	Passing   = client.Passing
	Poison    = client.Poison
	Permanent = client.Permanent
	Fenced    = client.Fenced
)

// Status of a sink.
type Status struct {
	InFlightRecords    int
	InFlightBytes      int64
	InFlightPartitions int
	LimitBytes         int64
	LastAck            time.Time // zero before the first
	LastContact        time.Time // last answer of any broker; zero before the first
	Beat               time.Time // last turn of the sink's own loop: it is alive
	Holds              []Hold    // worst first, at most MaxHolds; HoldCount has them all
	HoldCount          int
	Unsent             string // why a partition is not sent, where nothing is held and no ack has come for a second; else empty
	Records            uint64 // acked so far
	Lost               bool   // Lost has partitions to give
	Cluster            string // the id that the cluster gave last; empty: none
	Moved              error  // the configured addresses lead to another cluster, and events still go to this one; nil: they do not
	Protection         Protection
	Producer           Producer // the id and epoch that the sink has obtained last
	// Deleted are topics that predecessors have written, and that the cluster has not known since the start. They are sorted.
	Deleted []string
	// Missing are these, and the topics that this process has seen and that the cluster does not know now. No record has to wait for them.
	Missing []string
	// ClockAhead is this machine's clock minus that of a broker which has refused the time of a
	// record in the last hour. Nil: none has.
	ClockAhead *time.Duration
	// Certificate says that the client certificate is not valid. Connections that were made before still work.
	Certificate error
	// RoundTrip is the average time that the slowest broker takes to acknowledge a request.
	RoundTrip time.Duration
	// BufferLimited says that Submit has just had to wait at LimitBytes, although Kafka acknowledges normally.
	BufferLimited bool
}

// MaxHolds bounds the list in Status.
const MaxHolds = 20

// Hold is a partition (or a whole topic, Partition -1) that does not move.
type Hold struct {
	Topic     string
	Partition int32
	Class     Class
	Reason    string // short and stable: a Kafka error name, "connection", …
	Err       error  // the last error; its Hint says what to do
	Since     time.Time
	Attempts  int
	Poison    *Record // the record in the way without its value, when Class is Poison
	// InQuarantine says that the topic's events are set aside already. So the hold is that of another attempt, and no other event waits for it.
	InQuarantine bool

	settledBytes int64         // of the sink, when the hold of a topic or partition began
	closedOnce   bool          // the last failure was a closed connection, and Err is that of the one before
	loggedReason string        // the reason that the log has
	askedOther   time.Duration // how old it was when another broker was last asked for metadata because of it
}

// Observer receives counts as they happen; the methods must be quick and safe
// for concurrent use. A nil Observer is allowed in Options.
type Observer interface {
	ProduceDone(took time.Duration)                      // one request and its answer
	BatchAcked(topic string, records int, bytes int)     // one batch settled
	BatchFailed(class Class, reason string, records int) // one batch attempt failed
	BatchRetried(reason string)                          // an attempt after the first
	BrokerDuplicate()                                    // the broker already had the batch
	SequenceLost()                                       // an unexplained sequence error: epoch bumped
	AlreadyThere(records int)                            // found in Kafka at the start, not sent again
}

// noObserver is an Observer that does nothing.
type noObserver struct{}

func (noObserver) ProduceDone(time.Duration)      {}
func (noObserver) BatchAcked(string, int, int)    {}
func (noObserver) BatchFailed(Class, string, int) {}
func (noObserver) BatchRetried(string)            {}
func (noObserver) BrokerDuplicate()               {}
func (noObserver) SequenceLost()                  {}
func (noObserver) AlreadyThere(int)               {}

// signal leaves a token in a channel that holds one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
