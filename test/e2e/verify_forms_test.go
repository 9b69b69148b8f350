package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	service "github.com/walpost/walpost/outbox"
)

// TestVerifyDaily: a day is compared until it is proven, and not again. Its fingerprint stays when cleanup deletes its rows.
func TestVerifyDaily(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	days := query[[]string](o, `select array(select ((now() at time zone 'UTC')::date - n)::text from generate_series(5, 3, -1) n)`)
	for i, day := range days[:2] {
		o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
			select (lpad(to_hex((extract(epoch from at) * 1000)::bigint), 12, '0') || '7000800000000000' || lpad(n::text, 4, '0'))::uuid, 'order', 'a', 'Created', '{}', at, at
			  from generate_series(1, $2::int) n, lateral (select ($1::text || ' 12:00Z')::timestamptz) t (at)`, day, 10*(i+1))
	}
	o.insertMany("order", 1, 10, 1)
	o.awaitConfirmed()
	type line struct {
		Day, Fingerprint string
		Proven           bool
		Events           int
	}
	daily := func(file string, want int, flags ...string) (lines []line) {
		t.Helper()
		if stdout, stderr, code := o.run(append([]string{"verify", "--daily", file, "--to", days[2]}, flags...)...); code != want {
			t.Fatalf("exit %d, want %d\n%s%s", code, want, stdout, stderr)
		}
		text, err := os.ReadFile(file)
		must.OK(t, err)
		must.OK(t, json.Unmarshal([]byte("["+strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", ",")+"]"), &lines))
		return lines
	}
	file := filepath.Join(t.TempDir(), "days")
	o.exec(`alter table ` + o.table + ` disable trigger all`)
	o.exec(`update ` + o.table + ` set payload = '[]' where seq = 1`)
	if got := daily(file, 3, "--from", days[0]); len(got) != 2 || got[0].Proven || !got[1].Proven || got[1].Events != 20 {
		t.Fatalf("with a changed row: %+v", got)
	}
	o.exec(`update ` + o.table + ` set payload = '{}' where seq = 1`)
	daily(file, 0)
	proven := daily(file, 0)
	if len(proven) != 3 || proven[2].Day != days[0] || !proven[2].Proven || proven[2].Fingerprint == proven[1].Fingerprint {
		t.Fatalf("mended: %+v", proven)
	}
	testkit.Await(t, "deleted rows", func() bool {
		o.insertMany("order", 1, 1, 1)
		o.run("cleanup", "--retention-published", "1h")
		return query[bool](o, `select count(*) < 30 from `+o.table+` where aggregate_id = 'a'`)
	})
	if diff := cmp.Diff([]line{proven[2], proven[1]}, daily(file+".later", 0, "--from", days[0])); diff != "" {
		t.Errorf("after cleanup:\n%s", diff)
	}
	r.stop()
}

// TestVerifyDailyAcrossMidnight: an event is missing whose id was made before midnight, and whose row was written after it. Cleanup moves
// it to a day that is proven already.
func TestVerifyDailyAcrossMidnight(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("tick")
	midnight := time.Now().UTC().Truncate(24 * time.Hour).Add(-72 * time.Hour)
	o.publishTen("--poll-interval", "1s").stop()
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		values ((lpad(to_hex($1::bigint), 12, '0') || '70008000000000000001')::uuid, 'order', 'a', 'Created', '{}', $2, $2)`, midnight.UnixMilli()-10, midnight.Add(10*time.Millisecond))
	o.must("slot", "advance", "--skip-undelivered", "--reason", "by mistake")
	r := o.start("--poll-interval", "1s")
	o.awaitDeletable(1)
	daily := []string{"verify", "--daily", filepath.Join(t.TempDir(), "days"), "--from", midnight.Add(-24 * time.Hour).Format(time.DateOnly), "--to", midnight.Add(24 * time.Hour).Format(time.DateOnly)}
	o.says(3, "not proven: 1 day", daily...)
	o.must("cleanup", "--retention-published", "24h", "--yes")
	o.says(3, "not proven: 1 day", daily...)
	o.says(3, "not proven: 1 day", daily...)
	r.stop()
}

