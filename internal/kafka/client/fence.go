package client

import "strings"

// The reasons for which walpost uses no fence on purpose, and sends no transactional request.
const (
	fenceDisabled = "kafka.fence is false"
	// The fence writes plain batches under a transaction's producer id. That crashes some releases of Redpanda,
	// and the others still accept the batches of an earlier relay.
	fenceOnRedpanda = "walpost uses no fence on Redpanda"
)

// WhyNoFence returns why walpost uses no fence with this setting and cluster, or "" if it uses one.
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
	return why != "" && why != fenceDisabled && why != fenceOnRedpanda
}

// WhyNoFence applies the function of that name to the cluster that last responded to Metadata.
func (c *Client) WhyNoFence() string {
	var id string
	if reported := c.conns.reported.Load(); reported != nil {
		id = *reported
	}
	return WhyNoFence(c.opt.NoFence, id)
}
