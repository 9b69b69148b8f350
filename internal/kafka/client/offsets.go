package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/listoffsets"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// Partition identifies a partition.
type Partition = codec.Partition

// PartitionsPerRequest limits the partitions in one request.
const PartitionsPerRequest = 2000

// Special timestamps for ListOffsets.
const (
	Latest   = -1            // the high watermark
	Earliest = -2            // the log start offset
	LogEnd   = math.MinInt64 // the leader's log end offset, which includes records that too few replicas have
)

// Replica ids in requests.
const (
	consumerReplica  = -1
	debuggingReplica = -2 // may see past the high watermark
)

// Offset is the result of ListOffsets for one partition.
type Offset struct {
	At     int64 // -1 if no record is as new as the timestamp
	Leader int32 // the broker that was asked
	Err    error
}

// Answered reports whether the result comes from the cluster and says something about the partition.
// kafka.Unknown does not, and kafka-go itself generates BrokerNotAvailable.
func (o *Offset) Answered() bool {
	var code kafka.Error
	return o.Err == nil || errors.As(o.Err, &code) && code != kafka.Unknown && code != kafka.BrokerNotAvailable
}

// ListOffsets returns each partition's offset at a timestamp: Unix milliseconds, Earliest, Latest or LogEnd.
// The error is that of the metadata request; a partition's own is in its Offset.
func (c *Client) ListOffsets(ctx context.Context, partitions []Partition, timestamp int64) (map[Partition]Offset, error) {
	leaders, err := c.Leaders(ctx, partitions)
	if err != nil {
		return nil, err
	}
	return c.queryLeaders(ctx, leaders, timestamp), nil
}

// ListBounds returns each partition's Earliest and Latest offset. If either fails, the error is in last.
func (c *Client) ListBounds(ctx context.Context, partitions []Partition) (first, last map[Partition]Offset, err error) {
	leaders, err := c.Leaders(ctx, partitions)
	if err != nil {
		return nil, nil, err
	}
	first, last, _ = c.BoundsAt(ctx, leaders, false)
	return first, last, nil
}

// BoundsAt is ListBounds for known leaders. It may modify them. With withLogEnds it also returns each LogEnd, which
// it queries before Latest: if that is as high, consumers can see all that the leader had stored.
func (c *Client) BoundsAt(ctx context.Context, leaders Leaders, withLogEnds bool) (first, last, logEnds map[Partition]Offset) {
	first = c.queryLeaders(ctx, leaders, Earliest)
	maps.DeleteFunc(leaders.ByBroker, func(_ int32, led []Partition) bool { // do not wait twice for a leader that hangs
		return !slices.ContainsFunc(led, func(p Partition) bool { return first[p].Err == nil })
	})
	if withLogEnds {
		logEnds = c.queryLeaders(ctx, leaders, LogEnd)
	}
	last = c.queryLeaders(ctx, leaders, Latest)
	for p, o := range first {
		if o.Err != nil {
			last[p] = o
		}
	}
	return first, last, logEnds
}

// Bounds is the range of a partition's offsets. Last is exclusive.
type Bounds struct {
	First, Last int64
	Leader      int32 // the broker that reported them
}

// AllBounds is like ListBounds, but fails if any partition does.
func (c *Client) AllBounds(ctx context.Context, partitions []Partition) (map[Partition]Bounds, error) {
	first, last, err := c.ListBounds(ctx, partitions)
	if err != nil {
		return nil, err
	}
	all := make(map[Partition]Bounds, len(last))
	for p, o := range last {
		if o.Err != nil {
			return nil, fmt.Errorf("topic %q, partition %d: %w", p.Topic, p.Number, o.Err)
		}
		all[p] = Bounds{first[p].At, o.At, o.Leader}
	}
	return all, nil
}

// Leaders groups partitions by their leader.
type Leaders struct {
	ByBroker   map[int32][]Partition
	Leaderless map[Partition]error // with the reason, a kafka.Error
}

// Leaders looks up the partitions' leaders.
func (c *Client) Leaders(ctx context.Context, partitions []Partition) (Leaders, error) {
	leaders := Leaders{make(map[int32][]Partition), make(map[Partition]error)}
	topics := make(map[string][]Partition)
	for _, p := range partitions {
		topics[p.Topic] = append(topics[p.Topic], p)
	}
	for names := range slices.Chunk(slices.Collect(maps.Keys(topics)), TopicsPerRequest) {
		cluster, err := c.Metadata(ctx, names)
		if err != nil {
			return Leaders{}, err
		}
		for _, name := range names {
			for _, p := range topics[name] {
				if id, err := leaderOf(cluster, p); err != nil {
					leaders.Leaderless[p] = err
				} else {
					leaders.ByBroker[id] = append(leaders.ByBroker[id], p)
				}
			}
		}
	}
	return leaders, nil
}

