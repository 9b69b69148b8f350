package outboxprom

import (
	"context"
	"time"

	"github.com/walpost/walpost/outbox"
)

// followProgress copies the progress of a consumer's Kafka loop to the metrics until ctx ends. It is separate
// from the polls of the tables, which stall when hung handlers hold all connections.
func (m *Metrics) followProgress(ctx context.Context, name string, c *outbox.Consumer, every time.Duration) {
	defer m.lag.DeleteLabelValues(name)
	defer m.blocked.DeleteLabelValues(name)
	defer m.missing.DeleteLabelValues(name)
	var counted int64
	for {
		p, ok := c.Progress()
		if !ok {
			return
		}
		m.lag.WithLabelValues(name).Set(float64(p.Lag))
		m.blocked.WithLabelValues(name).Set(p.Blocked.Seconds())
		m.missing.WithLabelValues(name).Set(float64(p.MissingTopics))
		m.lost.WithLabelValues(name).Add(float64(max(p.Lost-counted, 0)))
		counted = p.Lost
		select {
		case <-ctx.Done():
			return
		case <-time.After(every):
		}
	}
}
