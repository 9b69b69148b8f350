package recipes

import (
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// disableRelayCleanup restarts the relay without a retention, because a cleanup command fails beside the relay's own.
func disableRelayCleanup(s *shop) {
	s.t.Helper()
	s.stopRelay()
	s.startRelayWith(relayRole, "env -u WALPOST_RETENTION_PUBLISHED walpost run")
	s.awaitFlow()
}

// swapOutbox follows the steps for replacing the outbox, until the archive is unpublished.
func swapOutbox(s *shop, page manual.Section, swap string) {
	s.t.Helper()
	disableRelayCleanup(s)
	s.psql(ownerRole, manual.Fill(s.t, swap, "to relay;", "to walpost_relay;", "to shop;", "to shop_app;"))
	s.sh(relayRole, page.Inline("walpost drain"))
	s.psql(ownerRole, page.Block("drop table outbox_events_archive"))
	s.awaitFlow()
}

// wantSameProtections compares the new outbox with the archive.
func wantSameProtections(s *shop) {
	s.t.Helper()
	const protectionsSQL = `
		select array(
		  select concat(tgname, ' ', tgenabled) from pg_trigger where tgrelid = $1::text::regclass
		  union select pg_get_constraintdef(oid) from pg_constraint where conrelid = $1::regclass and contype = 'c'
		  union select concat(attname, attacl) from pg_attribute where attrelid = $1::regclass and attnum > 0
		  union select unnest(relacl)::text from pg_class where oid = $1::regclass
		  union select 'time index' from pg_indexes where tablename = $1 and indexdef like '%(created_at)'
		  order by 1)`
	got := query[[]string](s, ownerRole, protectionsSQL, "outbox_events")
	want := query[[]string](s, ownerRole, protectionsSQL, "outbox_events_archive")
	if !slices.Equal(got, want) {
		s.t.Errorf("the new table has\n%q, want\n%q", got, want)
	}
	if !query[bool](s, ownerRole, `select min(seq) > (select max(seq) from outbox_events_archive) from outbox_events`) {
		s.t.Error("seq has restarted")
	}
	s.wantRefused(missingEvent, writerRole, `update orders set total = 0 where id = '1'`)
	s.sh(relayRole, "walpost check; walpost verify")
}

// dropArchive takes the last step of a swap, and checks that the swap has caused no gap.
func dropArchive(s *shop, page manual.Section) {
	s.t.Helper()
	s.psql(ownerRole, page.Inline("drop table"))
	expired := s.writeExpired("order", "old")
	awaitCleanup(s, relayRole, "walpost cleanup", expired)
	s.finish(outcome{})
	if gaps := query[int](s, relayRole, `select count(*) from walpost.gap`); gaps > 0 {
		s.t.Errorf("%d gaps were recorded", gaps)
	}
}

// awaitCleanup runs a cleanup until it has deleted an event's row, which the checkpoint must first have passed.
func awaitCleanup(s *shop, as role, command, event string) {
	s.t.Helper()
	testkit.AwaitWithin(s.t, patience, "the deletion of an expired row", func() bool {
		s.awaitFlow()
		s.sh(as, command)
		return !s.hasRow(event)
	})
}

func TestSwapForPlainTable(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "retention.md", "Another table in its place")
	betweenComments := regexp.MustCompile(`(?s)-- Create.*\n--`)
	swap := betweenComments.ReplaceAllString(page.Block("begin;"), page.Inline("create table")+"\n--")
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			s := newShop(t, options{initFlags: "--checks trigger", postgres: pgserver.Options{Major: major}})
			s.psql(ownerRole, `
			begin;
			alter table outbox_events add n serial;
			grant usage on outbox_events_n_seq to shop_app;
			grant select on outbox_events_n_seq to walpost_relay;
			commit`)
			swapOutbox(s, page, swap)
			s.psql(ownerRole, manual.Fill(t, page.Inline("owned by"), "SEQUENCE", "outbox_events_n_seq", "COLUMN", "n"))
			wantSameProtections(s)
			s.wantRefused(pgerrcode.UniqueViolation, ownerRole, `
			insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
			select gen_random_uuid(), aggregate_type, aggregate_id, aggregate_version, event_type, payload, now() from outbox_events`)
			dropArchive(s, page)
		})
	}
}