// queryLeaders sends each leader one request for all its partitions. kafka-go's ListOffsets would send one for
// each partition concurrently, and open thousands of connections at startup.
func (c *Client) queryLeaders(ctx context.Context, leaders Leaders, timestamp int64) map[Partition]Offset {
	offsets := make(map[Partition]Offset)
	for p, err := range leaders.Leaderless {
		offsets[p] = Offset{At: -1, Err: err}
	}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for id, led := range leaders.ByBroker {
		requests.Go(func() {
			for chunk := range slices.Chunk(led, PartitionsPerRequest) {
				some := c.queryLeader(ctx, id, chunk, timestamp)
				mu.Lock()
				maps.Copy(offsets, some)
				mu.Unlock()
			}
		})
	}
	requests.Wait()
	return offsets
}

type offsetsRequest struct {
	ReplicaID      int32                      `kafka:"min=v1,max=v5"`
	IsolationLevel int8                       `kafka:"min=v2,max=v5"`
	Topics         []listoffsets.RequestTopic `kafka:"min=v1,max=v5"`
	leader
}

// ApiKey implements protocol.Message.
func (*offsetsRequest) ApiKey() protocol.ApiKey { return protocol.ListOffsets }

// queryLeader sends one ListOffsets request, and returns a result for every partition.
func (c *Client) queryLeader(ctx context.Context, id int32, partitions []Partition, timestamp int64) map[Partition]Offset {
	request := &offsetsRequest{ReplicaID: consumerReplica, leader: leader(id)}
	if timestamp == LogEnd {
		timestamp, request.ReplicaID = Latest, debuggingReplica
	}
	index := make(map[string]int)
	for _, p := range partitions {
		at, ok := index[p.Topic]
		if !ok {
			at = len(request.Topics)
			index[p.Topic] = at
			request.Topics = append(request.Topics, listoffsets.RequestTopic{Topic: p.Topic})
		}
		request.Topics[at].Partitions = append(request.Topics[at].Partitions,
			listoffsets.RequestPartition{Partition: p.Number, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	failAll := func(err error) map[Partition]Offset {
		offsets := make(map[Partition]Offset, len(partitions))
		for _, p := range partitions {
			offsets[p] = Offset{At: -1, Leader: id, Err: err}
		}
		return offsets
	}
	message, err := c.conns.roundTrip(ctx, request)
	if err != nil {
		return failAll(fmt.Errorf("list offsets: %w", err))
	}
	response := message.(*listoffsets.Response)
	offsets := failAll(ErrPartitionOmitted)
	for i := range response.Topics {
		t := &response.Topics[i]
		for j := range t.Partitions {
			result := &t.Partitions[j]
			if p := (Partition{Topic: t.Topic, Number: result.Partition}); offsets[p].Err != nil { // ignore unrequested and repeated partitions
				offsets[p] = Offset{At: result.Offset, Leader: id, Err: codeError(result.ErrorCode)}
			}
		}
	}
	return offsets
}

// codeError returns the error for a code, or nil for 0.
func codeError(code int16) error {
	if code == 0 {
		return nil
	}
	return kafka.Error(code)
}

// FindTruncated returns a partition that ends below its offset in had or no longer exists, or nil if there is none.
// It ignores topics that do not exist or that the principal may not describe. It does not retry: a
// partition that fails otherwise yields an *Error.
func (c *Client) FindTruncated(ctx context.Context, had map[Partition]int64) (*Partition, error) {
	// Partition 0 distinguishes a topic that was recreated with fewer partitions from a deleted one.
	queried := make(map[Partition]bool)
	for p := range had {
		queried[p], queried[Partition{Topic: p.Topic, Number: 0}] = true, true
	}
	ends, err := c.ListOffsets(ctx, slices.Collect(maps.Keys(queried)), Latest)
	if err != nil {
		return nil, err
	}
	var truncated *Partition
	for p, offset := range had {
		end := ends[p]
		unknown := errors.Is(end.Err, kafka.UnknownTopicOrPartition)
		switch {
		case end.Err == nil && end.At < offset, unknown && offset > 0 && ends[Partition{Topic: p.Topic, Number: 0}].Err == nil:
			truncated = &p
		case end.Err != nil && !unknown && !IsDenied(end.Err):
			return nil, c.partitionError(ctx, p, end.Err)
		}
	}
	return truncated, nil
}

// partitionError classifies cause. If the partition has no leader, the hint names its replicas.
func (c *Client) partitionError(ctx context.Context, p Partition, cause error) *Error {
	v := Classify(cause)
	if errors.Is(cause, kafka.LeaderNotAvailable) {
		if cluster, err := c.Metadata(ctx, []string{p.Topic}); err == nil {
			for _, m := range cluster.Topics[0].Partitions {
				if m.PartitionIndex == p.Number {
					v.Hint = LeaderHint(m.ReplicaNodes, cluster.Brokers)
				}
			}
		}
	}
	return &Error{Topic: p.Topic, Partition: p.Number, Verdict: v, Detail: ErrorText(cause)}
}