// TestVerifyConsumer: each way in which an event has no effect is named, until the consumer has dealt with it.
func TestVerifyConsumer(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.singleTopic("order")
	r := o.start()
	o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', id, version, 'Created', '{}', now()
		  from (values ('applied', 1), ('stale', 2), ('stale', 1), ('parked', 1), ('unprocessed', 1)) v (id, version)`)
	o.awaitCount("order", 5)
	r.stop()
	flags := []string{"consumer", "--name", "billing", "--in-topic", o.topic("order")}
	if _, stderr, code := o.run(append([]string{"verify"}, flags...)...); code == 0 || !strings.Contains(stderr, "the consumer's database") {
		t.Errorf("without its tables: exit %d\n%s", code, stderr)
	}
	_, err := service.Migrate(t.Context(), o.db, service.MigrateOptions{})
	must.OK(t, err)
	c, err := service.NewConsumer(o.db, service.ConsumerOptions{Name: "billing", FirstVersion: service.FirstAny})
	must.OK(t, err)
	var events []service.Message
	for _, rec := range o.read("order") {
		m, err := service.Parse(service.Record{Topic: rec.Topic, Offset: rec.Offset, Key: rec.Key}, func(yield func(string, []byte) bool) {
			for _, h := range rec.Headers {
				yield(h.Key, h.Value)
			}
		})
		must.OK(t, err)
		events = append(events, m)
	}
	process := func(list []service.Message) {
		for _, m := range list {
			_, err := c.Process(t.Context(), m, func(_ context.Context, _ pgx.Tx, m service.Message) error {
				if m.AggregateID == "parked" {
					return service.Permanent(errors.New("no"))
				}
				return nil
			})
			must.OK(t, err)
		}
	}
	process(events[:4])
	got := map[string]string{}
	v := o.verify(3, flags...)
	for _, f := range v.Findings {
		got[f.Kind] = f.ID
	}
	want := map[string]string{"stale": events[2].ID.String(), "parked": events[3].ID.String(), "unprocessed": events[4].ID.String()}
	if diff := cmp.Diff(want, got); diff != "" || !strings.Contains(v.Text, "has 5 records of events; consumer billing has processed 2;") {
		t.Errorf("%s\n%s", v.Text, diff)
	}
	process(events[4:])
	must.OK(t, c.Discard(t.Context(), events[3].ID, "test data"))
	if _, stderr, code := o.run(append([]string{"verify"}, append(flags, "--by-version", "--settle", "0s")...)...); code != 2 || !strings.Contains(stderr, "deduplicates by id") {
		t.Errorf("--by-version of a consumer with ids: exit %d\n%s", code, stderr)
	}
	o.exec(`delete from processed_events`)
	if v := o.verify(0, append(flags, "--by-version")...); !strings.Contains(v.Text, "1 were discarded by postgres: 'test data'") {
		t.Error(v.Text)
	}
	o.exec(`insert into consumer_floors values ('billing', now())`)
	if v := o.verify(3, flags...); v.Counts["unproven"] != 4 {
		t.Errorf("after a sweep: %s", v.Text)
	}
	if _, stderr, code := o.run("verify", "consumer", "--name", "billing", "--in-topic", "mistyped"); code == 0 || !strings.Contains(stderr, "does not exist") {
		t.Errorf("another topic: exit %d\n%s", code, stderr)
	}
}

// TestVerifyCopyInAnotherWindow: an event and its second record lie on two sides of a window's edge. Neither window says "exactly once".
// The sentence also names a gap that was given up.
func TestVerifyCopyInAnotherWindow(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	edge := time.Now().Truncate(time.Second).Add(2 * time.Second)
	time.Sleep(time.Until(edge))
	again := o.read("order")[0]
	again.Time = time.Now()
	o.produce(again.Partition, &again)
	o.dropSlot()
	o.must("recover", "--give-up", "test data")
	for _, window := range [][]string{{"--to", edge.Format(time.RFC3339)}, {"--from", edge.Format(time.RFC3339), "--margin", "1ms"}} {
		if v := o.verify(3, window...); v.Counts["doubled"] != 1 || len(v.Counts) != 1 || !strings.Contains(v.Text, "was given up by postgres: 'test data'") {
			t.Errorf("%v: %s", window, v.Text)
		}
	}
}

// TestVerifySharedIDs: different rows have one id. All are in Kafka, and consumers drop all but the first.
func TestVerifySharedIDs(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.exec(`alter table outbox_events drop constraint outbox_events_pkey`)
	r := o.start()
	o.insertMany("order", 1, 2, 1)
	o.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select md5('one')::uuid, 'order', 'a', 'Changed', to_jsonb(n), now() from generate_series(1, 3) n`)
	r.awaitPublished(5)
	o.awaitConfirmed()
	v := o.verify(3)
	if len(v.Counts) != 1 || v.Counts["shared_id"] != 3 || len(v.Findings) != 3 || v.Findings[0].ID != query[string](o, `select md5('one')::uuid::text`) {
		t.Errorf("%+v", v)
	}
	r.stop()
}

