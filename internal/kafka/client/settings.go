package client

import (
	"context"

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
