package upgrade

import (
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// sharedGroup is a consumer group on a topic of two partitions, each with one aggregate.
type sharedGroup struct {
	t         *testing.T
	name      string
	broker    string
	dsn       string
	conn      *pgx.Conn
	producer  *kgo.Client
	published int // versions of each aggregate
}

// TestSharedGroup replaces a consumer of the baseline and rolls back, so each build leads the group once.
// Each build also rewinds to the other's bookmarks, which needs the same mark in their commits.
func TestSharedGroup(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	old := baselineProgram(t, "member")
	current := testkit.Program(t, "test/upgrade/testdata/member")

	g := newSharedGroup(t)
	for _, change := range []versionChange{{old, current}, {current, old}} {
		stopFirst := g.start(change.first)
		g.publishUntilAppliedBy(change.first)
		stopSecond := g.start(change.second)
		g.publishUntilAppliedBy(change.first, change.second)
		stopFirst()
		g.publishUntilAppliedBy(change.second)
		stopSecond()
		g.wantEffects()

		stopFirst = g.start(change.first)
		g.publishUntilAppliedBy(change.first)
		stopFirst()
		testkit.ExecOn(t, g.conn, "truncate effects, processed_events, consumer_positions; update consumer_starts set next_offset = 0")
		stopSecond = g.start(change.second)
		g.publishUntilAppliedBy(change.second)
		stopSecond()
		g.wantEffects()
	}
}

func newSharedGroup(t *testing.T) *sharedGroup {
	g := &sharedGroup{t: t, name: testkit.Unique("orders"), broker: testkit.Kafka(t).Addr()[0], dsn: testkit.Postgres(t, 0).NewDB(t)}
	testkit.CreateTopic(t, []string{g.broker}, g.name, 2)
	g.conn = testkit.Connect(t, g.dsn)
	testkit.ExecOn(t, g.conn, "create table effects (id bigint generated always as identity, program text, part integer, version integer)")
	var err error
	g.producer, err = kgo.NewClient(kgo.SeedBrokers(g.broker), kgo.DefaultProduceTopic(g.name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.OK(t, err)
	t.Cleanup(g.producer.Close)
	return g
}

// start runs a member until stop is called or the test ends.
func (g *sharedGroup) start(program string) (stop func()) {
	cmd := exec.Command(program, g.dsn, g.broker, g.name)
	cmd.Stderr = g.t.Output()
	must.OK(g.t, cmd.Start())
	stop = sync.OnceFunc(func() {
		must.OK(g.t, cmd.Process.Signal(syscall.SIGTERM))
		must.OK(g.t, cmd.Wait())
	})
	g.t.Cleanup(stop)
	return stop
}

// publishUntilAppliedBy publishes one version of both aggregates at a time, until exactly these programs have applied one.
func (g *sharedGroup) publishUntilAppliedBy(programs ...string) {
	ctx := g.t.Context()
	testkit.Await(g.t, fmt.Sprint("effects of ", programs), func() bool {
		g.published++
		for partition := range int32(2) {
			must.OK(g.t, g.producer.ProduceSync(ctx, &kgo.Record{Partition: partition, Key: fmt.Append(nil, partition), Headers: []kgo.RecordHeader{
				{Key: "id", Value: []byte(uuid.NewString())}, {Key: "aggregate_version", Value: fmt.Append(nil, g.published)},
			}}).FirstErr())
		}
		var appliers []string
		testkit.Await(g.t, "two effects", func() bool {
			must.OK(g.t, g.conn.QueryRow(ctx, "select array(select program from effects where version = $1)", g.published).Scan(&appliers))
			return len(appliers) >= 2
		})
		return slices.Equal(slices.Compact(slices.Sorted(slices.Values(appliers))), slices.Sorted(slices.Values(programs)))
	})
}

func (g *sharedGroup) wantEffects() {
	g.t.Helper()
	for partition := range 2 {
		var versions []int
		must.OK(g.t, g.conn.QueryRow(g.t.Context(), "select array(select version from effects where part = $1 order by id)", partition).Scan(&versions))
		wantOnceInOrder(g.t, fmt.Sprint("the effects of partition ", partition), versions, g.published)
	}
}
