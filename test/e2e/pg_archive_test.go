package e2e

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI4IdleServerComesToRest checks that the relay's saves do not keep archive_timeout switching segments.
func TestI4IdleServerComesToRest(t *testing.T) {
	tier.Long(t, tier.Timing)
	t.Parallel()
	for _, source := range []string{"primary", "standby"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			primary := testkit.PrivatePostgres(t, pgserver.Options{Major: 18, FsyncOff: true, Settings: map[string]string{"autovacuum": "off"}})
			o := bareOutbox(t, primary.DSN("postgres"), testkit.Kafka(t).Addr())
			o.createTopic("order")
			via, decoding := o, primary
			if source == "standby" {
				decoding = standbyOf(t, primary, pgserver.StandbyOptions{})
				via = o.viaHosts(primary.Addr(), decoding.Addr()).withParam("target_session_attrs", "standby")
			}
			via.must("init", "--create-table")
			r := via.start()
			r.awaitReady()
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			testkit.Await(t, "the last row in the checkpoint", func() bool {
				return query[bool](o, `select last_rows <> '{}' from walpost.checkpoint`)
			})
			// The relay's first periodic read would set hint bits on the pages of the set-up, and prune them.
			// That writes WAL only once, but within the segments that are counted.
			o.exec("vacuum")
			o.exec("alter system set archive_timeout = 1")
			o.exec("select pg_reload_conf()")

			conn := testkit.Connect(t, decoding.DSN("postgres"))
			awaitRest := func() (segment int64) {
				var since time.Time
				testkit.Await(t, "five periods without a segment switch", func() bool {
					// The first read after a save sets hint bits and prunes the page, which writes WAL. With a real
					// archive_timeout, the relay's own read falls into the save's segment.
					o.exec("select from walpost.checkpoint")
					if now := query[int64](o, "select div(pg_current_wal_insert_lsn() - '0/0', 16777216)::bigint"); now != segment {
						segment, since = now, time.Now()
					}
					return time.Since(since) > 5*time.Second
				})
				testkit.Await(t, "the slot to reach the current segment", func() (reached bool) {
					const sql = "select confirmed_flush_lsn - '0/0' >= $1::bigint from pg_replication_slots where slot_name = $2"
					must.OK(t, conn.QueryRow(t.Context(), sql, segment<<24, o.slot).Scan(&reached))
					return reached
				})
				return segment
			}
			first := awaitRest()
			for checkpoints := int64(1); checkpoints <= 2; checkpoints++ {
				o.exec("checkpoint")
				if used := awaitRest() - first; used > 2*checkpoints { // a forced checkpoint writes, and can exhaust the reserve
					t.Errorf("%d segments after %d server checkpoints", used, checkpoints)
				}
			}

			r.kill() // the slot is at least a segment beyond the checkpoint
			r = via.start()
			r.awaitReady()
			o.insertMany("order", 11, 10, 3)
			r.awaitPublished(10)
			testkit.Await(t, "the comparison with Kafka", func() bool { return query[bool](o, "select advanced is null from walpost.checkpoint") })
			r.stop()
			if n := query[int](o, "select count(*) from walpost.gap"); n != 0 {
				t.Errorf("%d gaps after a kill at rest", n)
			}
			o.noRepeats("order", 20)
		})
	}
}
