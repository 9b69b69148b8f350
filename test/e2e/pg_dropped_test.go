package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestDroppedStagingTable: a publication of all tables, as Debezium makes it, brings rows of tables that do not
// exist any more when the relay reads them. They are no outbox, and nothing stops.
func TestDroppedStagingTable(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.statements(`drop publication PUB; create publication PUB for all tables`)
		r := o.publishTen()
		o.awaitClosed(o.usualDoubt()) // the gap of the recreated publication
		o.statements(`begin; create table stage as select 1 as n; drop table stage; commit`)
		o.insertMany("order", 11, 10, 3)
		r.awaitPublished(20)
		o.awaitConfirmed()
		r.stop()
		o.statements(`create table stage (id uuid, payload jsonb); insert into stage values (gen_random_uuid(), '{}'); drop table stage`)
		o.insertMany("order", 21, 10, 3)
		r = o.start()
		r.awaitPublished(10)
		o.awaitConfirmed()
		r.awaitReady()
		r.stop()
		checkNumbers(t, o.read("order"), 30)
	})
}

// TestDroppedUnknownPartition: where partitions are published under their own names, a table that is gone may have
// been one. The relay holds, and the way that it names leads on.
func TestDroppedUnknownPartition(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
	o.table = "public.out"
	o.exec(`create table out (id uuid default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload json) partition by hash (id)`)
	o.exec(`create table out_1 partition of out for values with (modulus 1, remainder 0)`)
	o.must("init")
	o.statements(`drop publication PUB; create publication PUB for all tables`)
	o.singleTopic("order")
	r := o.start()
	o.awaitConfirmed() // past the change
	r.stop()
	o.must("recover", "--give-up", "nothing was written")
	o.statements(`create table stage as select 1 as n; drop table stage`)
	o.debezium(o.db, "out", "a", 1)
	r = o.start()
	s := r.awaitReason("mapping")
	_, to, _ := strings.Cut(string(text(s.Hint)), "--to ")
	to, _, _ = strings.Cut(to, " ")
	r.stop()
	o.must("slot", "advance", "--to", to, "--leave-gap")
	r = o.start()
	o.wantRecords("order", "a 1")
	o.must("recover", "--give-up", "a staging table")
	r.awaitReady()
	r.stop()
}

// TestDroppedCopy: with a publication of all tables, an operator makes a copy of the outbox while no relay runs, and drops
// it again. Its rows are not published as new events. There is a gap, which an operator closes: it may have been an outbox.
func TestDroppedCopy(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.statements(`drop publication PUB; create publication PUB for all tables`)
		r := o.publishTen()
		o.awaitClosed(o.usualDoubt()) // the gap of the recreated publication
		r.stop()
		o.statements(`create table outbox_backup as select * from outbox_events; drop table outbox_backup`)
		o.insertMany("order", 11, 10, 3)
		r = o.start()
		r.awaitPublished(10)
		o.awaitConfirmed()
		if s := r.awaitReason("gap"); !strings.Contains(value(s.Hint), "if the dropped table was not an outbox (a backup table, for example), nothing is missing") {
			t.Errorf("hint %q", value(s.Hint))
		}
		o.must("recover", "--give-up", "it was a copy")
		r.awaitReady()
		r.stop()
		o.noneTwice("order", 20)
	})
}

// TestDrillInPublicationOfAllTables checks that a drill's rows are neither published nor reported as a gap.
func TestDrillInPublicationOfAllTables(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, 0)
	o.statements(`drop publication PUB; create publication PUB for all tables`)
	r := o.publishTen()
	o.awaitClosed(o.usualDoubt()) // the gap of the recreated publication
	o.exec(`create schema walpost_drill_0123456789ab`)
	o.exec(`create table walpost_drill_0123456789ab.outbox_events as table outbox_events`)
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(20)
	o.awaitConfirmed()
	r.stop()
	if query[bool](o, `select exists (select from walpost.gap where closed_at is null)`) {
		t.Error("the drill's table opened a gap")
	}
	o.noneTwice("order", 20)
}
