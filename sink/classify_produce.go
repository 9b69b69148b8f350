package sink

import (
	"fmt"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// Some error codes mean something else in the answer to Produce than elsewhere.
var (
	// produceThrottled is how Azure Event Hubs answers a request that it would have to delay beyond its timeout.
	produceThrottled = client.Verdict{Class: client.Passing, Reason: "POLICY_VIOLATION", MaybeStored: true,
		Hint: problem.If("this persists",
			"raise the service's capacity, such as the throughput units of an Event Hubs namespace, and check its other quotas")}
	// unexplainedDuplicate is for a batch that the broker claims to have, although it was sent only once. The
	// batch goes again as it is. If the answer stays the same, the sequence counts as lost.
	unexplainedDuplicate = client.Verdict{Class: client.Passing, Reason: "DUPLICATE_SEQUENCE_NUMBER", MaybeStored: true,
		Hint: problem.Do("no action is needed: the batch is sent again")}
)

// explainsDuplicate reports whether an earlier attempt may have stored the lane's batch. Only then does
// DUPLICATE_SEQUENCE_NUMBER speak of these records, and not of others with the same sequence (I1). It may also
// just mean that a later batch was stored; checkStored decides then. The mutex is held.
func (l *lane) explainsDuplicate() bool {
	return l.maybeStored > 0 && len(l.laterBatches) == 0 && (l.hold == nil || l.hold.Reason != unexplainedDuplicate.Reason)
}

// classifyProduce is classify for a partition's error code in the answer to Produce. text describes the error. The mutex is held.
func (l *lane) classifyProduce(code kafka.Error, compression string) (v client.Verdict, text string) {
	v, text = client.Classify(code), client.ErrorText(code)
	switch {
	case code == kafka.PolicyViolation:
		return produceThrottled, "the service throttles walpost"
	case code == kafka.DuplicateSequenceNumber && l.maybeStored == 0:
		return unexplainedDuplicate, text
	case code == kafka.UnsupportedForMessageFormat && compression != "" && compression != "none":
		v.Hint = problem.Do("set kafka.compression to none: some services return this error for an unsupported codec, and Event Hubs supports at most gzip").
			Then("On Apache Kafka, %s", v.Hint)
		text = fmt.Sprintf("the broker does not accept the message format, with compression %s", compression)
	}
	return v, text
}
