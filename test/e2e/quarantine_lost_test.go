package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestI9QuarantineLost: events that wait in quarantine cannot be deleted by mistake. When the whole
// schema was dropped, init says that events may be missing, and recover publishes them from the
// table while the relay goes on.
func TestI9QuarantineLost(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		r.awaitReady()
		// Until a new broker has a transaction coordinator, the relay uses another producer ID, and the backfill would repeat its records.
		r.awaitFence()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		o.awaitConfirmed()
		o.exec(`truncate walpost.quarantine`) // nothing is in it
		o.insertLarge("order", "a", 11, 3_000_000)
		o.awaitQuarantined("refused", 1)
		o.awaitConfirmed()
		for _, sql := range []string{`truncate walpost.quarantine`, `delete from walpost.quarantine`} {
			if _, err := o.db.Exec(t.Context(), sql); err == nil || !strings.Contains(err.Error(), "not published yet") {
				t.Errorf("%s: %v", sql, err)
			}
		}
		o.exec(`drop schema walpost cascade`)
		alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "20000000")
		r.await("no checkpoint", func(s admin.Status) bool { return s.Protection.Checkpoint != nil })
		if stdout, stderr, code := o.run("status"); code != 3 || !strings.Contains(stdout, "Missing events: unknown") || !strings.Contains(stdout, "walpost init") {
			t.Errorf("status: exit %d\n%s%s", code, stdout, stderr)
		}
		if _, stderr, code := o.run("init"); code != 0 || !strings.Contains(stderr, "may be missing in Kafka") {
			t.Errorf("init: exit %d\n%s", code, stderr)
		}
		r.await("the checkpoint again", func(s admin.Status) bool { return s.Protection.Checkpoint == nil })
		o.insertMany("order", 12, 5, 3)
		o.wantGap(r, "checkpoint_missing")
		// Nothing tells whether the table still has every row.
		if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "published 1 event") || !strings.Contains(stderr, "--give-up") {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		o.must("recover", "--give-up", "nobody deletes rows here")
		r.awaitReady()
		o.must("status")
		if ids := o.missing("order"); len(ids) > 0 {
			t.Errorf("%d events are missing", len(ids))
		}
		if n := len(o.read("order")); n != 16 {
			t.Errorf("%d records, want 16", n)
		}
		r.stop()
	})
}

// TestQuarantineHidden: events wait in quarantine when the relay gets another role, which may not
// read it. Later ones of their aggregates must not come before them.
func TestQuarantineHidden(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for name, tt := range map[string]struct{ sql, mended, says string }{
		"no rights": {``, `do $$ begin execute 'grant usage on schema walpost to ROLE'; execute 'grant select, insert, update, delete on all tables in schema walpost to ROLE';
			execute 'grant update on all sequences in schema walpost to ROLE'; end $$`, "grant usage on schema walpost"},
		"row security": {`do $$ declare t text; begin execute 'grant usage on schema walpost to ROLE'; execute 'grant select, insert, update, delete on all tables in schema walpost to ROLE';
			execute 'grant update on all sequences in schema walpost to ROLE';
			for t in select tablename from pg_tables where schemaname = 'walpost' loop execute format('alter table walpost.%I enable row level security', t); end loop; end $$`,
			`do $$ declare t text; begin for t in select tablename from pg_tables where schemaname = 'walpost' loop execute format('alter table walpost.%I disable row level security', t); end loop; end $$`,
			"disable row level security"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, 0)
			o.createTopic("order")
			r := o.start()
			o.insertLarge("order", "0", 1, 3_000_000)
			o.insertMany("order", 2, 5, 1)
			o.awaitQuarantined("behind", 5)
			o.awaitConfirmed()
			r.stop()
			role := o.slot + "_blind"
			o.exec(`create role ` + role + ` login replication`)
			t.Cleanup(func() { execAfter(t, o.dsn, `drop owned by `+role+`; drop role `+role) })
			o.exec(`grant select on ` + o.table + ` to ` + role)
			if tt.sql != "" {
				o.exec(strings.ReplaceAll(tt.sql, "ROLE", role))
			}
			r = o.asRole(role).start()
			o.insertMany("order", 7, 2, 1)
			s := r.await("the reason", func(s admin.Status) bool {
				return strings.Contains(value(s.Detail), "cannot read the quarantine, which may contain events")
			})
			if s.Ready || !strings.Contains(value(s.Hint), tt.says) {
				t.Errorf("ready %v, hint %q", s.Ready, value(s.Hint))
			}
			if n := len(o.read("order")); n != 0 {
				t.Errorf("%d events are published", n)
			}
			o.exec(strings.ReplaceAll(tt.mended, "ROLE", role))
			r.awaitReady()
			alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "20000000")
			o.retryAll()
			o.awaitCount("order", 8)
			r.stop()
			o.inOrder("order", 8)
		})
	}
}

// TestI10TablesDroppedWhileIdle: a relay that has nothing to write notices, too, that its tables are gone.
func TestI10TablesDroppedWhileIdle(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	r := o.start()
	r.awaitReady()
	o.exec(`drop table walpost.gap`) // no write of the checkpoint fails for that
	r.await("no checkpoint", func(s admin.Status) bool { return s.Protection.Checkpoint != nil })
	o.must("init")
	r.await("the checkpoint again", func(s admin.Status) bool { return s.Protection.Checkpoint == nil })
	r.stop()
}

// TestRecoverIntoQuarantine: the topic that is made anew refuses what the old one had. recover says where that is.
func TestRecoverIntoQuarantine(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	name := o.topic("doc")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1, Config: map[string]string{"max.message.bytes": "20000000"}})
	r := o.start()
	o.insertMany("doc", 1, 10, 3)
	o.insertLarge("doc", "a", 11, 2_000_000)
	r.awaitPublished(11)
	o.awaitConfirmed()
	r.stop()
	testkit.DeleteTopic(t, o.brokers, name)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
	testkit.Await(t, "the end of the old records", func() bool {
		have, err := topic.Count(t.Context(), o.brokers, name)
		return err == nil && have == 0
	})
	if _, stderr, code := o.run("recover"); code != 3 || !strings.Contains(stderr, "no relay has recorded") {
		t.Errorf("recover before the gap is noted: exit %d\n%s", code, stderr)
	}
	r = o.start()
	o.wantGap(r, "kafka_lost")
	out, stderr, code := o.run("recover", "--wait", "1m")
	if code != 3 || !strings.Contains(out, "the quarantine has 1 event") || strings.Contains(stderr, "waiting for a relay") {
		t.Errorf("recover: exit %d\n%s%s", code, out, stderr)
	}
	r.stop()
}
