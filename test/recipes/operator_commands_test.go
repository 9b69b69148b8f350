package recipes

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestSkipUnpublishedEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "Drain and drop")
	s := newShop(t, options{})
	s.stopWithBacklog()
	s.app.stop()
	s.sh(relayRole, page.Inline("walpost drain"))
	s.app.forget(s.app.write("skipped", `{}`))
	advance := page.Inline("walpost slot advance")
	s.shExit(4, relayRole, advance)
	s.sh(relayRole, advance+" "+page.Inline("--skip-undelivered"))
	s.app.start()
	s.startRelay()

	s.psql(adminRole, `select pg_create_logical_replication_slot('other', 'pgoutput')`)
	s.psql(relayRole, manual.Fill(t, page.Inline("pg_drop_replication_slot"), "NAME", "other"))
	s.finish(outcome{})
	if query[bool](s, consumerRole, `select exists (select from effects where order_id = 'skipped')`) {
		t.Error("the skipped event was published")
	}
}

func TestReplayAndVerify(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	event := s.app.write("4711", `{}`)
	testkit.Await(t, "the checkpoint to pass the event", func() bool {
		return s.try(relayRole, "walpost replay --plan --event "+event).Code == 0
	})
	end := time.Now().Add(time.Second).UTC().Format(time.RFC3339)
	replay := manual.Read(t, "operator-commands.md", "Replay").Block("walpost replay")
	s.sh(relayRole, manual.Fill(t, replay, "2026-12-02T15:00", end, "2026-12-02T14:00", "1h"))
	s.finish(outcome{repeats: true})
	if got := s.repeatedRecords(); !slices.Equal(got, []string{event}) {
		t.Errorf("the replay has sent %v, want %s", got, event)
	}
	verify := manual.Read(t, "operator-commands.md", "Verify").Line("verify consumer")
	s.sh(relayRole, manual.Fill(t, verify, "postgres://auditor@db/billing", shell.Quote(s.consumer.dsn)))
}

// skipTwoEvents makes the consumer's group pass over two events of order 4711. It leaves the consumer stopped.
func skipTwoEvents(s *shop) {
	s.t.Helper()
	s.app.stop()
	s.awaitEffects()
	s.consumer.stop()
	s.app.write("4711", `1`)
	s.app.write("4711", `2`)
	s.sh(relayRole, `walpost drain
		kafka-consumer-groups --bootstrap-server kafka:9092 --group billing --topic outbox.event.order --reset-offsets --to-latest --execute`)
	s.app.start()
}

func TestResetOffsetsToTime(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	began := time.Now().UTC().Format("2006-01-02T15:04:05.000")
	s := newShop(t, options{unversioned: true})
	skipTwoEvents(s)
	reset := manual.Read(t, "operator-commands.md", "Events whose rows are deleted").Step(2).ResetCommand()
	s.sh(adminRole, manual.Fill(t, reset, "2026-12-22T00:00:00.000", began))
	s.consumer.start()
	s.finish(outcome{})
}

func TestCopyRowsFromBackup(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, polling := range map[string]bool{"slot": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, options{polling: polling})
			skipTwoEvents(s)
			s.consumer.start()
			s.env["BACKUP_DSN"] = s.server.DSN("postgres")
			s.sh(ownerRole, `pg_dump "$WALPOST_DSN" | psql -q "$BACKUP_DSN" > /dev/null`)
			s.psql(ownerRole, `delete from outbox_events where aggregate_id = '4711'`)
			s.sh(ownerRole, manual.Read(t, "operator-commands.md", "Events whose rows are deleted").Block("BACKUP_DSN"))
			s.finish(outcome{repeats: true})
		})
	}
}

func TestGuardReleasesWAL(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "operator-commands.md", "Retained WAL")
	s := newShop(t, options{env: map[string]string{"WALPOST_GUARD_WAL_BUDGET": "64MiB"}})
	s.stopWithBacklog()
	s.psql(adminRole, strings.Repeat(`select pg_logical_emit_message(true, 'filler', ''), pg_switch_wal();`, 6)+`checkpoint`)
	s.shExit(3, relayRole, page.Inline("guard --once"))
	s.env["WALPOST_GUARD_ON_CRITICAL"] = "release"
	released := s.try(relayRole, page.Inline("guard --once")) // exits with 3 if the server has yet to free the WAL
	if !query[bool](s, relayRole, `select exists (select from walpost.gap where reason = 'released')`) {
		t.Fatalf("the guard has recorded no gap: %+v", released)
	}
	s.startRelay()
	s.finish(outcome{})
	s.wantTopicInOrder()
}

func TestDrillBesideRelay(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.psql(ownerRole, `grant create on database shop to walpost_relay`)
	s.sh(relayRole, manual.Read(t, "operator-commands.md", "Drills").Inline("drill run"))
	s.finish(outcome{})
}
