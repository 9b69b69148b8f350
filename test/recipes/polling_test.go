package recipes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

const (
	pollingPage   = "polling.md"
	switchingPage = "reference/switching.md"
)

// TestSwitchingSources switches to polling and back, while the application writes.
func TestSwitchingSources(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, switchingPage, "Switching sources")
	s := newShop(t, options{})
	switchSource := func(from, to string, dropAs role) {
		s.sh(ownerRole, page.Inline("walpost init --source "+to))
		s.sh(relayRole, page.Inline("walpost drain --source "+from))
		s.stopRelay()
		s.startRelayWith(relayRole, page.Inline("walpost run --source "+to))
		s.awaitFlow()
		s.sh(dropAs, page.Inline("walpost slot drop --source "+from))
		s.env["WALPOST_SOURCE"] = to
		s.awaitStatus(0)
	}
	switchSource("slot", "poll", relayRole)
	s.psql(adminRole, `alter role shop_owner replication`)
	switchSource("poll", "slot", ownerRole)
	s.finish(outcome{})
}

// TestFillingAPollingGap recreates the topic while it has an order's first event, which the consumer has not read.
func TestFillingAPollingGap(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, fromBeginning := range map[string]bool{"FirstOne": true, "any first version": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page := manual.Read(t, pollingPage, "Filling a gap")
			s := newShop(t, options{polling: true})
			for order := range orderCount {
				s.app.write(fmt.Sprint(order+1), `{}`)
			}
			s.awaitEffects()
			s.consumer.stop()
			first := s.app.write("new", `{}`)
			s.awaitRecordOf(s.topic, first)
			s.stopRelay()
			testkit.DeleteTopic(t, s.kafka.Addr(), s.topic)
			testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
			s.startRelay()
			s.awaitFinding("gap")
			s.awaitRecordOf(s.topic, s.app.write("new", `{}`))

			replay := manual.Fill(t, page.Step(1).Inline("--in-topic"), "TOPIC", s.topic)
			if fromBeginning {
				replay = manual.Fill(t, page.Step(1).Inline("--from"), "TIME", "1h")
			} else {
				s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
			}
			s.sh(relayRole, replay)
			s.wantNothingMissing(page.Step(2).Inline("walpost verify"))
			s.sh(relayRole, page.Step(3).Inline("walpost"))
			s.consumer.start()
			if !fromBeginning {
				s.awaitDroppedAsStale(first)
			}
			s.finish(outcome{repeats: true})
		})
	}
}

// TestPollingAfterPgUpgrade runs the statements of the hint to which the page refers.
func TestPollingAfterPgUpgrade(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{polling: true, postgres: pgserver.Options{Major: 17}})
	s.drainAndStop(manual.Read(t, availabilityPage, "PostgreSQL upgrades").Step(1))
	s.runPgUpgrade(18)
	s.app.start()
	_, hint, _ := strings.Cut(s.shExit(4, relayRole, "walpost run").Stderr, "\nhint: ")
	statements := regexp.MustCompile(`update walpost\.[^;]*;`).FindAllString(hint, -1)
	if len(statements) != 2 {
		t.Fatalf("got the statements %q, want two", statements)
	}
	s.psql(ownerRole, strings.Join(statements, "\n"))
	s.startRelay()
	s.finish(outcome{})
}

// TestPollingAfterADump restores a dump that has unpublished events.
func TestPollingAfterADump(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, pollingPage, "Another database")
	s := newShop(t, options{polling: true})
	s.stopRelay()
	s.app.awaitWrites()
	s.app.stop()
	s.dumpToNewServer("")
	s.app.start()

	refusal := s.shExit(4, relayRole, "walpost run").Stderr
	_, hint, _ := strings.Cut(refusal, "committed since ")
	named, _, _ := strings.Cut(hint, ": ")
	since, err := time.Parse(time.RFC3339, named)
	must.OK(t, err)
	s.psql(ownerRole, page.Step(2).Block("drop column"))
	s.sh(ownerRole, page.Step(2).Inline("walpost init"))
	earlier := since.Add(-5 * time.Second).Format(time.RFC3339)
	s.psql(ownerRole, manual.Fill(t, page.Step(3).Block("alter table"), "2026-03-04 05:00Z", earlier))
	s.startRelayWith(relayRole, page.Step(4).Inline("walpost run"))
	s.awaitFlow()
	s.wantNothingMissing(page.Step(5).Inline("walpost verify"))
	s.sh(relayRole, page.Step(5).Inline("walpost recover"))
	s.finish(outcome{repeats: true})
}

