package e2e

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestKafkaOnly: the relay is not there when the database goes back, by a failover or a
// restore. The next one names exactly the events that only Kafka has.
func TestKafkaOnly(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	for _, by := range []string{"failover", "restore to a point in time", "restored disk"} {
		for _, lost := range []int{0, 5} {
			o, primary := privateOutbox(t, pgserver.Options{Major: 17})
			o.createTopic("order")
			var standby *pgserver.Server
			if by == "failover" {
				standby = standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
			}
			r := o.start()
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			o.awaitConfirmed()
			var snapshot *pgserver.Snapshot
			var until string
			var err error
			if standby != nil {
				awaitSynced(t, o, standby)
				must.OK(t, primary.Asynchronous())
				must.OK(t, standby.Detach(t.Context()))
			} else {
				snapshot, err = primary.Snapshot(t.Context())
				must.OK(t, err)
				o.insertMany("order", 11, 3, 3)
				r.awaitPublished(13)
				until = query[string](o, `select pg_current_wal_insert_lsn()::text`)
			}
			if lost > 0 {
				o.insertMany("order", 101, lost, 3)
				o.awaitCount("order", 10+lost)
				o.awaitConfirmed()
			}
			o.exec(`create table noise as select generate_series(1, 1000)`)
			r.kill()
			want := []int{}
			for n := range lost {
				want = append(want, 101+n)
			}
			now := o
			switch by {
			case "failover":
				must.OK(t, primary.Kill9(t.Context()))
				must.OK(t, standby.Promote(t.Context()))
				now = o.at(standby)
			case "restore to a point in time":
				must.OK(t, primary.Restore(t.Context(), snapshot, pgserver.Restoration{Until: until}))
			default:
				must.OK(t, primary.Restore(t.Context(), snapshot, pgserver.Restoration{}))
				want = append([]int{11, 12, 13}, want...)
			}
			now.reconnect()
			now.exec(`drop function if exists hour_old() cascade`)
			now.insertMany("order", 201, 10, 3)
			r = now.start()
			now.awaitConfirmed()
			if len(want) > 0 {
				now.wantKafkaOnly(r, want...)
			} else {
				testkit.Await(t, "the comparison with Kafka", func() bool {
					return strings.Contains(r.logText(), `"msg":"finished checking for events that exist only in Kafka"`) || strings.Contains(r.logText(), `"known_events":0`)
				})
				now.wantNothingKafkaOnly(r)
			}
			if ids := now.missing("order"); len(ids) > 0 {
				t.Errorf("%s: %d events are missing", by, len(ids))
			}
			r.stop()
			r = now.start() // nothing is named again
			now.wantNothingKafkaOnly(r)
			r.stop()
		}
	}
}

// TestKafkaOnlyAfterAYoungBackup: a base backup of some seconds ago is restored, on the same timeline. It has no slot.
func TestKafkaOnlyAfterAYoungBackup(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{})
	r := o.publishTen()
	backup, err := primary.Snapshot(t.Context())
	must.OK(t, err)
	o.exec(`select pg_sleep(3)`)
	o.insertMany("order", 11, 3, 3)
	r.awaitPublished(13)
	r.stop()
	must.OK(t, primary.Restore(t.Context(), backup, pgserver.Restoration{}))
	o.reconnect()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.must("init")
	r = o.start()
	o.awaitClosed(counterReset)
	o.wantKafkaOnly(r, 11, 12, 13)
	r.stop()
}

