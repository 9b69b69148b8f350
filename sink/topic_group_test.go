package sink

import (
	"fmt"
	"testing"
)

func TestTopicGroups(t *testing.T) {
	t.Parallel()
	policy := TopicPolicy{Partitions: 2, ReplicationFactor: 3, Configs: map[string]string{"retention.ms": "1"}, Groups: []TopicGroup{
		{Matches: func(topic string) bool { return topic == "a" }, Partitions: 7, Configs: map[string]string{"cleanup.policy": "compact"}},
		{Matches: func(topic string) bool { return topic != "c" }, ReplicationFactor: -1},
	}}
	for topic, want := range map[string]string{"a": "7 3 [{cleanup.policy compact}]", "b": "2 -1 []", "c": "2 3 [{retention.ms 1}]"} {
		c := policy.configOf(topic)
		if got := fmt.Sprint(c.NumPartitions, c.ReplicationFactor, c.ConfigEntries); got != want {
			t.Errorf("%s: got %s, want %s", topic, got, want)
		}
	}
}