// newMarkingShop returns a shop whose relay marks the rows of the application's own outbox.
func newMarkingShop(t *testing.T) *shop {
	t.Helper()
	page := manual.Read(t, pollingPage, "A table that may not be altered")
	s := newShopWithOwnOutbox(t, options{polling: true}, "")
	s.env["WALPOST_MARK_COLUMN"] = "published_at"
	s.psql(ownerRole, `alter table outbox_events add primary key (seq)`)
	s.psql(ownerRole, manual.Fill(t, page.Inline("create index"), "outbox (id)", "outbox_events (seq)"))
	s.sh(ownerRole, "walpost init --grant-relay walpost_relay")
	s.open()
	return s
}

func TestSwitchingToMarks(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, switchingPage, "From a slot to marks")
	s := newShopWithOwnOutbox(t, options{}, "")
	s.psql(ownerRole, `alter table outbox_events add primary key (seq); create index on outbox_events (seq) where published_at is null`)
	s.sh(ownerRole, "walpost init --grant-relay walpost_relay")
	s.open()
	earlier := s.app.write("1", `{}`)

	s.sh(ownerRole, page.Step(1).Inline("walpost"))
	s.psql(ownerRole, page.Step(2).Inline("update"))
	s.sh(relayRole, page.Step(3).Inline("walpost"))
	s.stopWithBacklog()
	s.startRelayWith(relayRole, "walpost run --source poll --mark-column published_at")
	s.sh(relayRole, page.Step(4).Inline("walpost"))

	s.env["WALPOST_SOURCE"] = "poll"
	s.env["WALPOST_MARK_COLUMN"] = "published_at"
	s.finish(outcome{repeats: true})
	if slices.Contains(s.repeatedRecords(), earlier) {
		t.Error("an event from before the switch is repeated")
	}
}

// TestMarksAfterADump also republishes the marked rows afterwards.
func TestMarksAfterADump(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, pollingPage, "Another database")
	s := newMarkingShop(t)
	s.stopRelay()
	s.app.awaitWrites()
	s.app.stop()
	s.dumpToNewServer("")
	s.app.start()
	s.shExit(4, relayRole, "walpost run")
	s.psql(ownerRole, page.Step(2).Line("delete from"))
	s.sh(ownerRole, page.Step(2).Inline("walpost init"))
	s.startRelay()
	s.awaitFlow()
	s.sh(relayRole, page.Step(5).Inline("walpost recover"))
	s.finish(outcome{})

	republish := manual.Read(t, pollingPage, "A table that may not be altered").Inline("update outbox")
	s.stopRelay()
	s.startRelay()
	s.awaitReady()
	s.psql(ownerRole, manual.Fill(t, republish, "outbox", "outbox_events", "TIME", "yesterday"))
	testkit.Await(t, "a second record of each event", func() bool { return len(s.repeatedRecords()) == len(s.app.events()) })
	s.app.start()
	s.finish(outcome{repeats: true})
}

// TestChangingShares changes the number of shares twice, and then switches to a slot.
func TestChangingShares(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, pollingPage, "Several workers")
	s := newMarkingShop(t)
	for _, shares := range []string{"2", "3"} {
		s.stopRelay()
		s.psql(ownerRole, page.Step(2).Inline("delete"))
		s.sh(ownerRole, manual.Fill(t, page.Step(3).Inline("walpost"), "N", shares))
		s.env["WALPOST_SHARES"] = shares
		s.startRelay()
		s.finish(outcome{})
		s.app.start()
	}

	page = manual.Read(t, switchingPage, "From marks to a slot")
	s.psql(adminRole, `alter role shop_owner replication; alter role walpost_relay replication`)
	for _, name := range []string{"WALPOST_SOURCE", "WALPOST_MARK_COLUMN", "WALPOST_SHARES"} {
		delete(s.env, name)
	}
	s.sh(ownerRole, page.Step(1).Inline("walpost"))
	s.awaitFlow()
	s.stopRelay()
	s.psql(ownerRole, page.Step(3).Inline("delete"))
	s.startRelayWith(relayRole, page.Step(4).Inline("walpost run"))
	s.finish(outcome{repeats: true})
}
