package sink

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
)

// setCluster implements client.Options.OnCluster.
func (k *Kafka) setCluster(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cluster != "" {
		k.forgetCluster()
	}
	k.cluster = id
}

// isStuck says whether something has been held for so long that the broker which is asked for metadata may be cut off
// from the others: it goes on to name leaders of before, and knows no new topics. Each hold leads to another broker
// after 10 s, and again whenever it has lasted twice as long. The mutex is held.
func (k *Kafka) isStuck() bool {
	now, stuck := time.Now(), false
	if k.contact.outage != nil || now.Sub(k.askedOther) < k.timing.elsewhere {
		return false // where none answers, others are asked anyway
	}
	look := func(h *Hold) {
		if age := now.Sub(h.Since); h.Class != Poison && age > max(k.timing.elsewhere, 2*h.askedOther) {
			h.askedOther, k.askedOther, stuck = age, now, true
		}
	}
	for l := range k.holds.lanes {
		look(l.hold)
	}
	if k.holds.topics > 0 {
		for _, t := range k.topics {
			if t.hold != nil {
				look(t.hold)
			}
		}
	}
	return stuck
}

// allowTime gives the slowest of the brokers as much time to set up a connection as its
// answers need.
func (k *Kafka) allowTime() {
	limit := k.client.Timeout.Allowed()
	k.mu.Lock()
	for _, b := range k.brokers {
		limit = max(limit, b.responseTimeout.Allowed())
	}
	k.mu.Unlock()
	k.client.SetConnectTimeout(limit)
}

// watchAddresses asks the configured addresses now and then, with new connections. When they have come to lead to
// another cluster, the connections that there are do not tell, and those to brokers of ours are kept.
func (k *Kafka) watchAddresses(ctx context.Context) error {
	call, cancel := context.WithTimeout(ctx, k.timing.protect.Total)
	err := k.client.CheckSingleCluster(call)
	cancel()
	if err != nil {
		return err
	}
	for retry.Wait(ctx, k.timing.addresses) == nil {
		call, cancel := context.WithTimeout(ctx, k.client.Timeout.Allowed())
		ids := k.client.ConfiguredClusters(call)
		cancel()
		if len(ids) == 0 {
			continue // no broker answers: what was found before may still be so
		}
		k.mu.Lock()
		if k.namedCluster = ids[0]; slices.Contains(ids, k.cluster) {
			k.namedCluster = k.cluster
		}
		if err := k.moved(); err != nil {
			k.limiter.log("moved", zap.WarnLevel, "kafka.brokers now points to another cluster", zap.Error(err), zap.Stringer("hint", err.Remedy()))
		}
		k.mu.Unlock()
	}
	return nil
}

// Moved is the reason when kafka.brokers leads to another cluster than the one that gets the events.
const Moved = "kafka_moved"

// moved says so, and is nil where that is not so, or not known. The mutex is held.
func (k *Kafka) moved() *client.Error {
	if k.cluster == "" || k.namedCluster == "" || k.namedCluster == k.cluster || k.contact.outage != nil {
		return nil
	}
	return failure("", -1, movedAway, fmt.Sprintf("kafka.brokers now points to cluster %s, but walpost keeps publishing to %s, which still responds", k.namedCluster, k.cluster))
}
