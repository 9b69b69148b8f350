package consumer

import (
	"context"
	"flag"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

var seed = flag.Uint64("consumer.seed", 1, "the seed of TestSeededFaults")

// faults fails attempts as a function of the seed, the event and the attempt's number.
type faults struct {
	mu       sync.Mutex
	attempts map[uuid.UUID]uint64
}

func (f *faults) handle(ctx context.Context, run runFunc, m outbox.Message) error {
	f.mu.Lock()
	f.attempts[m.ID]++
	random := rand.New(rand.NewPCG(*seed, uint64(m.Partition)<<48|uint64(m.Offset)<<16|f.attempts[m.ID]))
	f.mu.Unlock()
	if err := apply(ctx, run, m); err != nil {
		return err
	}
	switch n := random.IntN(200); {
	case n == 0:
		return outbox.Permanent(io.EOF)
	case n == 1:
		panic("bug")
	case n < 5:
		return run("select pg_terminate_backend(pg_backend_pid())")
	case n < 15:
		<-ctx.Done() // a time-out, a rebalance or a shutdown
		return ctx.Err()
	case n < 25:
		return run("do $$ begin raise sqlstate '40001'; end $$")
	case n < 50:
		return io.ErrUnexpectedEOF
	}
	return nil
}

// TestSeededFaults checks O6 to O8 while handlers fail, and members with different numbers of workers come and go.
func TestSeededFaults(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	eachDriver(t, allDrivers, func(t *testing.T, s *service) {
		const rounds, aggregates, versions = 6, 24, 5
		k := newTopic(t, 3)
		random := rand.New(rand.NewPCG(*seed, 0))
		f := &faults{attempts: map[uuid.UUID]uint64{}}
		// Without version checks, only the runner keeps the order.
		policy := outbox.ConsumerOptions{
			Name: k.name, Dedup: outbox.ByID,
			HandlerTimeout: 500 * time.Millisecond, BackoffMin: 20 * time.Millisecond, BackoffMax: 200 * time.Millisecond,
		}
		operator := s.consumer(outbox.ConsumerOptions{Name: k.name, Dedup: outbox.ByID})
		var stops []func()
		for round := range rounds {
			o := k.options(random.IntN(7))
			o.Consumer = policy
			o.Drain = time.Duration(1+random.IntN(50)) * time.Millisecond
			k.publish(aggregates, round*versions+1, (round+1)*versions, nil)
			r, stop := s.start(o, f.handle)
			stops = append(stops, stop)
			testkit.Await(t, "the rebalance", func() bool {
				return checkOffsets(s, k) > round*aggregates*versions/2 && len(r.Partitions()) > 0
			})
			if len(stops) > 1+random.IntN(2) {
				stops[0]()
				stops = stops[1:]
			}
		}
		testkit.Await(t, "all offsets", func() bool { return checkOffsets(s, k) == rounds*aggregates*versions })
		for _, stop := range stops {
			stop()
		}
		_, err := s.retry(operator, apply)
		must.OK(t, err)
		s.checkApplied(rounds * aggregates * versions)
	})
}

// checkOffsets checks O8: every record below a committed offset is applied or parked. It returns the sum of the offsets.
func checkOffsets(s *service, k *topic) (total int) {
	s.t.Helper()
	for partition, offset := range k.committed() {
		durable := s.count(`(select part, pos from applied union select kafka_partition, kafka_offset from parked_events) e
			where part = $1 and pos < $2`, partition, offset)
		if durable != int(offset) {
			s.t.Fatalf("partition %d is committed at %d, but only %d earlier events are durable", partition, offset, durable)
		}
		total += durable
	}
	return total
}
