package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTenSituations: the first line of status and of the page names the cause, and agrees with /readyz.
func TestTenSituations(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	kafka := privateKafka(t, kafkaserver.Options{SASL: true})
	at := func(t *testing.T, dsn string) *outbox { return newOutboxAt(t, dsn, kafka.Addr()) }
	shared := func(t *testing.T) *outbox { return at(t, testkit.Postgres(t, kafkaMajor).NewDB(t)) }
	withStandby := func(o *outbox, flags ...string) (active, standby *relay) {
		active = o.publishTen(flags...)
		standby = o.start(flags...)
		standby.awaitReason("waiting_for_slot")
		return active, standby
	}
	situations := map[string]func(*testing.T){
		"idle": func(t *testing.T) {
			o := shared(t)
			r := o.start()
			o.shows(r, situation{diagnose.OK, "Publishing: idle", health.Code{}})
			inBrowser(t, r, "healthy", "idle, no events")
			refreshesInBrowser(t, r)
			r.stop()
			o.awaitSlotFree()
			if stdout, _, _ := o.run("status"); !regexp.MustCompile(`^Not publishing since .*: no relay is running\n`).MatchString(stdout) {
				t.Errorf("without a relay:\n%s", stdout)
			}
		},
		"standby relay": func(t *testing.T) {
			o := shared(t)
			_, standby := withStandby(o)
			o.shows(standby, situation{diagnose.OK, "this instance is a standby", health.SlotInUse})
			inBrowser(t, standby, "standby", "(this one)")
		},
		"wrong password": func(t *testing.T) {
			o, file := shared(t), filepath.Join(t.TempDir(), "password")
			must.OK(t, os.WriteFile(file, []byte("not-the-secret"), 0o600))
			login := []string{"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", file}
			o = o.viaBrokers(kafka.SASLAddr()[0])
			r := o.start(login...)
			o.shows(r, situation{health.KafkaRefuses, "password", health.KafkaRefuses}, login...)
			if log := r.logText(); strings.Count(log, "user name or password") != 1 {
				t.Errorf("the log must name the cause once:\n%s", log)
			}
		},
		"slot lost": func(t *testing.T) {
			server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "1MB"}})
			o := at(t, server.DSN("postgres"))
			o.publishTen().stop()
			o.insertMany("order", 11, 10, 3)
			testkit.Await(t, "a lost slot", func() bool {
				o.exec(`select pg_logical_emit_message(false, 'filler', 'x'), pg_switch_wal()`)
				o.exec(`checkpoint`)
				return query[string](o, `select wal_status from pg_replication_slots`) == "lost"
			})
			r := o.start("--stay-alive")
			r.awaitSaid("waiting for an operator")
			said := o.shows(r, situation{health.SlotLost, "slot is lost", health.SlotLost})
			if !regexp.MustCompile(`Missing events: gap \d+: up to \d+ events written from \S+ to `).MatchString(said) || strings.Count(said, "is lost, because") != 1 {
				t.Error("status must give the gap's count and times, and its cause once")
			}
			if code, _ := r.code("/livez"); code != 200 || r.metric(`walpost_ready{slot="`+o.slot+`"}`) != 0 {
				t.Errorf("/livez answers %d, or the metrics say ready", code)
			}
			inBrowser(t, r, "gap", "events written from")
			o.exec(`alter system reset max_slot_wal_keep_size`)
			o.exec(`select pg_reload_conf()`)
			o.must("recover")
			r.awaitReady()
			o.noRepeats("order", 20)
			r.stop()
		},
		"publication dropped": func(t *testing.T) {
			o := shared(t)
			r := o.publishTen()
			o.exec(`drop publication ` + o.slot)
			o.shows(r, situation{health.Publication, "publication is missing", health.Publication})
		},
		"topic missing": func(t *testing.T) {
			o := shared(t)
			active, standby := withStandby(o, "--quarantine-topic-missing-after", "1h")
			o.insertMany("invoice", 1, 1, 1)
			words := "topic " + o.topic("invoice") + " is missing"
			o.shows(active, situation{health.TopicMissing, words, health.TopicMissing})
			o.shows(standby, situation{health.TopicMissing, words, health.SlotInUse})
			o.createTopic("invoice")
			o.shows(standby, situation{diagnose.OK, "Publishing", health.SlotInUse})
		},
		"oversized event": func(t *testing.T) {
			o := shared(t)
			r := o.publishTen()
			o.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
				select gen_random_uuid(), 'order', 'large', 'Created', jsonb_build_object('private', string_agg(md5(n::text), '')), now() from generate_series(1, 100000) n`)
			o.shows(r, situation{health.Quarantined, "too large for topic " + o.topic("order"), health.Code{}})
			if _, page, _ := r.get("/"); strings.Contains(string(page), "private") {
				t.Error("the page shows a payload")
			}
			o.must("maintenance", "start", "--reason", "<b>limits</b>")
			inBrowser(t, r, "quarantine", "&lt;b&gt;limits")
		},
		"WAL near its limit": func(t *testing.T) {
			server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "96MB"}})
			o := at(t, server.DSN("postgres"))
			r := o.publishTen()
			testkit.ExecOn(t, testkit.Connect(t, o.dsn), `begin; create table pinned ()`)
			for query[bool](o, `select safe_wal_size > 20 * 1024 * 1024 from pg_replication_slots`) {
				o.exec(`select pg_logical_emit_message(false, 'filler', 'x'), pg_switch_wal()`)
			}
			o.shows(r, situation{health.WALNearLimit, "WAL is near its limit", health.Code{}})
		},
		"clone": func(t *testing.T) {
			server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
			o := at(t, server.DSN("postgres"))
			o.publishTen()
			clone := o.copied(server)
			if stdout, _, _ := clone.run("status"); !regexp.MustCompile(`^.*is a clone`).MatchString(stdout) {
				t.Errorf("before a relay has run on the clone:\n%s", stdout)
			}
			r := clone.start("--stay-alive")
			r.awaitSaid("waiting for an operator")
			clone.shows(r, situation{health.Clone, "is a clone", health.Clone})
			clone.must("init", "--copy")
			r.awaitReady()
		},
	}
	t.Run("with Kafka", func(t *testing.T) {
		for name, stage := range situations {
			t.Run(name, func(t *testing.T) { t.Parallel(); stage(t) })
		}
	})
	t.Run("broker down", func(t *testing.T) {
		o := shared(t)
		active, standby := withStandby(o)
		must.OK(t, kafka.Kill9(t.Context(), 0))
		o.insertMany("order", 11, 10, 3)
		o.shows(standby, situation{health.KafkaUnreachable, "Not publishing", health.SlotInUse})
		o.shows(active, situation{health.KafkaUnreachable, "Kafka is unreachable", health.KafkaUnreachable})
		inBrowser(t, active, "kafka-down", "Not publishing since")
		var out testkit.Output
		watch := o.startArgs(&out, append([]string{"status", "--watch"}, o.flags()...)...)
		testkit.Await(t, "two rounds of --watch", func() bool { return strings.Count(out.String(), "Not publishing") >= 2 })
		watch.stop()
	})
}