// TestVerifyDailyQuarantine: a day is not proven while one of its events waits in quarantine, for it would not be compared
// again. Records without an id are not passed over, either.
func TestVerifyDailyQuarantine(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.singleTopic("order")
	r := o.start()
	noon := time.Now().UTC().Truncate(24 * time.Hour).Add(-36 * time.Hour)
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), type, 'a', 'Created', '{}', $1, $1 from unnest(array['order', 'no topic']) type`, noon)
	o.awaitQuarantined("refused", 1)
	o.awaitConfirmed()
	file := filepath.Join(t.TempDir(), "days")
	daily := []string{"verify", "--daily", file, "--from", noon.Format(time.DateOnly), "--to", noon.Add(24 * time.Hour).Format(time.DateOnly)}
	if stdout, stderr, code := o.run(daily...); code != 3 || !strings.Contains(stderr, "walpost quarantine list") {
		t.Errorf("with an event in quarantine: exit %d\n%s%s", code, stdout, stderr)
	}
	o.must("quarantine", "discard", query[string](o, `select id::text from walpost.quarantine where slot = $1`, o.slot), "--reason", "test data")
	o.must(daily...)
	text, err := os.ReadFile(file)
	must.OK(t, err)
	if first, last, _ := strings.Cut(string(text), "\n"); !strings.Contains(first, `"proven":false`) || !strings.Contains(last, `"proven":true`) || !strings.Contains(last, "1 were discarded") {
		t.Errorf("the file:\n%s", text)
	}

	for _, value := range [][]byte{nil, []byte("foreign")} {
		o.produce(0, &topic.Record{Topic: o.topic("order"), Key: []byte("1"), Value: value, Time: time.Now()})
	}
	if v := o.verify(3); v.Counts["unknown"] != 1 || len(v.Counts) != 1 || !strings.Contains(v.Text, "; 1 records without an id were not compared") {
		t.Errorf("with a tombstone and a record of somebody else: %+v", v)
	}
	r.stop()
}

// TestVerifyCleanedAfterQuarantine: an event came late, from quarantine, and cleanup has deleted its row. Its record counts in the ledger.
func TestVerifyCleanedAfterQuarantine(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1, Config: map[string]string{"max.message.bytes": "3000"}})
	o.createTopic("tick")
	r := o.start("--poll-interval", "1s")
	o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', size, 'Created', to_jsonb(repeat('x', size)), at, at from unnest(array[1, 5000]) size, (select now() - interval '48 hours' as at) t`)
	o.awaitQuarantined("refused", 1)
	alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "20000")
	o.retryAll()
	o.awaitDeletable(2)
	o.must("cleanup", "--retention-published", "24h", "--yes")
	if v := o.verify(0, "--from", "50h", "--to", "46h"); v.Deleted != 2 {
		t.Errorf("%+v", v)
	}
	r.stop()
}

// TestVerifyUnknownReplay: the database has lost what it knew of a replay, as by a restore. Its records look like forged ones
// then. The command that verify names lets them count, and the sentence says so.
func TestVerifyUnknownReplay(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 3, 1)
	o.awaitCount("order", 3)
	o.awaitConfirmed()
	o.must("replay", "--from", "1h")
	o.exec(`delete from walpost.replay`)
	o.verify(0) // the operator log still has it
	o.exec(`delete from walpost.operator_log`)
	v := o.verify(3)
	if v.Counts["unknown_replay"] != 3 || len(v.Counts) != 1 || v.Findings[0].Offset == nil || strings.Contains(v.Text, "come from replays") {
		t.Fatalf("%+v", v)
	}
	_, run, _ := strings.Cut(v.Findings[0].Mend, "--trust-replay ")
	if v := o.verify(0, "--trust-replay", run); !strings.Contains(v.Text, "because of --trust-replay: "+run) {
		t.Error(v.Text)
	}
	r.stop()
}

// TestVerifyIDsOfSeveralTables: events of different tables can have one id, and ids of other types. An operator has
// decided only on one of them, and the command that verify names publishes the others.
func TestVerifyIDsOfSeveralTables(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	tables := []string{"--table", "public.first", "--table", "public.second"}
	for _, name := range []string{"first", "second", "order"} {
		o.createTopic(name)
		if name != "order" {
			o.exec(`create table ` + name + ` (event_id bigint primary key, aggregate_type text, aggregate_id text, event_type text, payload jsonb, occurred_at timestamptz, created_at timestamptz not null default now())`)
		}
	}
	o.exec(`alter publication ` + o.slot + ` add table first, second`)
	r := o.start(tables...)
	o.insertMany("order", 1, 1, 1)
	r.awaitPublished(1)
	o.awaitConfirmed()
	r.stop()
	o.insertMany("order", 2, 1, 1)
	for _, name := range []string{"first", "second"} {
		o.exec(`insert into ` + name + ` values (5, '` + name + `', 'a', 'Created', '{}', now())`)
	}
	o.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time, resolved_by, resolved_because, resolved_at)
		values ($1, 'discarded', '0/0', 1, gen_random_uuid(), '', null, '5', 'public.first', $2, 0, false, '[]', now(), 'anna', 'test data', now())`, o.slot, o.topic("first"))
	o.must(append([]string{"slot", "advance", "--skip-undelivered", "--reason", "test"}, tables...)...)
	r = o.start(tables...)
	o.insertMany("order", 3, 1, 1)
	r.awaitPublished(1)
	o.awaitConfirmed()
	v := o.verify(3, tables...)
	if v.Counts["missing"] != 2 || !strings.Contains(v.Text, "1 were discarded by anna") {
		t.Errorf("%+v", v)
	}
	o.must(append(strings.Fields(v.Replay)[1:], tables...)...)
	o.verify(0, tables...)
	r.stop()
}
