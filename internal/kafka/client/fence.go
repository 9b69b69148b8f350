package client

import (
	"context"
	"strings"

	"github.com/segmentio/kafka-go/protocol"
)

// The reasons for which walpost uses no fence on purpose, and sends no transactional request.
const (
	fenceDisabled = "kafka.fence is false"
	// The fence writes plain batches under a transactional id's producer id, which ordinary clients never do.
	// Redpanda's handling of such batches differs from Kafka's.
	fenceOnRedpanda = "walpost uses no fence on Redpanda"
	// The relay sends EndTxn to check that it still has the transactional id.
	fenceUnsupported = "the broker does not support transactions"
)

// WhyNoFence returns why walpost uses no fence with this setting and cluster, or "" if only the
// broker's APIs can rule it out.
func WhyNoFence(disabled bool, clusterID string) string {
	switch {
	case disabled:
		return fenceDisabled
	case strings.HasPrefix(clusterID, "redpanda."):
		return fenceOnRedpanda
	}
	return ""
}

// IsFenceFault reports whether a reason for a missing fence needs an operator. Those of WhyNoFence do not.
func IsFenceFault(why string) bool {
	return why != "" && why != fenceDisabled && why != fenceOnRedpanda && why != fenceUnsupported
}

// WhyNoFence returns why walpost uses no fence with the cluster that last responded to Metadata, or "" if it uses one.
func (c *Client) WhyNoFence(ctx context.Context) (string, error) {
	var id string
	if reported := c.conns.reported.Load(); reported != nil {
		id = *reported
	}
	if why := WhyNoFence(c.opt.NoFence, id); why != "" {
		return why, nil
	}
	apis, err := c.APIs(ctx)
	if err != nil {
		return "", err
	}
	return apis.whyNoFence(), nil
}

// whyNoFence returns why a broker with these APIs gives no fence, or "".
func (a APIs) whyNoFence() string {
	if !a.Has(protocol.EndTxn) {
		return fenceUnsupported
	}
	return ""
}