// TestKafkaOnlyInANewerTopic: the restored checkpoint does not know two topics. The lost events of the relay's topic are
// listed, although "recover --offline" has advanced the checkpoint. Another service's topic is only named.
func TestKafkaOnlyInANewerTopic(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{})
	r := o.publishTen()
	backup, err := primary.Snapshot(t.Context())
	must.OK(t, err)
	o.createTopic("refund")
	o.insertMany("refund", 11, 3, 3)
	r.awaitPublished(13)
	r.stop()
	var want []string
	lost := o.read("refund")
	for _, record := range lost {
		want = append(want, eventID(record))
	}
	slices.Sort(want)
	foreign := lost[0]
	foreign.Topic = o.createTopic("invoice")
	o.produce(0, &foreign)

	must.OK(t, primary.Restore(t.Context(), backup, pgserver.Restoration{}))
	o.reconnect()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.run("recover", "--offline") // its exit code depends on whether the gap can be proven closed
	o.says(3, "newer topics", "verify", "--settle", "0s")
	r = o.start()
	testkit.Await(t, "the check of the newer topics", func() bool {
		return query[bool](o, `select count(*) > 0 and bool_and(topic <> '') from walpost.kafka_only`)
	})
	if got := query[[]string](o, `select array_agg(event_id order by event_id collate "C") from walpost.kafka_only where events > 0 and not uncertain`); !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	if n := query[int](o, `select count(*) from walpost.checkpoint_offset where topic <> $1`, o.topic("order")); n != 0 {
		t.Errorf("the checkpoint has %d partitions of the newer topics", n)
	}
	if _, stderr, _ := o.run("kafka-only"); !strings.Contains(stderr, foreign.Topic) || strings.Contains(stderr, o.topic("refund")) {
		t.Errorf("kafka-only must name only %s as not compared: %s", foreign.Topic, stderr)
	}
	if out, _, _ := o.run("verify", "--settle", "0s", "-o", "json"); !strings.Contains(out, `"kafka_only"`) || !strings.Contains(out, foreign.Topic) {
		t.Errorf("verify: %s", out)
	}
	o.must("kafka-only", "--close", "refunded")
	if _, stderr, _ := o.run("kafka-only"); stderr != "" {
		t.Errorf("after --close: %s", stderr)
	}
	r.stop()
}

// TestKafkaOnlyIDsFromASequence: the new primary's sequence gives new events the ids of lost
// ones. Those are named all the same, and what ends it is said.
func TestKafkaOnlyIDsFromASequence(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	primary := testkit.PrivatePostgres(t, pgserver.Options{Major: 17, FsyncOff: true})
	o := bareOutbox(t, primary.DSN("postgres"), testkit.Kafka(t).Addr())
	o.table = "public.out"
	o.exec(`create table out (id bigserial primary key, aggregatetype text, aggregateid text, type text, payload json)`)
	if _, stderr, code := o.run("init"); code != 0 || !strings.Contains(stderr, "the event ids of public.out come from a sequence") || !strings.Contains(stderr, "docs/contract.md") {
		t.Errorf("init: exit %d\n%s", code, stderr)
	}
	o.createTopic("order")
	standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
	r := o.start()
	o.debezium(o.db, "out", "7", 1, 2, 3)
	r.awaitPublished(3)
	o.awaitConfirmed()
	awaitSynced(t, o, standby)
	must.OK(t, primary.Asynchronous())
	must.OK(t, standby.Detach(t.Context()))
	lost := make([]int, 60) // a sequence may skip 32 numbers after a crash: these are more
	for i := range lost {
		lost[i] = 101 + i
	}
	o.debezium(o.db, "out", "7", lost...)
	o.awaitCount("order", 63)
	r.kill()
	must.OK(t, primary.Kill9(t.Context()))
	must.OK(t, standby.Promote(t.Context()))
	now := o.at(standby)
	now.debezium(now.db, "out", "7", 201, 202, 203, 204, 205)
	if n := query[int](now, `select count(*) from out where id between 4 and 63`); n != 5 {
		t.Fatalf("%d ids are used again", n)
	}
	r = now.start()
	now.awaitConfirmed()
	testkit.Await(t, "the comparison with Kafka", func() bool {
		return strings.Contains(r.logText(), `"msg":"finished checking for events that exist only in Kafka"`)
	})

	_, stderr, code := now.runJSON("status")
	setval := regexp.MustCompile(`select setval\('public\.out_id_seq', .*\)\)\)`).FindString(stderr)
	if code != 3 || setval == "" {
		t.Fatalf("status: exit %d\n%s", code, stderr)
	}
	now.exec(setval)
	if _, stderr, _ := now.run("status"); strings.Contains(stderr, "setval") {
		t.Errorf("status after setval:\n%s", stderr)
	}
	now.debezium(now.db, "out", "7", 206)
	r.awaitPublished(6)
	now.awaitNewerTopics()
	if stdout, stderr, code := now.run("verify", "--settle", "1ms"); code != 0 || !strings.Contains(stdout, "60 are in Kafka but lost from the database") || strings.Contains(stdout, "are duplicated") {
		t.Errorf("verify: exit %d\n%s%s", code, stdout, stderr)
	}
	now.wantKafkaOnly(r, lost...)
	r.stop()
}

