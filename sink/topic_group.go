package sink

import (
	"cmp"

	"github.com/segmentio/kafka-go"
)

// TopicGroup has the settings with which some topics are created, in place of those of the TopicPolicy.
type TopicGroup struct {
	Matches           func(topic string) bool // required
	Partitions        int                     // 0: the policy's; -1: the broker's default
	ReplicationFactor int                     // 0: the policy's; -1: the broker's default
	Configs           map[string]string       // replace all of the policy's
}

// configOf returns the settings with which a topic is created.
func (p *TopicPolicy) configOf(topic string) kafka.TopicConfig {
	group := TopicGroup{Configs: p.Configs}
	for _, g := range p.Groups {
		if g.Matches(topic) {
			group = g
			break
		}
	}
	config := kafka.TopicConfig{
		Topic:             topic,
		NumPartitions:     cmp.Or(group.Partitions, p.Partitions, -1),
		ReplicationFactor: cmp.Or(group.ReplicationFactor, p.ReplicationFactor, -1),
	}
	for key, value := range group.Configs {
		config.ConfigEntries = append(config.ConfigEntries, kafka.ConfigEntry{ConfigName: key, ConfigValue: value})
	}
	return config
}
