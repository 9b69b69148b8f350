package recipes

import (
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const ownRelayPage = "from-your-own-relay.md"

// TestOwnRelayThereBackAndThereAgain switches each kind of relay while the application writes.
func TestOwnRelayThereBackAndThereAgain(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for _, kind := range []relayKind{markingRelay, deletingRelay, statusRelay} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			s, old := newShopWithOldRelay(t, kind)
			rows := manual.Read(t, ownRelayPage, "Waiting rows")
			condition := rows.Row(kind.name).Inline("")
			config := s.compareWithOldRelay() + manual.Fill(t, rows.Block("snapshot_condition"), "published_at is null", condition)
			if kind == statusRelay { // its table has no sequence
				config += "  " + rows.Inline("snapshot_order") + "\n"
			}
			s.writeFile("walpost.yaml", config)

			s.switchFrom(old)
			s.wantEventsInOrder(nil)
			mayRepeat := s.goBackTo(old, condition)
			s.wantEventsInOrder(mayRepeat)
			s.switchFrom(old)
			s.wantEventsInOrder(mayRepeat)
			s.awaitStatus(0)
			if kind == statusRelay {
				s.wantRetentionToKeepFailedRow(config)
			}
		})
	}
}

func TestOwnRelayKeepingTheMarks(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, ownRelayPage, "Keeping the marks")
	s, old := newShopWithOldRelay(t, markingRelay)
	s.compareWithOldRelay()
	s.psql(adminRole, `alter role walpost_relay noreplication; alter role shop_owner noreplication`)
	switchOver := func() {
		old.stopWithRowInBackOff()
		s.psql(ownerRole, page.Step(2).Inline("update"))
		s.sh(ownerRole, page.Step(3).Inline("walpost init"))
		s.startRelayWith(relayRole, page.Step(4).Inline("walpost run"))
		s.awaitReady()
		s.wantEventsInOrder(nil)
	}

	switchOver()
	s.stopRelay()
	old.start()
	s.sh(relayRole, page.Inline("walpost quarantine list"))
	s.psql(ownerRole, page.Inline("drop publication"))
	s.psql(ownerRole, page.Inline("drop schema"))
	s.wantEventsInOrder(nil)
	switchOver()
	s.app.stop()
	s.awaitTrue(ownerRole, `select bool_and(published_at is not null) from outbox_events`)
}

// TestOwnRelayHistoryIsLeftOutOfVerify runs the command that verify offers after a switch without a snapshot.
func TestOwnRelayHistoryIsLeftOutOfVerify(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s, old := newShopWithOldRelay(t, markingRelay)
	s.writeFile("walpost.yaml", manual.Read(t, ownRelayPage, "Compare").Block("message-id"))
	s.wantEventsInOrder(nil)
	s.app.stop()
	old.stop()
	s.sh(ownerRole, "walpost init --grant-relay walpost_relay")
	event := s.app.write("1", `{}`)
	s.startRelayWith(relayRole, "walpost run --snapshot none")
	s.awaitRecordOf(s.topic, event)

	printed := s.shExit(3, relayRole, "walpost verify --settle 0s").Stdout
	offer := regexp.MustCompile(`(?m)^Next: .*(walpost verify .*)\n.*\nwalpost replay `).FindStringSubmatch(printed)
	if offer == nil {
		t.Fatalf("verify does not offer itself before the replay:\n%s", printed)
	}
	var report struct{ Events int }
	must.OK(t, json.Unmarshal([]byte(s.sh(relayRole, offer[1]+" -o json")), &report))
	if report.Events != 1 {
		t.Errorf("the offered command has checked %d events, want the one since init", report.Events)
	}
}

// compareWithOldRelay follows the section "Compare", and returns the configuration that passes.
func (s *shop) compareWithOldRelay() string {
	s.t.Helper()
	page := manual.Read(s.t, ownRelayPage, "Compare")
	compare := page.Line("walpost compare") + " --events 16"
	if !strings.Contains(s.shExit(2, ownerRole, compare).Stderr, "create publication") {
		s.t.Error("without a publication, the comparison does not print its statement")
	}
	s.psql(ownerRole, page.Step(2).Block("create publication"))
	if !strings.Contains(s.shExit(3, ownerRole, compare).Stdout, "message-id") {
		s.t.Error("the comparison does not name the old relay's id header")
	}
	config := page.Block("message-id")
	s.writeFile("walpost.yaml", config)
	s.sh(ownerRole, compare)
	s.awaitTrue(ownerRole, `select not exists (select from pg_replication_slots)`)
	return config
}

// commitWhenAwaitedSQL keeps a transaction open until the page's statement or init waits for it.
const commitWhenAwaitedSQL = `
do $$ begin
  while not exists (select from pg_stat_activity where usename = 'shop_owner' and wait_event in ('PgSleep', 'transactionid')) loop
    perform pg_sleep(0.1), pg_stat_clear_snapshot();
  end loop;
end $$;
commit`

