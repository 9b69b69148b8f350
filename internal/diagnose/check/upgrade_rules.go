package check

import (
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
)

// UpgradeFacts is what the check before an upgrade knows about the running relay. The zero value excuses no fault.
type UpgradeFacts struct {
	InUse       []string            // the checkpoint's topics that the new routing can produce
	Quarantined map[string][]string // the reasons of quarantined events, by topic
	SameRouting bool                // a topic is in use, and the routing is unchanged

	Cluster        string // the Kafka cluster in the checkpoint; empty if no relay is running
	ClusterChanged bool   // an another_kafka gap is open
}

// excuses reports whether a topic's fault only warns. fault is its quarantine reason.
func (u UpgradeFacts) excuses(topic, fault string) bool {
	return u.excusesUnused(topic) || slices.Contains(u.Quarantined[topic], fault)
}

// excusesUnused reports whether a topic is not in use, and all its faults only warn. Nothing else excuses a topic that
// topics.allow excludes: quarantined events do not show that the running relay excludes it too.
func (u UpgradeFacts) excusesUnused(topic string) bool {
	return !slices.Contains(u.InUse, topic) && (u.SameRouting || len(u.Quarantined[topic]) > 0)
}

// reportInUse explains why failed topics that no row may name block the upgrade, and how to retire them.
func (u UpgradeFacts) reportInUse(item checkItem, failed []string) {
	failed = slices.DeleteFunc(failed, func(topic string) bool { return !slices.Contains(u.InUse, topic) })
	if len(failed) > 0 {
		item.advise(health.Fail, "the relay has used "+words.FirstNames(failed)+", and the new configuration can still route events there",
			problem.Do("fix the failures above").
				Or("If a topic gets no more events, retire it: exclude it from topics.allow unless it is already deleted, and run %q with that setting",
					walpost.ForgetTopic.With(failed[0])))
	}
}

// reportCluster blocks an upgrade that would move a running relay to another Kafka cluster. After such a move it only
// warns, because the upgrade may be the correction.
func (u UpgradeFacts) reportCluster(item checkItem, configured string) {
	switch text := "the running relay uses Kafka cluster " + u.Cluster + ", but kafka.brokers leads to " + configured; {
	case u.Cluster == "", configured == "", u.Cluster == configured:
	case u.ClusterChanged:
		item.advise(health.Warn, text, problem.Do("after the upgrade, run %q: the gap from an earlier change of cluster stays open", walpost.Status))
	default:
		item.advise(health.Fail, text, problem.Do("correct kafka.brokers").
			Or("If the move is intended, stop the relays before the upgrade, as in docs/high-availability.md#another-kafka-cluster"))
	}
}
