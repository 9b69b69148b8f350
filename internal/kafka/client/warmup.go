package client

import (
	"context"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
)

// maxWarmBrokers limits WarmUp, because a relay may need only a few brokers of a large cluster.
const maxWarmBrokers = 12

// warmLifetime is how long the results of WarmUp are used.
const warmLifetime = 3 * time.Second

// warmResults save a start some lookups. An outdated coordinator refuses the request, which is then retried.
type warmResults struct {
	expires      time.Time
	coordinators map[coordinated]leader
	apis         APIs
}

// warmResults returns the zero value if there are no recent results.
func (c *connections) warmResults() warmResults {
	if r := c.warm.Load(); r != nil && time.Now().Before(r.expires) {
		return *r
	}
	return warmResults{}
}

// WarmUp makes the lookups and connections for which a start would wait one after another. It opens one connection
// to each broker, and a second one to the group's coordinator, where a join can block for seconds. Some services
// accept only four new connections per broker and second. Errors are left to the later requests.
func (c *Client) WarmUp(ctx context.Context, group, transactionalID string) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed())
	defer cancel()
	response, err := c.conns.roundTrip(ctx, &metadata.Request{TopicNames: []string{}}) // from kafka-go's cache
	cluster, ok := response.(*metadata.Response)
	if err != nil || !ok || len(cluster.Brokers) == 0 {
		return
	}
	results := warmResults{coordinators: make(map[coordinated]leader)}
	var targets []leader
	for _, b := range cluster.Brokers[:min(len(cluster.Brokers), maxWarmBrokers)] {
		targets = append(targets, leader(b.NodeID))
	}
	of := coordinated{kafka.CoordinatorKeyTypeConsumer, group}
	if broker, _ := c.conns.findCoordinator(ctx, of); broker != anyBroker {
		results.coordinators[of], targets = broker, append(targets, broker)
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	for _, broker := range targets {
		requests.Go(func() {
			_, _ = uncached{c.conns}.RoundTrip(ctx, nil, addressed{&metadata.Request{TopicNames: []string{}}, broker})
		})
	}
	if apis, err := c.APIs(ctx); err == nil {
		results.apis = apis
	}
	if WhyNoFence(c.opt.NoFence, cluster.ClusterID) == "" && results.apis.whyNoFence() == "" {
		of = coordinated{kafka.CoordinatorKeyTypeTransaction, transactionalID}
		if broker, _ := c.conns.findCoordinator(ctx, of); broker != anyBroker {
			results.coordinators[of] = broker
		}
	}
	results.expires = time.Now().Add(warmLifetime)
	c.conns.warm.Store(&results)
}
