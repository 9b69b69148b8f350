package check

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

func TestCheckAcceptsLossyTopics(t *testing.T) {
	t.Parallel()
	for _, configs := range []map[string]string{
		{"cleanup.policy": "compact"},
		{"cleanup.policy": "delete", "retention.ms": "60000"},
	} {
		for topic, want := range map[string]int{"orders": 1, "prices.eu": 0, "__debezium-heartbeat.shop": 0} {
			c := kafkaCheck{KafkaFacts: KafkaFacts{Lossy: []string{"prices.*"}}}
			c.connected = []kafkafacts.Broker{{Address: "a:9092"}}
			c.existingTopic(c.item("topic", topic), kafkafacts.Topic{Name: topic, Configs: configs}, health.Fail)
			if c.Count(health.Warn) != want {
				t.Errorf("%s with %v: got %d warnings, want %d", topic, configs, c.Count(health.Warn), want)
			}
		}
	}
}

func TestCheckBeforeUpgradeComparesClusters(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		upgrade    UpgradeFacts
		configured string
		want       health.Severity
	}{
		"no relay is running":    {UpgradeFacts{}, "b", ""},
		"same cluster":           {UpgradeFacts{Cluster: "a"}, "a", ""},
		"cluster without an id":  {UpgradeFacts{Cluster: "a"}, "", ""},
		"another cluster":        {UpgradeFacts{Cluster: "a"}, "b", health.Fail},
		"back from a wrong one":  {UpgradeFacts{Cluster: "b", ClusterChanged: true}, "a", health.Warn},
		"staying after a change": {UpgradeFacts{Cluster: "b", ClusterChanged: true}, "b", ""},
	} {
		brokers := []kafkafacts.Broker{{Address: "a:9092", Reached: kafkafacts.Connected, ClusterID: c.configured}}
		var got health.Severity
		for _, line := range JudgeKafka(KafkaFacts{Cluster: kafkafacts.Cluster{Brokers: brokers}, Upgrade: c.upgrade}).Lines {
			if line.Code.String() == "cluster_in_use" {
				got = line.Severity
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCheckBeforeUpgradeExcusesTopics(t *testing.T) {
	t.Parallel()
	denied := kafkafacts.Topic{Name: "t", Hidden: true, Write: kafkafacts.Access{Denied: []string{"a:9092"}}}
	faults := map[string]KafkaFacts{
		sink.TopicDenied:  {Cluster: kafkafacts.Cluster{Topics: []kafkafacts.Topic{denied}}},
		sink.TopicMissing: {Cluster: kafkafacts.Cluster{Topics: []kafkafacts.Topic{{Name: "t", Missing: true}}}},
		sink.Unavailable:  {Cluster: kafkafacts.Cluster{Topics: []kafkafacts.Topic{{Name: "t", Leaderless: 1}}}},
		"excluded":        {NotAllowed: []string{"t"}},
	}
	for fault, facts := range faults {
		for name, want := range map[string]struct {
			upgrade       UpgradeFacts
			fails, retire bool
		}{
			"plain check":         {UpgradeFacts{}, true, false},
			"in use":              {UpgradeFacts{InUse: []string{"t"}, SameRouting: true}, true, true},
			"in use, quarantined": {UpgradeFacts{InUse: []string{"t"}, Quarantined: map[string][]string{"t": {fault}}}, fault == "excluded", fault == "excluded"},
			"in use, other fault": {UpgradeFacts{InUse: []string{"t"}, Quarantined: map[string][]string{"t": {"other"}}}, true, true},
			"retired":             {UpgradeFacts{InUse: []string{"u"}, SameRouting: true}, false, false},
			"new routing":         {UpgradeFacts{InUse: []string{"u"}}, true, false},
		} {
			c := kafkaCheck{KafkaFacts: facts, connected: []kafkafacts.Broker{{Address: "a:9092"}}}
			c.Upgrade = want.upgrade
			c.topics()
			retire := slices.ContainsFunc(c.Lines, func(l health.Finding) bool { return l.Code.String() == "topics_in_use" })
			if c.Count(health.Fail) > 0 != want.fails || retire != want.retire {
				t.Errorf("%s, %s: %+v", fault, name, c.Lines)
			}
		}
	}
}
