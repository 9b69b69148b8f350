package upgrade

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// beforeConversion is the last format that the conversion to version 5 replaces.
var beforeConversion = storedFormat{commit: "49fb9bb5"}

// quarantineOne stores a refused event of the aggregate "late" in tables of version 4, and writes a newer one.
const quarantineOne = `
insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, detail, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
values ('{source}', 'refused', '0/1', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', '', 'e', 'public.outbox_events', '{name}', -1, 'late', '98', false, '[]', now());
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'order', 'late', 'Changed', '99', now())`

// replaceSlot turns a restored site into one whose cursor has passed the events that Kafka has.
const replaceSlot = `
select pg_drop_replication_slot('{name}');
delete from walpost.checkpoint; delete from walpost.checkpoint_offset;
delete from outbox_events where seq > 20;
alter table outbox_events add tx xid8 not null default '3';
alter table outbox_events alter tx set default pg_current_xact_id();
create index on outbox_events (tx, seq);
create unique index on outbox_events (seq);
alter table walpost.poll_cursor owner to {name}_owner;
grant select, insert, update on walpost.poll_cursor to {name}_relay;
insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot, position)
select '{name}.poll', 'public.outbox_events', system_identifier, oid, pg_current_snapshot(), 100 from pg_control_system(), pg_database where datname = current_database()`

// TestRelaysAwaitMigration starts two relays on outdated tables, beside an older relay's session. They publish nothing
// until that session has ended and the tables are converted, and the quarantined event then keeps its place.
func TestRelaysAwaitMigration(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ polls, mayMigrate bool }{
		"slot, by init":            {},
		"slot, by themselves":      {mayMigrate: true},
		"polling, by init":         {polls: true},
		"polling, behind a pooler": {polls: true, mayMigrate: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, !c.mayMigrate)
			s.restore(beforeConversion)
			source, flags := s.name, []string(nil)
			if c.polls {
				source, flags = s.name+".poll", []string{"--source", "poll"}
				testkit.Exec(t, s.admin, checkpoint.CreateCursor)
				s.exec(replaceSlot)
				s.write(published+1, written)
			}
			if c.polls && c.mayMigrate {
				s.relay = testkit.PgBouncer(t, s.relay)
			}
			s.exec(strings.ReplaceAll(quarantineOne, "{source}", source))
			older := testkit.Connect(t, s.admin)
			testkit.ExecOn(t, older, "set application_name = 'walpost/"+source+"/0123456789ab'")

			relays := []*relaytest.Relay{s.start(today(t), flags...), s.start(today(t), flags...)}
			for _, r := range relays {
				s.wantWaiting(r, !c.polls)
			}
			s.wantAdviceToInit(3, "status", flags)
			s.wantAdviceToInit(2, "drain", flags)
			if got := len(s.inKafka()); got != published || !s.holds("count(*) = 1 from walpost.quarantine") {
				t.Fatalf("the relays have worked on outdated tables: Kafka has %d events, want %d", got, published)
			}

			testkit.ExecOn(t, older, "reset application_name")
			if !c.mayMigrate {
				s.must(today(t), s.owner, append([]string{"init"}, flags...)...)
			}
			for _, r := range relays {
				r.Await("the relay is active or a standby", func() bool {
					code, _, _ := r.Get(t.Context(), "/readyz?standby=ok")
					return code == http.StatusOK
				})
			}
			relays[0].Await("the backlog is published, and the newer event is blocked", func() bool {
				return s.hasOpenEntries(2) && topic.Has(t.Context(), s.brokers, s.name, written)
			})
			wantOnceInOrder(t, "Kafka", s.inKafka(), written)
			if !s.holds("count(*) = 0 from walpost.gap") {
				t.Error("the upgrade has opened a gap")
			}
		})
	}
}

// TestWaitingRelayGuardsTheWAL starts a relay on the oldest tables, first without a login.
func TestWaitingRelayGuardsTheWAL(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	s.restore(storedFormats[0])
	s.exec("alter role {name}_relay connection limit 0")
	r := s.start(today(t), "--guard-wal-budget", "100GiB", "--poll-interval", "1s")
	s.awaitReason(r, "too_many_connections")
	s.exec("alter role {name}_relay connection limit -1")
	s.wantWaiting(r, true)
	r.Await("the WAL guard has judged the slot", func() bool {
		status, err := r.Status(t.Context())
		return err == nil && status.WALGuard != nil && s.hasMetric(r, "walpost_wal_guard_stage{")
	})

	s.must(today(t), s.owner, "init")
	s.awaitHealthy(r)
	wantOnceInOrder(t, "Kafka", s.inKafka(), written)
}

// TestReleaseAwaitsMigration checks that the guard keeps WAL whose gap it cannot record, and names the remedy.
func TestReleaseAwaitsMigration(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	s.restore(beforeConversion)
	s.exec("select pg_logical_emit_message(true, 'filler', repeat('x', 3 << 20))")
	s.wantAdviceToInit(3, "guard", []string{"--once", "--guard-on-critical", "release", "--guard-wal-budget", "2MiB"})
	if !s.holds("confirmed_flush_lsn = lsn from pg_replication_slots join walpost.checkpoint on slot = slot_name") {
		t.Error("the slot was advanced")
	}
}

func (s *site) awaitReason(r *relaytest.Relay, reason string) {
	s.t.Helper()
	r.Await("the reason "+reason, func() bool {
		status, err := r.Status(s.t.Context())
		return err == nil && status.Reason != nil && *status.Reason == reason
	})
}

func (s *site) hasMetric(r *relaytest.Relay, prefix string) bool {
	_, body, _ := r.Get(s.t.Context(), "/metrics") // without an answer, there is no series
	return slices.ContainsFunc(strings.Split(string(body), "\n"), func(line string) bool { return strings.HasPrefix(line, prefix) })
}

// wantWaiting checks the probes, the metrics, the log and the sessions of a relay that waits for a migration.
func (s *site) wantWaiting(r *relaytest.Relay, hasSlot bool) {
	t := s.t
	t.Helper()
	s.awaitReason(r, "schema")
	r.Await("the finding pages, and the log names init", func() bool {
		return s.hasMetric(r, `walpost_finding{code="schema",severity="page"`) && strings.Contains(r.Log(), "walpost init")
	})
	if hasSlot {
		r.Await("the slot's metrics", func() bool { return s.hasMetric(r, "walpost_slot_retained_wal_bytes{") })
	}
	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable, "/readyz?standby=ok": http.StatusServiceUnavailable} {
		code, _, err := r.Get(t.Context(), path)
		must.OK(t, err)
		if code != want {
			t.Errorf("%s responds with %d, want %d", path, code, want)
		}
	}
	r.Await("no session has the name of a new relay", func() bool {
		return s.holds(`count(*) = 0 from pg_stat_activity
			where datname = current_database() and application_name ~ '^walpost/[^/]+/(?!0123456789ab)[0-9a-f]{12}'`)
	})
}

// wantAdviceToInit runs a command, which must exit with a code and name "walpost init".
func (s *site) wantAdviceToInit(code int, command string, flags []string) {
	s.t.Helper()
	got, _ := runner.Command(testkit.Context(s.t), today(s.t), s.env(s.relay), append([]string{command}, flags...)...) // the result has the exit code
	if got.Code != code || !strings.Contains(got.Stdout+got.Stderr, "walpost init") {
		s.t.Errorf("%s on outdated tables: %+v", command, got)
	}
}
