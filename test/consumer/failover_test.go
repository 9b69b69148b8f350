package consumer

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

var failoverEffects = flag.Int("consumer.failover-effects", 20_000, "the number of events in each case of TestLossyFailover")

// failoverCase is a consumer whose database fails over.
type failoverCase struct {
	driver    string
	workers   int
	versioned bool
	pgBouncer bool
}

// TestLossyFailover promotes a lagging standby while two members apply events.
func TestLossyFailover(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for name, c := range map[string]failoverCase{
		"versions":                     {driver: "postgres", versioned: true},
		"versions, workers, PgBouncer": {driver: "pgx", versioned: true, workers: 8, pgBouncer: true},
		"no versions, PgBouncer":       {driver: native, pgBouncer: true},
		"no versions, workers":         {driver: native, workers: 8},
	} {
		t.Run(name, c.run)
	}
}

func (c failoverCase) run(t *testing.T) {
	total := *failoverEffects
	primary := testkit.PrivatePostgres(t, pgserver.Options{})
	testkit.Exec(t, primary.DSN("postgres"), appliedTableSQL)
	standby, err := primary.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, standby.Close()) })
	endpoint, err := proxy.New(primary.Addr())
	must.OK(t, err)
	t.Cleanup(endpoint.Close)
	dsn := strings.Replace(primary.DSN("postgres"), primary.Addr(), endpoint.Addr(), 1)
	if c.pgBouncer {
		dsn = testkit.PgBouncer(t, dsn) + "&default_query_exec_mode=exec"
	}

	k := newTopic(t, 4)
	var handled atomic.Int64
	for range 2 {
		openService(t, c.driver, dsn).start(k.options(c.workers), func(_ context.Context, run runFunc, m outbox.Message) error {
			handled.Add(1)
			return run(`insert into applied (aggregate, version) values ($1, $2::text::bigint)`, m.AggregateID, string(m.Value))
		})
	}
	promoted := openService(t, native, standby.DSN("postgres"))
	c.publish(k, 0, total/4)
	promoted.awaitApplied(total / 5)
	must.OK(t, standby.Detach(t.Context()))
	c.publish(k, total/4, total)
	awaitCommitted(k, total/3)
	must.OK(t, standby.Promote(t.Context()))
	t.Logf("the standby has %d of %d effects", promoted.count("applied"), handled.Load())
	endpoint.Route(func(int) string { return standby.Addr() })
	endpoint.Cut()

	awaitCommitted(k, total)
	promoted.awaitApplied(total)
	promoted.checkApplied(total)
	if parked := promoted.count("parked_events"); parked != 0 {
		t.Errorf("%d events were parked, so they reached the new primary before the lost ones", parked)
	}
}

// awaitCommitted waits until the group's offsets add up to n. Its time limit applies to each step, since machines differ.
func awaitCommitted(k *topic, n int) {
	const step = 1000
	for goal := n % step; goal <= n; goal += step {
		reached := func() (bool, error) {
			sum := 0
			for _, offset := range k.committed() {
				sum += int(offset)
			}
			return sum >= goal, nil
		}
		must.OK(k.t, testkit.AwaitFor(k.t.Context(), 5*time.Minute, 200*time.Millisecond, fmt.Sprint(goal, " committed records"), reached))
	}
}

// publish sends a range of events. An event's value is its number within its aggregate.
func (c failoverCase) publish(k *topic, from, to int) {
	const aggregates = 200
	var records []*kgo.Record
	for i := from; i < to; i++ {
		record := &kgo.Record{
			Partition: int32(i % k.partitions), Key: fmt.Append(nil, i%aggregates), Value: fmt.Append(nil, i/aggregates+1),
			Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(uuid.NewString())}},
		}
		if c.versioned {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: "aggregate_version", Value: record.Value})
		}
		records = append(records, record)
	}
	must.OK(k.t, k.client.ProduceSync(k.t.Context(), records...).FirstErr())
}

// TestRestoreAfterRecordsExpired checks that the records between a restored bookmark and the partition's start are reported.
func TestRestoreAfterRecordsExpired(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	s := newService(t, native)
	k := newTopic(t, 1)
	k.publish(10, 1, 1, nil)
	_, stop := s.start(k.options(0), apply)
	s.awaitApplied(10)
	stop()
	s.exec(`update consumer_starts set next_offset = 3`)
	k.expireRecords()
	k.publish(1, 2, 2, nil)
	r, _ := s.start(k.options(0), apply)
	s.awaitApplied(11)
	if lost := progressOf(r).Lost; lost != 7 {
		t.Errorf("%d records were reported lost, want 7", lost)
	}
}
