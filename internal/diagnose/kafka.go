package diagnose

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot"
)

// probeFinding is the failure of the metadata request. It is nil where the fault lies with the caller's own
// settings or network, which an instance on this machine shows by getting through.
func (f *Facts) probeFinding() *health.Finding {
	e, ok := errors.AsType[*client.Error](f.Kafka.Err)
	if !ok {
		return nil
	}
	if e.Verdict.Reason == client.ReasonConnection && f.kafkaAnswersRelay() { // a quota delays the probe too
		return nil
	}
	code := health.KafkaUnreachable
	if e.Verdict.Class != client.Passing {
		code = health.KafkaRefuses
	}
	found := health.NewFinding(code, "Kafka cannot be used from here: "+e.Error(), e.Remedy())
	found.Cause = cmp.Or(health.KafkaCause(e.Verdict.Reason), found.Cause)
	if l := f.Relay; l != nil {
		hold := l.clusterHold()
		switch {
		case hold != nil:
			found.Since = hold.Since
		case l.lastKafkaContact().After(f.Kafka.At), (code == health.KafkaRefuses || e.Verdict.Reason == client.ReasonConnection) && !l.lastKafkaContact().IsZero(): // a listener hangs up on a client without TLS or SASL
			return nil
		default:
			found.Since = l.lastKafkaContact()
		}
	} else if e.Pending && !list(f.OfActive).delaysEvents() && f.ActiveInstance() != "" {
		found.Cause = "Kafka did not respond to this check in time, but the active relay reports no fault"
		found.SetImpact(health.Attention)
	}
	return &found
}

// kafkaAnswersRelay reports whether a relay has current evidence that Kafka responds.
func (f *Facts) kafkaAnswersRelay() bool {
	l, reported := f.Relay, list(f.reported())
	switch {
	case reported.has(health.KafkaThrottled):
		return true
	case l == nil, reported.has(health.KafkaUnreachable, health.KafkaSilent):
		return false
	}
	return l.quota() != nil || l.clusterHold() == nil && !l.lastKafkaContact().IsZero() && l.At.Sub(l.lastKafkaContact()) < health.Silence
}

// OtherKafka reports a relay that has the slot and publishes to the cluster theirs, while the configuration
// leads to ours. It is nil if they are the same, or one is unknown.
func OtherKafka(info *slot.Info, theirs, ours string) *health.Finding {
	if !info.Active || info.ActivePID == nil || theirs == "" || ours == "" || ours == theirs {
		return nil
	}
	return new(health.NewFinding(health.KafkaDiffers,
		fmt.Sprintf("the relay using slot %q publishes to another Kafka cluster: %s instead of the configured %s (application %s on %s, PostgreSQL PID %d)",
			info.Name, theirs, ours, info.HolderApplication, cmp.Or(info.HolderAddress, "the database host"), *info.ActivePID),
		problem.Do("stop that relay and start one with this configuration, which records a gap that %q backfills", walpost.Recover).
			Else("If the other cluster is the intended one, correct kafka.brokers here")))
}

func (f *Facts) otherKafka() *health.Finding {
	if f.besideActive() {
		return OtherKafka(f.Slot, words.OrEmpty(f.Relay.KafkaCluster), f.Kafka.Cluster)
	}
	return OtherKafka(f.Slot, f.RelayCluster, f.Kafka.Cluster)
}

// DeletedTopics reports topics that had records. They have no gap until they exist again: nothing could fill it.
func DeletedTopics(topics []string) (list []health.Finding) {
	if len(topics) > mostTopics {
		text := fmt.Sprintf("%d topics had records and were deleted, or walpost's principal no longer has ACLs for them: %s", len(topics), words.FirstNames(topics))
		return []health.Finding{health.NewFinding(health.TopicDeleted, text, retention.DeletedTopicHint(""))}
	}
	for _, topic := range topics {
		list = append(list, health.NewFinding(health.TopicDeleted, "topic "+topic+" had records and was deleted, or walpost's principal no longer has an ACL for it: "+
			"its events may be missing in Kafka", retention.DeletedTopicHint("")))
	}
	return list
}
