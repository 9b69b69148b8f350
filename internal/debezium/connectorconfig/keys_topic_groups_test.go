package connectorconfig

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestTopicGroups(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, map[string]string{
		topicGroups:                           "b, default, a",
		"topic.creation.b.include":            "order.*, bill",
		"topic.creation.b.exclude":            "orders-old",
		"topic.creation.b.partitions":         "7",
		"topic.creation.b.retention.ms":       "-1",
		"topic.creation.a.replication.factor": "2",
	})
	must.OK(t, err)
	var got string
	for _, g := range spec.Kafka.TopicGroups {
		got += fmt.Sprintln(g.Partitions, g.ReplicationFactor, g.Configs)
		for _, topic := range []string{"orders", "orders-old", "bill", "bills"} {
			if g.Matches(topic) {
				got += topic + "\n"
			}
		}
	}
	if want := "7 0 map[retention.ms:-1]\norders\nbill\n0 2 map[]\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