func TestSwapForPartitionedTable(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "retention.md", "Another table in its place")
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			s := newShop(t, options{postgres: pgserver.Options{Major: major}})
			swapOutbox(s, page, page.Block("begin;"))
			s.sh(ownerRole, page.Block("--retention-partitions-ahead"))
			s.psql(ownerRole, `
			insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
			values (gen_random_uuid(), 'order', 'future', 'Noted', '{}', now(), now() + interval '2 months')`)
			wantSameProtections(s)
			dropArchive(s, page)
		})
	}
}

// TestCleanupFromCron also places a legal hold, and deletes a topic on purpose.
func TestCleanupFromCron(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{env: map[string]string{"WALPOST_RETENTION_PUBLISHED": ""}})
	s.wantRefused(insufficientPrivilege, relayRole, `delete from outbox_events`)
	cleanup := manual.Read(t, "retention.md", "Retention").Inline("--retention-published")
	s.sh(ownerRole, manual.Read(t, "retention.md", "Legal holds").Block("hold add"))
	held := s.writeExpired("order", "4711")
	awaitCleanup(s, ownerRole, cleanup, s.writeExpired("order", "4712"))

	carts := s.prefix + "cart"
	testkit.CreateTopic(t, s.kafka.Addr(), carts, 1)
	cart := s.writeExpired("cart", "1")
	s.sh(relayRole, "walpost drain")
	testkit.DeleteTopic(t, s.kafka.Addr(), carts)
	s.awaitReport(func(exit int, _ []string) bool { return exit == 3 })
	s.shExit(3, ownerRole, cleanup)
	if !s.hasRow(cart) {
		t.Error("the only copy of an event was deleted")
	}
	forget := manual.Read(t, "retention.md", "If a topic is deleted").Inline("--forget-topic")
	s.sh(relayRole, manual.Fill(t, forget, "TOPIC", carts))
	s.awaitStatus(0)
	awaitCleanup(s, ownerRole, cleanup, cart)
	if !s.hasRow(held) {
		t.Error("the row under a legal hold was deleted")
	}
	s.finish(outcome{})
}

func TestHoldForTenant(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	disableRelayCleanup(s)
	page := manual.Read(t, "retention.md", "Legal holds")
	s.sh(ownerRole, manual.Fill(t, page.Block("hold add"), "--aggregate order/4711", page.Inline("--tenant")+" held"))
	writeFor := func(tenant string) string {
		s.psql(ownerRole, `alter table outbox_events alter tenant_id set default '`+tenant+`'`)
		return s.writeExpired("order", tenant)
	}
	held := writeFor("held")
	awaitCleanup(s, relayRole, "walpost cleanup", writeFor("other"))
	if !s.hasRow(held) {
		t.Error("the held tenant's row was deleted")
	}
	s.finish(outcome{})
}

func TestRetentionCondition(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	disableRelayCleanup(s)
	s.psql(ownerRole, `alter table outbox_events add publication_date timestamptz, add completion_date timestamptz`)
	s.writeFile("walpost.yaml", manual.Read(t, "retention.md", "If another tool uses the table").Block("condition:"))
	const insertSQL = `
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, publication_date, completion_date)
		values (gen_random_uuid(), 'order', 'old', 'Noted', '{}', now(), now() - interval '5 days', $1)
		returning event_id::text`
	unfinished := query[string](s, ownerRole, insertSQL, nil)
	finished := query[string](s, ownerRole, insertSQL, time.Now())
	awaitCleanup(s, relayRole, "walpost cleanup", finished)
	if !s.hasRow(unfinished) {
		t.Error("the unfinished row was deleted")
	}
	s.finish(outcome{})
}
