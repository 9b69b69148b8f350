package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9PartitionGone: the slot is lost while rows wait in a partition, and then the partition
// goes, as retention by other tools does it. No row was deleted, but what it had is missing.
func TestI9PartitionGone(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for name, tt := range map[string]struct{ sql, says, back string }{
		"dropped":                  {`drop table outbox_old`, "were dropped, and rows may be missing with them: public.outbox_old", ""},
		"dropped, counted anew":    {`drop table outbox_old; select pg_stat_reset()`, "were dropped, and rows may be missing with them: public.outbox_old", ""},
		"truncated":                {`truncate outbox_old`, "truncated, or rewritten, and rows may be missing: public.outbox_old", ""},
		"detached":                 {`alter table outbox_events detach partition outbox_old`, "alter table public.outbox_events attach partition public.outbox_old", "attach"},
		"written anew by a vacuum": {`vacuum full outbox_old`, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, r := partitioned(t, 0)
			r.stop()
			bound := query[string](o, `select pg_get_expr(relpartbound, oid) from pg_class where relname = 'outbox_old'`)
			o.insertOld("order", 21, 10, 3)
			o.statements(tt.sql)
			o.insertMany("order", 31, 10, 3)
			o.dropSlot()
			o.recoverAlone()
			r = o.start()
			if tt.says != "" {
				o.wantGap(r, "slot_missing")
				if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, tt.says) {
					t.Errorf("recover: exit %d\n%s", code, stderr)
				}
			}
			if tt.back != "" {
				o.exec(`alter table public.outbox_events attach partition public.outbox_old ` + bound)
				r.await("the gap of the attachment", func(s admin.Status) bool { return len(s.Gaps) == 2 && s.Gaps[1].ID > 0 })
				o.must("recover", "--wait", "1m")
			}
			if tt.says == "" || tt.back != "" {
				o.heals(r, "slot_missing")
				if ids := o.missing("order"); len(ids) > 0 {
					t.Errorf("%d events are missing", len(ids))
				}
			}
			r.stop()
		})
	}
}

// TestI9PartitionGoneUnpublished: the table is out of the publication for a while, and a partition
// goes that was written to meanwhile.
func TestI9PartitionGoneUnpublished(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o, r := partitioned(t, 0)
	o.exec(`alter publication ` + o.slot + ` drop table outbox_events`)
	o.insertOld("order", 21, 10, 3)
	o.exec(`drop table outbox_old`)
	o.exec(`alter publication ` + o.slot + ` add table outbox_events`)
	o.insertMany("order", 31, 10, 3)
	testkit.Await(t, "what cannot be refilled", func() bool {
		return query[bool](o, `select coalesce(bool_or(backfill_error ->> 'text' like '%dropped%outbox_old%'), false) from walpost.gap where slot = $1`, o.slot)
	})
	o.wantGap(r, "publication_changed")
	r.stop()
}

// TestCleanupDropsPartition: what walpost itself drops was published, and leaves no gap open. But
// when Kafka loses it, it is gone.
func TestCleanupDropsPartition(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o, r := partitioned(t, 0)
	o.createTopic("tick")
	o.awaitDeletable(10)
	if out := o.must("cleanup", "--retention-published", "24h"); !strings.Contains(out, "with 1 partition") {
		t.Errorf("cleanup: %s", out)
	}
	r.stop()
	o.insertMany("order", 21, 10, 3)
	o.dropSlot()
	o.must("init")
	r = o.start()
	o.heals(r, "slot_missing")
	testkit.Await(t, "the relay to have seen that a partition is gone", func() bool {
		return query[bool](o, `select dropped from walpost.checkpoint where slot = $1`, o.slot)
	})
	r.stop()
	before := o.read("order")
	o.makeAnew("order")
	o.produce(before[0].Partition, &before[0])
	r = o.start()
	o.wantGap(r, "kafka_lost")
	if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "after their rows were published") {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	r.stop()
}

// TestI9UnloggedPartition: the rows of one partition never reach the WAL, though those of the others do. The relay
// holds, and publishes them when it is logged again, also when no relay saw it.
func TestI9UnloggedPartition(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	const insert = `insert into out (aggregatetype, aggregateid, type, payload, day) values ('order', 'a', 'Made', json_build_object('n', $1::int), $2)`
	onMajors(t, func(t *testing.T, major int) {
		for name, tc := range map[string]struct {
			sql, partition string
			day            int
		}{
			"new":      {`create unlogged table out_2 partition of out for values from (2) to (3)`, "out_2", 2},
			"existing": {`alter table out_1 set unlogged`, "out_1", 1},
		} {
			for _, away := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, away %t", name, away), func(t *testing.T) {
					t.Parallel()
					o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
					o.table = "public.out"
					o.exec(`create table out (id uuid default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload json,
						created_at timestamptz default now(), day int default 1, unique (id, day)) partition by range (day)`)
					o.exec(`create table out_1 partition of out for values from (1) to (2)`)
					o.must("init")
					o.singleTopic("order")
					r := o.start("--poll-interval", "1s")
					o.exec(insert, 1, 1)
					r.awaitPublished(1)
					o.awaitConfirmed()
					r.awaitReady()
					if away {
						r.stop()
					}
					o.exec(tc.sql)
					o.exec(insert, 2, tc.day)
					hint := `alter table "public"."` + tc.partition + `" set logged`
					if !away {
						if s := r.awaitReason("table"); !strings.Contains(string(text(s.Hint)), hint) {
							t.Errorf("hint %q", text(s.Hint))
						}
					}
					o.exec(hint)
					o.exec(insert, 3, tc.day)
					if away {
						r = o.start("--poll-interval", "1s")
					}
					testkit.Await(t, "all three events", func() bool {
						got := map[string]bool{}
						for _, label := range labels(t, o.read("order")) {
							got[label] = true
						}
						return len(got) == 3
					})
					if name == "new" && away {
						o.heals(r, "publication_changed")
						r.stop()
						return
					}
					// Nothing proves that no row was truncated, where the relay has seen the partition before.
					closed := false
					testkit.Await(t, "a gap that names the partition, or is filled", func() bool {
						o.giveUpDoubted(o.usualDoubt())
						closed = query[bool](o, `select coalesce(bool_and(closed_at is not null), false) from walpost.gap where slot = $1`, o.slot)
						return closed && name == "new" ||
							query[bool](o, `select coalesce(bool_or(backfill_error ->> 'text' like '%rewritten%public.'||$2||'%'), false) from walpost.gap where slot = $1`, o.slot, tc.partition)
					})
					if !closed {
						o.must("recover", "--give-up", "nobody has truncated it")
					}
					r.awaitReady()
					r.stop()
				})
			}
		}
	})
}
