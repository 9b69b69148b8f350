package e2e

import (
	"flag"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

var (
	lifeEvents = flag.Int("life-events", 3_600_000, "events of TestLifeOfTheTable")
	lifeRate   = flag.Int("life-rate", 5000, "and how many are committed in a second; cleanup has to keep up with that")
)

// TestLifeOfTheTable: rows are written and deleted all the time, the slot is dropped in the
// middle of it, and one command mends that. Afterwards it is proven that nothing is missing,
// and the table has grown only while no slot was there. It takes 13 minutes, so it has a shard of its own.
func TestLifeOfTheTable(t *testing.T) {
	tier.Long(t, tier.Soak)
	t.Parallel()
	const aggregates = 1000
	events := *lifeEvents
	o, _ := privateOutbox(t, pgserver.Options{Major: kafkaMajor, Settings: map[string]string{"autovacuum_naptime": "1s", "max_wal_size": "4GB"}})
	o.exec(`alter table ` + o.table + ` set (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 50000, autovacuum_vacuum_cost_delay = 0)`)
	o.createTopic("order")
	flags := []string{"--poll-interval", "1s", "--retention-published", "1h", "--retention-interval", "1s"}
	r := o.start(flags...)
	began := time.Now()
	say := func(format string, args ...any) {
		t.Helper()
		t.Logf("%5.1f s  "+format, append([]any{time.Since(began).Seconds()}, args...)...)
	}

	var written atomic.Int64
	done := make(chan error, 1)
	db, ctx := testkit.Connect(t, o.dsn), t.Context()
	go func() { // ends with the test's context at the latest
		var err error
		for n := 0; n < events && err == nil; n = int(written.Load()) {
			// Two hours old, so that they may go as soon as they are published.
			count := min(max(*lifeRate/20, 1), events-n)
			_, err = db.Exec(ctx, `insert into `+o.table+` (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, created_at)
				select gen_random_uuid(), 'order', (n % $1)::text, n / $1 + 1, 'Created', jsonb_build_object('n', n, 'pad', repeat('x', 100)), now() - interval '2 hours', now() - interval '2 hours'
				from generate_series($2::int, $3::int) n`, aggregates, n, n+count-1)
			written.Add(int64(count))
			time.Sleep(time.Duration(float64(n+count)/float64(*lifeRate)*float64(time.Second)) - time.Since(began))
		}
		done <- err
	}()
	size := func() (text string) {
		return query[string](o, `select pg_size_pretty(pg_table_size('`+o.table+`'))`)
	}
	var sizes [11]int64 // after each tenth of the events
	await := func(share int) {
		t.Helper()
		for written.Load() < int64(events*share/10) {
			select {
			case err := <-done:
				must.OK(t, err)
				done <- nil
			case <-time.After(20 * time.Millisecond):
			}
		}
		sizes[share] = query[int64](o, `select pg_table_size($1::text)`, o.table)
		say("%d events are committed, the table has %s", written.Load(), size())
	}
	for share := 1; share <= 5; share++ {
		await(share)
	}
	testkit.Await(t, "the end of the slot", func() bool {
		o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
		_, err := o.db.Exec(ctx, `select pg_drop_replication_slot($1)`, o.slot)
		return err == nil
	})
	say("the slot is dropped, and the relay has ended with exit code %d", r.wait())
	await(6)
	say("walpost recover: %s", strings.TrimSpace(o.must("recover", "--offline", "--wait", "10m")))
	r = o.start(flags...)
	for share := 7; share <= 10; share++ {
		await(share)
	}
	must.OK(t, <-done)
	// Without cleanup, three tenths would add more than 200 bytes for each of their events.
	if most := int64(events) * 3 / 10 * 20; sizes[5]-sizes[2] > most || sizes[10]-sizes[7] > most {
		t.Errorf("the table's size is not flat: %v", sizes[1:])
	}
	more := 0
	testkit.AwaitWithin(t, 10*time.Minute, "a small table", func() bool {
		// The newest rows are known to be published when others are.
		o.insertMany("order", events+more, 1, aggregates)
		more++
		return o.rows() < events/10
	})
	say("all are committed, the table has %s and %d rows", size(), o.rows())
	r.stop()
	say("walpost verify: %s", strings.TrimSpace(o.must("verify", "--settle", "0s")))
}
