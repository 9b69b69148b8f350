package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestFindingsBesideStandby: a standby shows both hosts, and the active relay's finding while it lasts.
func TestFindingsBesideStandby(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o := outboxOf(t, source)
			o.createTopic("order")
			active := o.start()
			o.insertMany("order", 1, 1, 1)
			active.awaitPublished(1)
			standby := o.start()
			standby.await("the standby", func(s admin.Status) bool { return s.StandbyReady })
			o.shows(standby, situation{diagnose.OK, "Publishing", health.SlotInUse})
			if query[bool](o, "select exists (select"+sessionsSQL+" and application_name like 'walpost-stalled/%')") {
				t.Error("a healthy relay has a session for announcements")
			}
			var report struct{ Instances []diagnose.Replica }
			stdout, _, _ := o.run("status", "-o", "json")
			must.OK(t, json.Unmarshal([]byte(stdout), &report))
			if all := report.Instances; len(all) != 2 || all[0].Host == "" || all[1].Host != all[0].Host {
				t.Errorf("instances: %+v", all)
			}

			o.exec("alter table outbox_events rename traceparent to trace_parent")
			o.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
				values (gen_random_uuid(), 'order', '1', 'Created', '{}', now())`)
			o.shows(standby, situation{health.HeadersAbsent, "Publishing", health.SlotInUse})
			o.exec("alter table outbox_events rename trace_parent to traceparent")
			o.insertMany("order", 2, 1, 1)
			o.shows(standby, situation{diagnose.OK, "Publishing", health.SlotInUse})
		})
	}
}

// TestStandbyWithWrongKafkaPassword: the fault is a ticket that both relays show, and the probe names it.
func TestStandbyWithWrongKafkaPassword(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	kafka := privateKafka(t, kafkaserver.Options{SASL: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), kafka.Addr())
	active := o.publishTen()
	file := filepath.Join(t.TempDir(), "password")
	must.OK(t, os.WriteFile(file, []byte("not-the-secret"), 0o600))
	login := []string{"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", file}
	viaLogin := o.viaBrokers(kafka.SASLAddr()[0])
	standby := viaLogin.start(login...)
	standby.await("only a ticket", func(s admin.Status) bool {
		return len(s.Findings) == 1 && s.Findings[0].Code == health.StandbyRelay && s.Findings[0].Alert == health.Ticket
	})
	viaLogin.shows(standby, situation{health.StandbyRelay, "Publishing, but", health.SlotInUse}, login...)
	o.shows(active, situation{health.StandbyRelay, "Publishing, but", health.Code{}})
	if _, stderr, exit := o.runPlain("probe", "--standby-ok", "--admin-listen", standby.Admin()); exit != 1 || !strings.Contains(stderr, health.KafkaRefuses.String()) {
		t.Errorf("probe exits with %d: %s", exit, stderr)
	}
	must.OK(t, os.WriteFile(file, []byte(kafkaserver.Password), 0o600))
	o.shows(active, situation{diagnose.OK, "Publishing", health.Code{}})
}

// freezeAndHandOver freezes the holder of the slot, and returns when the standby streams. Ending the walsender saves the
// wait for wal_sender_timeout; the holder's other sessions stay, with their locks.
func (o *outbox) freezeAndHandOver(holder, standby *relay) {
	o.t.Helper()
	o.awaitWaiting(standby)
	testkit.Await(o.t, "a checkpoint at rest", func() bool { // a woken relay whose save is refused exits instead of waiting
		return query[bool](o, `select saved_at < now() - interval '3 seconds' from walpost.checkpoint where slot = $1`, o.slot)
	})
	holder.signal(syscall.SIGSTOP)
	o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
	standby.awaitReady()
}

// TestI9SlotAdvancedAfterAYield checks that a relay which has lost the slot to another still detects an operator's move.
func TestI9SlotAdvancedAfterAYield(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	first := o.publishTen()
	second := o.start()
	o.freezeAndHandOver(first, second)
	first.signal(syscall.SIGCONT)
	o.awaitWaiting(first)

	first.signal(syscall.SIGSTOP)
	second.kill()
	o.insertMany("order", 11, 5, 3)
	o.advance()
	first.signal(syscall.SIGCONT)
	o.wantGap(first, checkpoint.SlotMoved)
	o.recovers(first, 15)
}

// TestBackfillBesideAFrozenHolder checks that a frozen relay delays no backfill once it has lost the slot.
func TestBackfillBesideAFrozenHolder(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	first := o.publishTen()
	second := o.start("--poll-interval", "1s")
	o.freezeAndHandOver(first, second)
	o.statements(`begin; alter publication ` + o.slot + ` set (publish = 'update')`)
	o.insertMany("order", 11, 5, 3)
	o.statements(`alter publication ` + o.slot + ` set (publish = 'insert'); commit`)
	o.awaitCount("order", 15)
	o.heals(second, checkpoint.PublicationChanged)

	first.signal(syscall.SIGCONT)
	o.awaitWaiting(first)
	o.noRepeats("order", 15)
}
