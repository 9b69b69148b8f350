package client

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
)

// TopicsPerRequest limits the topics in one metadata request. A response is decoded as a whole, and is larger
// in memory than on the wire.
const TopicsPerRequest = 50

// ChunkTopics splits names into lists for one request each. Without names it returns one empty list, which
// still requests the brokers.
func ChunkTopics(names []string) [][]string {
	if len(names) == 0 {
		return [][]string{{}}
	}
	return slices.Collect(slices.Chunk(names, TopicsPerRequest))
}

// Metadata requests the brokers and these topics, and verifies the cluster's id. A nil list requests all topics
// that the principal may describe. A topic that the broker omits is returned as unknown. The result is the
// protocol's type, because kafka-go's own repeats the brokers in every partition.
func (c *Client) Metadata(ctx context.Context, topics []string) (*metadata.Response, error) {
	response, err := uncached{c.conns}.RoundTrip(ctx, nil, &metadata.Request{TopicNames: topics})
	if err != nil {
		return nil, fmt.Errorf("metadata: %w", err)
	}
	cluster := response.(*metadata.Response)
	if len(cluster.Brokers) == 0 {
		return nil, errNoBrokers
	}
	reported := cluster.ClusterID
	cluster.ClusterID = clusterID(cluster)
	if err := c.checkCluster(ctx, cluster.ClusterID); err != nil {
		return nil, err
	}
	if reported != "" {
		c.conns.reported.Store(&reported)
	}
	for _, name := range topics {
		if !slices.ContainsFunc(cluster.Topics, func(t metadata.ResponseTopic) bool { return t.Name == name }) {
			cluster.Topics = append(cluster.Topics, metadata.ResponseTopic{Name: name, ErrorCode: int16(kafka.UnknownTopicOrPartition)})
		}
	}
	return cluster, nil
}

// AutoCreateTopics requests the topics' metadata in the way that makes a broker with auto.create.topics.enable
// create them. A later Metadata shows the result.
func (c *Client) AutoCreateTopics(ctx context.Context, names []string) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed())
	defer cancel()
	_, err := uncached{c.conns}.RoundTrip(ctx, nil, &metadata.Request{TopicNames: names, AllowAutoTopicCreation: true})
	if err != nil {
		c.opt.Log.Debug("topic auto-creation request failed", zap.Strings("topics", names), zap.Error(err))
	}
}

// Reach retries until the cluster responds, and returns its id. After the timeout it returns an *Error.
func (c *Client) Reach(ctx context.Context, timeout time.Duration) (id string, err error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last LastError
	for attempt := 1; limited.Err() == nil; attempt++ {
		err := c.Timeout.AskSeveral(limited, func(call context.Context) error {
			cluster, err := c.Metadata(call, []string{})
			if err == nil {
				id = cluster.ClusterID
			}
			return err
		})
		if err == nil {
			return id, nil
		}
		if limited.Err() != nil {
			break
		}
		v := Classify(err)
		last.Note(v, err)
		_ = retry.Wait(limited, c.Timing.Backoff(v.Class, attempt))
	}
	cause := context.Cause(limited)
	if ctx.Err() != nil {
		return "", cause
	}
	if last.Err == nil {
		last.Err = clusterError(Classify(cause), ErrorText(cause))
		last.Err.Pending = true
	}
	return "", last.Err
}

// UnknownTopics returns those of the topics that do not exist. A topic that the principal may not describe is
// not among them, because a command may have fewer ACLs than the relay.
func (c *Client) UnknownTopics(ctx context.Context, names []string) (unknown []string, err error) {
	for _, chunk := range ChunkTopics(names) {
		cluster, err := c.Metadata(ctx, chunk)
		if err != nil {
			return nil, err
		}
		for i := range cluster.Topics {
			if t := &cluster.Topics[i]; kafka.Error(t.ErrorCode) == kafka.UnknownTopicOrPartition {
				unknown = append(unknown, t.Name)
			}
		}
	}
	return unknown, nil
}

// HasBroker reports whether the broker with this id is listed. A partition without a leader reports -1, or
// briefly a broker that has left.
func HasBroker(brokers []metadata.ResponseBroker, id int32) bool {
	return slices.ContainsFunc(brokers, func(b metadata.ResponseBroker) bool { return b.NodeID == id })
}

// Addresses returns the brokers' addresses as host:port.
func Addresses(brokers []metadata.ResponseBroker) []string {
	addrs := make([]string, len(brokers))
	for i, b := range brokers {
		addrs[i] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return addrs
}

// leaderOf returns the broker that leads a partition, or a kafka.Error.
func leaderOf(cluster *metadata.Response, p Partition) (int32, error) {
	for i := range cluster.Topics {
		t := &cluster.Topics[i]
		switch {
		case t.Name != p.Topic:
			continue
		case t.ErrorCode != 0:
			return -1, kafka.Error(t.ErrorCode)
		}
		for j := range t.Partitions {
			switch id := t.Partitions[j].LeaderID; {
			case t.Partitions[j].PartitionIndex != p.Number:
				continue
			case !HasBroker(cluster.Brokers, id):
				return -1, kafka.LeaderNotAvailable
			default:
				return id, nil
			}
		}
	}
	return -1, kafka.UnknownTopicOrPartition
}
