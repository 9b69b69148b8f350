// Package placement finds out which partitioner placed the newest records of a topic. If the relay uses another
// one, keys move to other partitions.
package placement

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Bounds of one topic's sample.
const (
	samplePartitions = 16
	sampleRecords    = 100      // per partition
	sampleBytes      = 64 << 10 // per partition; a broker sends at least one batch
	sampleTimeout    = 10 * time.Second
)

// maxChance is the probability up to which a match is not considered a coincidence.
const maxChance = 0.002

// Sample counts the distinct keys of each sampled partition of a topic.
type Sample struct {
	Configured codec.Partitioner
	Partitions int
	Keys       int

	placed    map[codec.Partitioner]int // keys that are in the partition that each partitioner chooses
	explained map[codec.Partitioner]int // the same, among the keys that Configured would move
}

func newSample(configured codec.Partitioner, partitions int) *Sample {
	return &Sample{
		Configured: cmp.Or(configured, codec.Murmur2Partitioner), Partitions: partitions,
		placed: make(map[codec.Partitioner]int), explained: make(map[codec.Partitioner]int),
	}
}

func (s *Sample) add(key []byte, partition int32) {
	s.Keys++
	moves := s.Configured.Partition(key, s.Partitions) != partition
	for _, p := range codec.Partitioners {
		if p.Partition(key, s.Partitions) != partition {
			continue
		}
		if s.placed[p]++; moves {
			s.explained[p]++
		}
	}
}

// Moving returns how many of the keys the configured partitioner puts into another partition.
func (s *Sample) Moving() int { return s.Keys - s.placed[s.Configured] }

// Other returns the partitioner that placed nearly all moving keys, or "" if there is none or the keys are too few to tell.
func (s *Sample) Other() (other codec.Partitioner) {
	for _, p := range codec.Partitioners {
		nearlyAll := s.explained[p]*10 >= s.Moving()*9
		evidence := s.explained[p]
		if s.placed[p] == s.Keys {
			evidence = s.Keys
		}
		if nearlyAll && math.Pow(float64(s.Partitions), -float64(evidence)) <= maxChance && s.explained[p] > s.explained[other] {
			other = p
		}
	}
	return other
}

// Prevailing returns Other if that explains more keys than the configured partitioner, or else "".
func (s *Sample) Prevailing() codec.Partitioner {
	if other := s.Other(); s.placed[other] > s.placed[s.Configured] {
		return other
	}
	return ""
}

// Mismatch describes the keys that move, with a hint. It returns nil if none do.
func (s *Sample) Mismatch() error {
	if s.Moving() == 0 {
		return nil
	}
	effect := fmt.Sprintf("; kafka.partitioner %s puts %d of %d sampled keys into another partition, where new events can pass older ones", s.Configured, s.Moving(), s.Keys)
	switch other := s.Other(); {
	case other == "":
		return problem.New("the partitioner of the newest records was not identified"+effect,
			"let consumers catch up before walpost publishes; if partitions were added, or producers choose the partition themselves, this is expected")
	case s.Prevailing() == "":
		return problem.New(fmt.Sprintf("some of the newest records were placed by %s", other)+effect, "use the same partitioner in all producers of the topic")
	default:
		return problem.New(fmt.Sprintf("the newest records were placed by %s", other)+effect, fmt.Sprintf("set kafka.partitioner to %s", other))
	}
}

// Read samples the records just before the offsets in ends, or the newest ones if ends is nil.
// A topic with one partition is not read.
func Read(ctx context.Context, c *client.Client, configured codec.Partitioner, topic string, ends map[int32]int64) (s *Sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	err = c.Retry(ctx, func(ctx context.Context) error {
		cluster, err := c.Metadata(ctx, []string{topic})
		if err != nil {
			return err
		}
		var partitions []client.Partition
		for _, t := range cluster.Topics {
			for number := range int32(len(t.Partitions)) {
				partitions = append(partitions, client.Partition{Topic: topic, Number: number})
			}
		}
		if s = newSample(configured, len(partitions)); len(partitions) < 2 {
			return nil
		}
		return s.read(ctx, c, partitions, ends)
	})
	return s, err
}

func (s *Sample) read(ctx context.Context, c *client.Client, partitions []client.Partition, ends map[int32]int64) error {
	bounds, err := c.AllBounds(ctx, partitions)
	if err != nil {
		return err
	}
	cursor := &client.Cursor{MaxBytes: sampleBytes, Reader: codec.Reader{SkipHeavyBatches: true}}
	sampled := 0
	for _, p := range partitions {
		b := bounds[p]
		if ends != nil {
			b.Last = min(b.Last, ends[p.Number])
		}
		if b.First >= b.Last {
			continue
		}
		cursor.Partition, cursor.Leader = p, b.Leader
		seen := make(map[uint32]bool)
		_, err := c.Peek(ctx, cursor, max(b.First, b.Last-sampleRecords), func(r *codec.Record) error {
			// Clients spread records without a key, and librdkafka also those with an empty one.
			if hash := codec.Murmur2(r.Key); r.Offset < b.Last && r.Marker == codec.NoMarker && len(r.Key) > 0 && !seen[hash] {
				seen[hash] = true
				s.add(r.Key, p.Number)
			}
			return nil
		})
		if sampled++; err != nil || sampled == samplePartitions {
			return err
		}
	}
	return nil
}
