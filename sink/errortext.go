package sink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
)

// errorTexts replace texts of the client library that only speak of the protocol, or that are
// wrong for what we ask.
var errorTexts = map[kafka.Error]string{
	kafka.UnknownTopicOrPartition:            "the topic does not exist, or a broker does not know it yet",
	kafka.LeaderNotAvailable:                 "no broker leads the partition",
	kafka.NotLeaderForPartition:              "another broker leads the partition",
	kafka.RequestTimedOut:                    "the brokers that follow the partition did not copy it in time",
	kafka.BrokerNotAvailable:                 "no connection to the broker could be made",
	kafka.GroupLoadInProgress:                "the coordinator is starting",
	kafka.GroupCoordinatorNotAvailable:       "the cluster has no coordinator for this",
	kafka.NotCoordinatorForGroup:             "another broker is the coordinator",
	kafka.TopicAuthorizationFailed:           "walpost's principal has no right to do this with the topic",
	kafka.GroupAuthorizationFailed:           "walpost's principal has no right to the consumer group",
	kafka.ClusterAuthorizationFailed:         "walpost's principal has no right to do this with the cluster",
	kafka.TransactionalIDAuthorizationFailed: "walpost's principal has no right to the transactional id",
	kafka.SASLAuthenticationFailed:           "the broker does not accept user name and password",
	kafka.ConcurrentTransactions:             "the last transaction has not ended yet",
	kafka.NotEnoughReplicas:                  "fewer replicas are in sync than min.insync.replicas demands",
	kafka.NotEnoughReplicasAfterAppend:       "fewer replicas are in sync than min.insync.replicas demands",
	kafka.OffsetNotAvailable:                 "the new leader does not know yet how far its followers are",
}

// libraryPrefix is what the client library puts before its errors.
var libraryPrefix = regexp.MustCompile(`kafka\.\(\*\w+\)\.\w+: `)

// errorText is the text of an error, with a sentence instead of the protocol's term.
func errorText(err error) string {
	text := libraryPrefix.ReplaceAllString(err.Error(), "")
	if code, ok := errors.AsType[kafka.Error](err); ok {
		sentence := errorTexts[code]
		if sentence == "" {
			sentence = code.Description()
		}
		if sentence == "" {
			sentence = fmt.Sprintf("the broker answers with error %d", int(code))
		}
		return strings.ReplaceAll(text, code.Error(), sentence)
	}
	for _, w := range []struct {
		raw   error
		words string
	}{
		{context.DeadlineExceeded, "no answer in time"},
		{os.ErrDeadlineExceeded, "no answer in time"},
		{io.ErrUnexpectedEOF, "the broker closed the connection"},
		{io.EOF, "the broker closed the connection"},
	} {
		if errors.Is(err, w.raw) {
			return strings.Replace(text, w.raw.Error(), w.words, 1)
		}
	}
	return text
}

// withAddresses adds the brokers' addresses to the hint, if a broker cannot be reached while the
// cluster answers. We connect to the addresses that the cluster gives. The mutex is held.
func (k *Kafka) withAddresses(v verdict) verdict {
	away := ": start the one that is away"
	switch v.reason {
	case "connection_refused", "dns":
	case "connection":
		if strings.Contains(v.hint, silentBroker) {
			away = ": " + silentBroker + "; or start the one that is away"
		}
	case verdictOf(kafka.NotLeaderForPartition).reason:
		away = ": nothing while a leader changes, but each address must lead to its own broker"
	case foreignCluster.reason:
		away = ", and another cluster answers there: make them lead to this one again"
	default:
		return v
	}
	if k.outage == nil && len(k.brokerAddrs) > 0 {
		named := k.brokerAddrs[:min(len(k.brokerAddrs), 5)]
		v.hint = "the cluster answers, and says that its brokers are at " + strings.Join(named, ", ") + away +
			"; or, if these addresses do not lead to them from here, correct advertised.listeners on the brokers"
		if v.reason == "connection" {
			v.hint += connectionLimit
		}
	}
	return v
}

// toLeader says what brings back the leader of a partition.
func toLeader(p Partition, replicas []int32, brokers []metadata.ResponseBroker) string {
	away := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return hasBroker(brokers, id) })
	election := fmt.Sprintf("(kafka-leader-election.sh --bootstrap-server BROKER --election-type unclean --topic %s --partition %d)", p.Topic, p.Number)
	const then = `, and run "walpost recover" for what Kafka has lost (with source poll: "walpost replay")`
	switch {
	case len(replicas) == 0:
		return noLeader.hint
	case len(away) == 0: // the cluster says the same of a broker that stops, of a disk that has failed, and of a new one
		return "nothing while a broker stops or starts. If it lasts, look at the disk of " + brokersNamed(replicas) + ": it has failed, or does not have the partition any more; bring the data back, and restart the broker; " +
			"only if that data is gone for good, let a replica lead without it " + election + then
	}
	instead := "start an empty broker with the same id, let it lead if it does not by itself " + election
	if len(away) < len(replicas) { // an empty leader would make the others drop what they have
		instead = "let a replica that runs lead " + election
	}
	return "start " + brokersNamed(away) + ": no other has all of the partition; if it runs, " + lacksListener + "; only if that data is gone for good, " + instead + then
}
