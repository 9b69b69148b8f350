package check

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/kafka/placement"
)

const (
	placementTimeout  = 15 * time.Second // for all topics together
	placementParallel = 4
)

// samplePlacement reads the newest records of the topics, if all brokers are reachable.
// A topic that cannot be read has a nil sample.
func samplePlacement(ctx context.Context, kafka *client.Client, cfg *config.Config, cluster *kafkafacts.Cluster) map[string]*placement.Sample {
	if slices.ContainsFunc(cluster.Brokers, func(b kafkafacts.Broker) bool { return b.Advertised && b.Reached != kafkafacts.Connected }) {
		return nil
	}
	defer kafka.CloseIdle()
	ctx, cancel := context.WithTimeout(ctx, placementTimeout)
	defer cancel()
	samples := make(map[string]*placement.Sample)
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(placementParallel)
	for _, t := range cluster.Topics {
		if t.Partitions < 2 {
			continue
		}
		group.Go(func() error {
			var sample *placement.Sample
			if t.Leaderless == 0 && len(t.Read.Denied) == 0 {
				if read, err := placement.Read(ctx, kafka, codec.Partitioner(cfg.Kafka.Partitioner), t.Name, nil); err == nil {
					sample = read
				}
			}
			mu.Lock()
			defer mu.Unlock()
			samples[t.Name] = sample
			return nil
		})
	}
	_ = group.Wait() // no goroutine returns an error
	return samples
}