// TestKafkaOnlyVersions: the new primary gives new events the versions of lost ones, and consumers
// drop those. The aggregate is named, and the version from which on they do not.
func TestKafkaOnlyVersions(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	standby := standbyOf(t, primary, pgserver.StandbyOptions{SyncSlots: true})
	write := func(o *outbox, first, last int) {
		o.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
			select gen_random_uuid(), 'order', id, n, 'Created', jsonb_build_object('n', n), now() from generate_series($1::int, $2::int) n, unnest(array['7', '8']) id where id = '7' or n <= 6`, first, last)
	}
	r := o.start()
	write(o, 1, 5)
	r.awaitPublished(10)
	o.awaitConfirmed()
	awaitSynced(t, o, standby)
	must.OK(t, primary.Asynchronous())
	must.OK(t, standby.Detach(t.Context()))
	write(o, 6, 8)
	o.awaitCount("order", 14)
	r.kill()
	must.OK(t, primary.Kill9(t.Context()))
	must.OK(t, standby.Promote(t.Context()))
	now := o.at(standby)
	write(now, 6, 6)
	r = now.start()
	now.awaitConfirmed()
	testkit.Await(t, "the comparison with Kafka", func() bool {
		return strings.Contains(r.logText(), `"msg":"finished checking for events that exist only in Kafka"`)
	})
	var report struct {
		Versions []struct {
			Topic, Key string
			Next       int `json:"next_version"`
		}
	}
	must.OK(t, json.Unmarshal([]byte(now.must("kafka-only", "-o", "json")), &report))
	next := map[string]int{}
	for _, v := range report.Versions {
		next[v.Key] = v.Next
	}
	if len(report.Versions) != 2 || next["7"] != 9 || next["8"] != 7 {
		t.Errorf("%+v", report.Versions)
	}
	if out := now.must("kafka-only"); !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(o.topic("order")) + ` +7 +9$`).MatchString(out) {
		t.Errorf("kafka-only:\n%s", out)
	}
	r.stop()
}

// TestKafkaOnlyCompared: the relay may not read the outbox. An operator who may read it finds
// out which of the events the database has.
func TestKafkaOnlyCompared(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{Major: 18})
	o.createTopic("order")
	o.exec(`create role blind login replication`)
	o.exec(`grant usage on schema walpost to blind`)
	o.exec(`grant select, insert, update, delete on all tables in schema walpost to blind`)
	blind := o.asRole("blind")
	r := blind.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	r.stop()
	snapshot, err := server.Snapshot(t.Context())
	must.OK(t, err)
	// The copy prevents catalog pruning, whose replay would invalidate the restored slot.
	o.exec(`select pg_copy_logical_replication_slot($1, 'catalog_horizon')`, o.slot)
	r = blind.start()
	r.awaitReady()
	// The checkpoint that is restored must not know of the next events, however long they take.
	o.exec(`begin`)
	o.exec(`lock table walpost.checkpoint in share mode`)
	writer := o.at(server)
	writer.insertMany("order", 11, 3, 3)
	r.awaitPublished(3)
	until := query[string](o, `select pg_current_wal_insert_lsn()::text`)
	o.exec(`rollback`)
	o.insertMany("order", 101, 5, 3)
	o.awaitCount("order", 18)
	r.kill()
	must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{Until: until}))
	o.reconnect()
	// The slot is as far as it was on the old server: these events do not come again.
	o.exec(`select pg_replication_slot_advance($1, $2::pg_lsn)`, o.slot, until)
	r = blind.start()
	r.await("events in Kafka that may be lost", func(s admin.Status) bool { return s.KafkaOnly == 8 })
	if _, stderr, code := o.run("status"); code != 3 || !strings.Contains(stderr, "may not be in this database") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	o.wantKafkaOnly(r, 101, 102, 103, 104, 105)
	r.stop()
}