// switchFrom follows the section "Switching over", while another database has a long write transaction.
func (s *shop) switchFrom(old *oldRelay) {
	s.t.Helper()
	page := manual.Read(s.t, ownRelayPage, "Switching over")
	other := testkit.Connect(s.t, s.server.DSN("postgres"))
	testkit.ExecOn(s.t, other, `begin; select pg_current_xact_id()`)
	committed := other.PgConn().Exec(s.t.Context(), commitWhenAwaitedSQL)
	s.app.awaitWrites()
	old.stopWithRowInBackOff()
	s.psql(ownerRole, page.Step(4).Block("do $$"))
	s.sh(ownerRole, page.Step(5).Inline("walpost init"))
	must.OK(s.t, committed.Close())
	s.app.awaitWrites()
	s.sh(relayRole, page.Step(6).Inline("walpost check"))
	s.startRelayWith(relayRole, page.Step(6).Inline("walpost run"))
	s.awaitReady()
}

// goBackTo follows the section "Going back", and returns the events that the page allows to repeat.
func (s *shop) goBackTo(old *oldRelay, condition string) []string {
	s.t.Helper()
	page := manual.Read(s.t, ownRelayPage, "Going back")
	before := len(s.app.events())
	s.psql(ownerRole, manual.Fill(s.t, page.Step(1).Block("create table"), "CONDITION", condition))
	s.sh(relayRole, page.Step(2).Inline("walpost drain"))
	s.sh(relayRole, page.Step(2).Inline("walpost status"))
	s.stopRelay()
	s.app.awaitWrites()
	mayRepeat := s.app.events()[before:]
	s.psql(ownerRole, page.Step(4).Line(old.settle))
	old.start()
	s.sh(relayRole, page.Step(6).Inline("walpost slot drop"))
	s.psql(ownerRole, page.Step(7).Block("drop schema"))
	return mayRepeat
}

// wantRetentionToKeepFailedRow follows the section "Afterwards", with two expired rows that walpost has published in each switch.
func (s *shop) wantRetentionToKeepFailedRow(config string) {
	s.t.Helper()
	page := manual.Read(s.t, ownRelayPage, "Afterwards")
	s.psql(ownerRole, `update outbox_events set created_at = created_at - interval '7 days' where aggregate_id = 'retried'`)
	s.writeFile("walpost.yaml", config+page.Block("retention:"))
	s.sh(ownerRole, page.Inline("walpost init"))
	s.restartRelayWith("WALPOST_RETENTION_INTERVAL", "1s")
	s.awaitTrue(ownerRole, `select array(select aggregate_id from outbox_events where created_at < now() - interval '72 hours') = '{given up}'`)
	failed := query[string](s, ownerRole, `select event_id::text from outbox_events where status = 'FAILED'`)
	s.sh(relayRole, manual.Fill(s.t, page.Inline("walpost replay"), "ID", failed))
	s.awaitRecordOf(s.topic, failed)
}

// wantEventsInOrder waits for new writes, and checks the topic while the writers pause. It must have exactly the committed
// events, each once, or twice if it is in mayRepeat. A key's events must first arrive in order, and end on the newest.
func (s *shop) wantEventsInOrder(mayRepeat []string) {
	t := s.t
	t.Helper()
	s.app.awaitWrites()
	s.app.stop()
	defer s.app.start()
	must.OK(t, errors.Join(s.app.errors()...))
	events := s.app.events()
	var records []topic.Record
	testkit.Await(t, "a record of each event", func() bool {
		records = testkit.ReadAll(t, s.kafka.Addr(), s.topic)
		return !slices.ContainsFunc(events, func(id string) bool {
			return !slices.ContainsFunc(records, func(r topic.Record) bool { return messageID(r) == id })
		})
	})
	copies, newest, last, partitions := map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
	for _, record := range records {
		id, key := messageID(record), string(record.Key)
		var payload struct{ Version int }
		must.OK(t, json.Unmarshal(record.Value, &payload))
		copies[id]++
		switch {
		case !slices.Contains(events, id):
			t.Errorf("order %q: the event %q was not to be published", key, id)
		case copies[id] > 2, copies[id] == 2 && !slices.Contains(mayRepeat, id):
			t.Errorf("order %q: version %d is repeated", key, payload.Version)
		case copies[id] == 1 && payload.Version != newest[key]+1:
			t.Errorf("order %q: version %d follows %d", key, payload.Version, newest[key])
		case newest[key] > 0 && record.Partition != partitions[key]:
			t.Errorf("order %q has changed its partition", key)
		}
		newest[key] = max(newest[key], payload.Version)
		last[key] = payload.Version
		partitions[key] = record.Partition
	}
	if !maps.Equal(last, newest) {
		t.Errorf("the keys end on the versions %v, want %v", last, newest)
	}
	t.Logf("%d records of %d events", len(records), len(events))
}

func messageID(record topic.Record) string {
	id, _ := record.Header("message-id")
	return string(id)
}
