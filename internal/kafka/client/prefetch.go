package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/codec"
)

const (
	// prefetchBytes limits the responses of all brokers together.
	prefetchBytes = 2 << 20
	// prefetchOffsets is the longest range that is likely to fit in beside the others.
	prefetchOffsets = 1000
)

// Prefetched is the response to a Cursor's first fetch.
type Prefetched struct {
	from     int64
	response fetchResponse
}

// Prefetch reads short ranges with one request to each leader, which saves round trips and connections. The
// result lacks the partitions that failed or did not fit. Fetch requests those by itself, and reports their errors.
func (c *Client) Prefetch(ctx context.Context, ranges map[Partition]Bounds) map[Partition]*Prefetched {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed()/10) // a broker may hang
	defer cancel()
	byLeader := make(map[int32][]Partition)
	for p, b := range ranges {
		if b.Last-b.First <= prefetchOffsets && len(byLeader[b.Leader]) < PartitionsPerRequest {
			byLeader[b.Leader] = append(byLeader[b.Leader], p)
		}
	}
	found := make(map[Partition]*Prefetched)
	var mu sync.Mutex
	var requests errgroup.Group
	requests.SetLimit(codec.ParallelReads)
	for id, led := range byLeader {
		if len(led) < 2 {
			continue
		}
		slices.SortFunc(led, func(a, b Partition) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
		})
		request := c.newFetchRequest(id, 0, int32(prefetchBytes/len(byLeader)))
		for _, p := range led {
			request.add(p, ranges[p].First)
		}
		requests.Go(func() error {
			ctx, releaseSlot := context.WithCancel(ctx)
			defer releaseSlot()
			request.beforeHuge = func() { acquireHugeSlot(ctx) }
			response, err := c.sendFetch(ctx, request)
			if err != nil || response.err != 0 || response.huge {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for i, part := range response.partitions {
				p := Partition{Topic: part.topic, Number: part.number}
				if part.err == 0 && hasWholeBatch(part.records) && slices.Contains(led, p) {
					found[p] = &Prefetched{ranges[p].First, fetchResponse{broker: response.broker, partitions: response.partitions[i : i+1]}}
				}
			}
			return nil
		})
	}
	_ = requests.Wait()
	return found
}

// hasWholeBatch reports whether the first batch is complete. A broker guarantees that for only one partition of a response.
func hasWholeBatch(records []byte) bool {
	const header = 8 + 4 // base offset and length
	return len(records) > header && int64(binary.BigEndian.Uint32(records[8:])) <= int64(len(records)-header)
}
