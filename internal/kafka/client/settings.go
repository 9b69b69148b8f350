package client

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// Settings requests configuration values of a topic, or of the broker whose id is name. Values that the
// cluster does not show, as without the DESCRIBE_CONFIGS ACL, are absent from the result.
func (c *Client) Settings(ctx context.Context, kind kafka.ResourceType, name string, keys ...string) (map[string]string, error) {
	var response *kafka.DescribeConfigsResponse
	err := c.Timeout.Ask(ctx, func(call context.Context) (err error) {
		response, err = c.API.DescribeConfigs(call, &kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kind, ResourceName: name, ConfigNames: keys,
		}}})
		return err
	})
	if err != nil {
		return nil, err
	}
	settings := make(map[string]string)
	for _, r := range response.Resources {
		for _, e := range r.ConfigEntries {
			settings[e.ConfigName] = e.ConfigValue
		}
	}
	return settings, nil
}

// TopicSettings are those that decide whether a topic accepts and keeps events.
type TopicSettings struct {
	Policy                        string // cleanup.policy
	RetentionMillis               int64  // -1: unlimited or not shown
	MaxMessageBytes, SegmentBytes int64  // -1: not shown
}

// Compacts reports whether the topic keeps only the last event of each key.
func (s TopicSettings) Compacts() bool { return strings.Contains(s.Policy, "compact") }

// ExpiresSoon reports whether the topic deletes events in less than an hour.
func (s TopicSettings) ExpiresSoon() bool {
	return strings.Contains(s.Policy, "delete") && s.RetentionMillis >= 0 && s.RetentionMillis < time.Hour.Milliseconds()
}

// TopicSettings returns the settings of those topics that exist and that the principal may describe. It does not retry.
func (c *Client) TopicSettings(ctx context.Context, topics []string) (map[string]TopicSettings, error) {
	keys := []string{"cleanup.policy", "retention.ms", "max.message.bytes", "segment.bytes"}
	all := map[string]TopicSettings{}
	for chunk := range slices.Chunk(topics, TopicsPerRequest) {
		request := &kafka.DescribeConfigsRequest{}
		for _, name := range chunk {
			topic := kafka.DescribeConfigRequestResource{ResourceType: kafka.ResourceTypeTopic, ResourceName: name, ConfigNames: keys}
			request.Resources = append(request.Resources, topic)
		}
		response, err := c.API.DescribeConfigs(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, r := range response.Resources {
			values := map[string]string{}
			for _, e := range r.ConfigEntries {
				values[e.ConfigName] = e.ConfigValue
			}
			number := func(key string) int64 {
				if n, err := strconv.ParseInt(values[key], 10, 64); err == nil {
					return n
				}
				return -1
			}
			if len(values) > 0 {
				all[r.ResourceName] = TopicSettings{values["cleanup.policy"], number("retention.ms"), number("max.message.bytes"), number("segment.bytes")}
			}
		}
	}
	return all, nil
}
