package client

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"go.uber.org/zap"
)

// identity is the state of checkCluster. The accepted id itself is connections.cluster.
type identity struct {
	mu           sync.Mutex // is held while connections.cluster changes, and during Options.OnCluster
	foreignSince time.Time  // since when only another cluster responds; zero while ours does
	warned       time.Time  // when findOwnBrokers last logged a warning
}

// foreignError reports a response from another cluster than the accepted one.
type foreignError struct{ ours, theirs string }

func (e *foreignError) Error() string {
	return fmt.Sprintf("the broker belongs to Kafka cluster %s, but walpost publishes to %s", e.theirs, e.ours)
}

// clusterID returns the cluster's id as text that PostgreSQL can store, or "" if the cluster has none yet.
func clusterID(r *metadata.Response) string {
	if r.ClusterID == "redpanda.initializing" { // Redpanda reports this until its first start is complete
		return ""
	}
	return strings.ToValidUTF8(strings.ReplaceAll(r.ClusterID, "\x00", "\uFFFD"), "\uFFFD")
}

// acceptedCluster returns the id of the cluster that gets the requests, or "" before the first contact.
func (c *Client) acceptedCluster() string {
	if id := c.conns.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// checkCluster verifies the cluster id of a metadata response. The first id is accepted at once. Another one
// is accepted only after Timing.Foreign, and never while a known broker still belongs to our cluster: DNS can
// be wrong for a moment, and another cluster can get the address of a broker that is down.
func (c *Client) checkCluster(ctx context.Context, id string) error {
	c.identity.mu.Lock()
	defer c.identity.mu.Unlock()
	ours := c.acceptedCluster()
	if ours != "" && id != "" && id != ours {
		foreign := &foreignError{ours, id}
		switch {
		case c.findOwnBrokers(ctx, ours):
			return foreign
		case c.conns.reconnect(c.conns.configured):
			return foreign // the response may have come from an address that is not configured
		case c.identity.foreignSince.IsZero():
			c.identity.foreignSince = time.Now()
		}
		if time.Since(c.identity.foreignSince) < c.Timing.Foreign {
			return foreign
		}
		c.opt.Log.Warn("another Kafka cluster responds at the same addresses", zap.String("before", ours), zap.String("now", id))
	}
	c.identity.foreignSince = time.Time{}
	if id != "" && id != ours {
		if c.opt.OnCluster != nil {
			c.opt.OnCluster(id)
		}
		c.conns.cluster.Store(new(id))
	}
	return nil
}

// warnInterval limits how often findOwnBrokers warns.
const warnInterval = 10 * time.Second

// findOwnBrokers searches the configured and advertised addresses for brokers of our cluster, and restricts the
// client to those that it finds. It returns false only if the search completed and found none.
// The caller holds identity.mu, which is released during the requests.
func (c *Client) findOwnBrokers(ctx context.Context, ours string) bool {
	addrs := c.conns.allAddresses()
	c.identity.mu.Unlock()
	call, cancel := context.WithTimeout(ctx, c.Timeout.Allowed()/2)
	defer cancel()
	ids := c.clustersAt(call, addrs)
	c.identity.mu.Lock()
	if c.acceptedCluster() != ours {
		return true // another goroutine has accepted a new cluster, so the result is out of date
	}
	var own []string
	for i, addr := range addrs {
		switch ids[i] {
		case "":
		case ours:
			own = append(own, addr)
		default:
			c.conns.forgetAdvertised(addr)
		}
	}
	if len(own) == 0 {
		return ctx.Err() != nil
	}
	c.identity.foreignSince = time.Time{}
	level := zap.DebugLevel
	if time.Since(c.identity.warned) > warnInterval {
		level, c.identity.warned = zap.WarnLevel, time.Now()
	}
	c.opt.Log.Log(level, "another Kafka cluster responds at a broker's address; continuing with the remaining brokers of the original cluster",
		zap.String("cluster", ours), zap.Strings("brokers", own))
	c.conns.reconnect(own)
	return true
}

// SwitchBroker reconnects so that another broker may serve metadata. All requests wait for the first response
// on the new connections, so it uses only brokers of our cluster that respond before ctx ends.
func (c *Client) SwitchBroker(ctx context.Context) {
	ours, addrs := c.acceptedCluster(), c.conns.allAddresses()
	var own []string
	for i, id := range c.clustersAt(ctx, addrs) {
		if id != "" && id == ours {
			own = append(own, addrs[i])
		}
	}
	if len(own) > 1 {
		c.conns.reconnect(own)
	}
}

// ConfiguredClusters returns the cluster id at each configured address that responds. It uses new connections,
// because existing ones do not show that a name has come to lead elsewhere.
func (c *Client) ConfiguredClusters(ctx context.Context) []string {
	return slices.DeleteFunc(c.clustersAt(ctx, c.opt.Brokers), func(id string) bool { return id == "" })
}

// CheckSingleCluster returns an *Error if the configured addresses lead to different clusters, in which case
// the first to respond would get the events. It ignores addresses that do not respond.
func (c *Client) CheckSingleCluster(ctx context.Context) error {
	addrs := c.opt.Brokers
	if len(addrs) < 2 {
		return nil
	}
	ids := c.clustersAt(ctx, addrs)
	first := slices.IndexFunc(ids, func(id string) bool { return id != "" })
	for i, id := range ids {
		if id != "" && id != ids[first] {
			return clusterError(twoClusters, fmt.Sprintf("%s is a broker of cluster %s, and %s of cluster %s", addrs[first], ids[first], addrs[i], id))
		}
	}
	return nil
}

// clustersAt returns the cluster id at each address, or "" where no broker responds.
func (c *Client) clustersAt(ctx context.Context, addrs []string) []string {
	ids := make([]string, len(addrs))
	var requests sync.WaitGroup
	for i, addr := range addrs {
		requests.Go(func() {
			response, err := c.probe(ctx, kafka.TCP(addr))
			if r, ok := response.(*metadata.Response); err == nil && ok {
				ids[i] = clusterID(r)
			}
		})
	}
	requests.Wait()
	return ids
}

// probe requests the cluster's metadata on a connection of its own.
func (c *Client) probe(ctx context.Context, addr net.Addr) (kafka.Response, error) {
	t := c.conns.newLibraryTransport(c.opt.RequestTimeout)
	defer t.CloseIdleConnections()
	return t.RoundTrip(ctx, addr, &metadata.Request{TopicNames: []string{}})
}
