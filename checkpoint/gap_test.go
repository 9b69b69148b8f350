package checkpoint_test

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func gaps(t *testing.T, s *checkpoint.Store) []checkpoint.Gap {
	t.Helper()
	list, err := s.Gaps(t.Context())
	must.OK(t, err)
	return list
}

// TestGapsApart: where the events of one gap may not be wanted, the hint of each names that gap alone.
func TestGapsApart(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	for i, reason := range []string{checkpoint.SlotMoved, checkpoint.SlotMissing, checkpoint.KafkaLost} {
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: pglogrepl.LSN(i + 1), To: 0x100, Reason: reason}))
		for _, g := range gaps(t, s) {
			alone := strings.Contains(gaphint.Remedy(g).String(), fmt.Sprintf(`"walpost recover --gap %d"`, g.ID))
			if apart := reason == checkpoint.KafkaLost; g.Apart != apart || alone != apart {
				t.Errorf("with %s, the hint of gap %d: %s", reason, g.ID, gaphint.Remedy(g).String())
			}
		}
	}
}

// TestHintNamesTheGap: what an operator wants of one gap is not said of the others.
func TestHintNamesTheGap(t *testing.T) {
	t.Parallel()
	g := checkpoint.Gap{ID: 7, Backfill: checkpoint.Backfill{Outcome: checkpoint.NeedsFrom, Error: stored.FailureOf("", problem.New("nothing tells", problem.Do("%q", walpost.RecoverFrom)))}}
	if want := `"walpost recover --gap 7 --from TIME"`; !strings.Contains(gaphint.Remedy(g).String(), want) {
		t.Errorf("%s lacks %s", gaphint.Remedy(g).String(), want)
	}
}

// TestHintOfWhatKafkaLacks: where Kafka has lost records, the time of the gap says nothing about the age of their events.
func TestHintOfWhatKafkaLacks(t *testing.T) {
	t.Parallel()
	lost := map[checkpoint.Partition]int64{{Topic: "b"}: 0, {Topic: "a"}: 0, {Topic: "a", Number: 1}: 0}
	for want, g := range map[string]checkpoint.Gap{
		`"walpost replay --in-topic 'a,b'".*"walpost verify --settle 0s".*--give-up`: {Reason: checkpoint.KafkaLost, Lost: lost},
		`"walpost replay --in-topic '\*'".*"walpost verify --settle 0s".*--give-up`:  {Reason: checkpoint.AnotherKafka, Offsets: lost},
		`any age.*use -infinity.*--give-up`:                                          {Reason: checkpoint.KafkaLost, Marks: checkpoint.Marks{Table: "t", Column: "sent"}},
	} {
		if g.Polled = true; !regexp.MustCompile(want).MatchString(gaphint.Remedy(g).String()) || strings.Contains(gaphint.Remedy(g).String(), "before the first missing event") {
			t.Errorf("%s: %s", g.Reason, gaphint.Remedy(g).String())
		}
	}
}

// TestI9HintOffersNoBlindCheck: "walpost verify" reads only the rows that are there. No hint takes it for a proof of others.
func TestI9HintOffersNoBlindCheck(t *testing.T) {
	t.Parallel()
	tables := []string{"public.t"}
	for _, marks := range []checkpoint.Marks{{}, {Table: "t", Column: "sent"}} {
		for _, g := range []checkpoint.Gap{{}, {Dropped: tables}, {Replaced: tables}, {Younger: tables}} {
			g.Polled, g.Marks, g.Reason = true, marks, checkpoint.PublicationChanged
			known := len(g.Dropped)+len(g.Replaced)+len(g.Younger) > 0
			if hint := gaphint.Remedy(g).String(); !strings.Contains(hint, "the application's data") || known && strings.Contains(hint, "verify") || known != strings.Contains(gaphint.Describe(g), "public.t") {
				t.Errorf("%s\n%s", gaphint.Describe(g), hint)
			}
		}
	}
}

// TestGapNamesOnlyATrueRange: people take a range that is empty, or goes backward, for one without events.
func TestGapNamesOnlyATrueRange(t *testing.T) {
	t.Parallel()
	for _, g := range []checkpoint.Gap{{From: 1, To: 2, Polled: true}, {From: 2, To: 2}, {From: 3, To: 2}, {From: 1, To: 2, Reason: checkpoint.AnotherCluster}} {
		if strings.Contains(gaphint.Describe(g), "0/") {
			t.Error(g)
		}
	}
	if g := (checkpoint.Gap{From: 1, To: 2}); !strings.Contains(gaphint.Describe(g), "between 0/1 and 0/2") {
		t.Error(g)
	}
}

// TestI9GapStaysUntilItIsClosed: a gap that is found again is the same one, it learns
// where it ends, and it stays until it is refilled or given up.
func TestI9GapStaysUntilItIsClosed(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	p := checkpoint.Partition{Topic: "t", Number: 7}
	at := checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{p: 20}}
	must.OK(t, s.Save(t.Context(), at, false))
	gone := checkpoint.Gap{From: 0x200, Reason: checkpoint.SlotMissing, Detail: "gone", PublishedBefore: "700"}
	for range 2 {
		must.OK(t, s.NoteGap(t.Context(), gone))
	}
	if c := load(t, s); len(c.Gaps) != 1 || c.Gaps[0].To != 0 || c.Gaps[0].Requested {
		t.Errorf("the checkpoint does not tell of the gap: %+v", c)
	}
	// A partition to which the first record came after the gap had no records before it.
	later := checkpoint.Partition{Topic: "t", Number: 8}
	for _, offset := range []int64{5, 30} {
		at.Offsets = map[checkpoint.Partition]int64{later: offset}
		must.OK(t, s.Save(t.Context(), at, false))
	}
	if list := gaps(t, s); len(list) != 1 || list[0].Offsets[later] != 5 || list[0].Offsets[p] != 20 {
		t.Errorf("offsets of the gap: %+v", list)
	}
	conn := testkit.Connect(t, dsn)
	must.OK(t, checkpoint.NewSlot(t.Context(), conn, "orders", "8000", 0x900))
	if c := load(t, s); c.Gaps[0].To != 0x900 || c.LSN != 0x900 || c.SystemID != "8000" || c.Offsets[p] != 20 {
		t.Errorf("behind a new slot: %+v", c)
	}
	if n, err := checkpoint.RequestRefill(t.Context(), conn, "orders", gaps(t, s), checkpoint.Wanted{}); err != nil || n != 1 {
		t.Errorf("requested for %d gaps, %v", n, err)
	}
	list := gaps(t, s)
	if len(list) != 1 || list[0].From != 0x200 || list[0].To != 0x900 || !list[0].Requested || list[0].Offsets[p] != 20 || list[0].PublishedBefore != "700" {
		t.Fatalf("gaps: %+v", list)
	}
	if err := s.RefillFailed(t.Context(), nil, failedResult("another gap")); err != nil || !gaps(t, s)[0].Requested {
		t.Errorf("a gap that was not tried is not requested any more (%v)", err)
	}
	must.OK(t, s.RefillFailed(t.Context(), list, failedResult("no right")))
	if list = gaps(t, s); len(list) != 1 || list[0].Requested || list[0].Backfill.Error.Cause() != "no right" {
		t.Errorf("after a failure: %+v", list)
	}
	if err := s.Refilled(t.Context(), list, filledResult); err != nil || len(gaps(t, s)) != 1 {
		t.Errorf("closed without a request (%v)", err)
	}
	if closed, err := checkpoint.CloseGap(t.Context(), conn, "orders", list[0].ID, checkpoint.ClosedGivenUp, "test data"); err != nil || !closed || len(gaps(t, s)) != 0 {
		t.Errorf("given up: %v, %v", closed, err)
	}
}

// TestOneGapFails: a gap that cannot be filled does not keep the relay from filling another one, and a request is
// for the gaps that an operator has seen.
func TestOneGapFails(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	note := func(from pglogrepl.LSN, reason string) {
		t.Helper()
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: from, To: from + 1, Reason: reason}))
	}
	note(0x100, checkpoint.SlotMoved)
	note(0x200, checkpoint.KafkaLost)
	seen := gaps(t, s)
	note(0x300, checkpoint.AnotherKafka)
	if n, err := checkpoint.RequestRefill(t.Context(), testkit.Connect(t, dsn), "orders", seen, checkpoint.Wanted{}); err != nil || n != 2 {
		t.Errorf("requested for %d gaps (%v), want 2", n, err)
	}
	must.OK(t, s.RefillFailed(t.Context(), seen[:1], failedResult("no proof")))
	list := gaps(t, s)
	if list[0].Requested || list[0].Backfill.Error.Cause() != "no proof" {
		t.Errorf("the one that failed: %+v", list[0])
	}
	if !list[1].Requested || !list[1].Asked || list[1].Backfill.Error.Cause() != "" {
		t.Errorf("the other one: %+v", list[1])
	}
	if list[2].Requested || list[2].Asked {
		t.Errorf("one that was noted later: %+v", list[2])
	}
}

// TestI9FollowTakesAll: a slot of a new name has everything that is known of the old one,
// also what is missing already.
func TestI9FollowTakesAll(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	p := checkpoint.Partition{Topic: "t", Number: 7}
	for i, name := range []string{"older", "orders", "invoices"} {
		s := newStore(t, dsn, name)
		claim(t, s, "first")
		at := checkpoint.Checkpoint{
			SystemID: "7000", Timeline: 1, LSN: pglogrepl.LSN(0x100 * (i + 1)), KafkaCluster: "k",
			Offsets: map[checkpoint.Partition]int64{p: 20}, Tables: []string{"42 public.outbox"},
		}
		if name == "invoices" {
			at.Tables = []string{"43 public.invoices"}
		}
		must.OK(t, s.Save(t.Context(), at, false))
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x50, To: 0x60, Reason: checkpoint.SlotMoved, Detail: name}))
	}
	for name, tc := range map[string]struct {
		system, other string
		oid           uint32
		table         string
	}{
		"by_oid":  {"7000", "orders", 42, "public.renamed"},
		"by_name": {"7000", "orders", 44, "public.outbox"},
		"cluster": {"8000", "", 42, "public.outbox"},
		"tables":  {"7000", "", 4, "public.out"},
	} {
		other, err := checkpoint.CopyCheckpoint(t.Context(), conn, name, tc.system, []uint32{tc.oid}, []string{tc.table}, nil)
		if err != nil || other != tc.other {
			t.Errorf("%s: follows %q, %v; want %q", name, other, err, tc.other)
		}
		s := newStore(t, dsn, name)
		c := load(t, s)
		switch {
		case tc.other == "" && c != nil:
			t.Errorf("%s: %+v", name, c)
		case tc.other != "" && (c == nil || c.LSN != 0x200 || c.Offsets[p] != 20 || c.Epoch != 0 || len(c.Gaps) != 1 || c.Gaps[0].Detail != "orders"):
			t.Errorf("%s: %+v", name, c)
		}
		testkit.Exec(t, dsn, "delete from walpost.checkpoint where slot = '"+name+"'")
	}
}

// TestQuarantineFollows: a slot that takes the place of another one has what that had in quarantine, and
// no slot leaves events behind. One that is made again has it back.
func TestQuarantineFollows(t *testing.T) {
	t.Parallel()
	old := newQuarantine(t, waits("a1", "refused"), waits("a2", "behind"), waits("b3", "refused"))
	must.OK(old, old.KeepPart(t.Context(), checkpoint.Position{Commit: 0x10, Ordinal: 1}, 0, []byte("row")))
	tables := []string{"42 public.outbox"}
	must.OK(old, old.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x40, KafkaCluster: "k", Tables: tables}, false))
	db := testkit.Connect(t, old.dsn)
	_, err := checkpoint.Discard(t.Context(), db, "orders", checkpoint.Selection{Numbers: []int64{3}}, "test")
	must.OK(old, err)

	other, err := checkpoint.CopyCheckpoint(t.Context(), db, "renamed", "7000", []uint32{42}, []string{"public.outbox"}, nil)
	must.OK(old, err)
	old.same("the slot before", "orders", other)
	renamed := &quarantine{t, old.dsn, newStore(t, old.dsn, "renamed")}
	in := renamed.known()
	renamed.same("events that wait", 2, len(in.Open))
	renamed.same("events that an operator has decided on", 1, len(in.Decided))
	row, err := renamed.Parts(t.Context(), checkpoint.Position{Commit: 0x10, Ordinal: 1})
	must.OK(renamed, err)
	renamed.same("a large row", "row", string(row))
	old.same("left behind", 0, len(old.known().Open))

	claim(t, renamed.Store, "second")
	must.OK(renamed, renamed.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x90, KafkaCluster: "k", Tables: tables}, false))
	testkit.Exec(t, old.dsn, "insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at, closed_as) values ('renamed', '0/40', '0/50', 'slot_missing', '', now(), 'proven')")
	must.OK(old, checkpoint.TakeBack(t.Context(), db, "orders", 0x40, nil))
	old.same("back at the old name", 2, len(old.known().Open))
	old.same("left at the new one", 0, len(renamed.known().Open))
}

// TestOthersSince: a slot is made again, after another relay has published the same tables. What that one wrote counts by its
// content, also in partitions that are new since. Relays of other tables or Kafka clusters, and older ones, change nothing.
func TestOthersSince(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	ours, added := checkpoint.Partition{Topic: "t"}, checkpoint.Partition{Topic: "t", Number: 1}
	save := func(slot, cluster, table string, offsets map[checkpoint.Partition]int64) {
		t.Helper()
		s := newStore(t, dsn, slot)
		claim(t, s, "relay")
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{
			SystemID: "7000", Timeline: 1, LSN: 0x100, KafkaCluster: cluster, Offsets: offsets, Tables: []string{table}, Producers: []checkpoint.Producer{{ID: 7}},
		}, false))
	}
	theirs := map[checkpoint.Partition]int64{ours: 50, added: 3}
	save("older", "k", "42 public.outbox", theirs)
	save("orders", "k", "42 public.outbox", map[checkpoint.Partition]int64{ours: 20})
	save("elsewhere", "other", "42 public.outbox", theirs)
	save("invoices", "k", "43 public.invoices", theirs)
	for _, since := range []bool{false, true} {
		producers, offsets := 1, map[checkpoint.Partition]int64{ours: 20}
		if since {
			save("walpost.poll", "k", "42 public.outbox", theirs)
			producers, offsets = 0, map[checkpoint.Partition]int64{ours: 20, added: 3}
		}
		must.OK(t, checkpoint.OthersSince(t.Context(), conn, "orders", []uint32{42}, []string{"public.outbox"}))
		c := load(t, newStore(t, dsn, "orders"))
		if len(c.Producers) != producers || !maps.Equal(c.Offsets, offsets) {
			t.Errorf("another relay since: %t; producers %v, offsets %v", since, c.Producers, c.Offsets)
		}
	}
}

// TestSuccessor: a slot has published what another one has not sent, if it went on where that one
// had ended, and nothing is missing since.
func TestSuccessor(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	for _, tc := range []struct{ name, cluster, began, because, later string }{
		{"renamed", "k", "0/100", "proven", ""},
		{"elsewhere", "other", "0/100", "proven", ""},
		{"late", "k", "0/180", "proven", ""},
		{"given-up", "k", "0/100", "given_up", ""},
		{"moved", "k", "0/100", "proven", "given_up"},
		{"other-table", "k", "0/100", "proven", ""},
	} {
		tables := `{"42 public.outbox"}`
		if tc.name == "other-table" {
			tables = `{"43 public.events"}`
		}
		testkit.Exec(t, dsn, "delete from walpost.checkpoint", "delete from walpost.gap",
			"insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables) values ('old', '7000', 1, '0/110', 'k', '{42 public.outbox}'), ('"+tc.name+"', '7000', 1, '0/300', '"+tc.cluster+"', '"+tables+"')",
			"insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at, closed_as) values ('"+tc.name+"', '"+tc.began+"', '0/200', 'slot_missing', '', now(), '"+tc.because+"')")
		if tc.later != "" {
			testkit.Exec(t, dsn, "insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at, closed_as) values ('"+tc.name+"', '0/210', '0/220', 'slot_moved', '', now(), '"+tc.later+"')")
		}
		got, err := checkpoint.SuccessorOf(t.Context(), conn, "old", 0x120)
		if found := got.Slot != ""; err != nil || found != (tc.name == "renamed") || found && got.LSN != 0x300 {
			t.Errorf("%s: %+v, %v", tc.name, got, err)
		}
	}
}

// TestPublishedBefore: every row that is not published was written by that transaction
// or by a younger one, also where an older one commits late.
func TestPublishedBefore(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost", "create table outbox (n int)"}, checkpoint.Statements()...)...)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	conn, slow := testkit.Connect(t, dsn), testkit.Connect(t, dsn)
	save := func() {
		t.Helper()
		var lsn string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_current_wal_insert_lsn()::text").Scan(&lsn))
		mark, err := pglogrepl.ParseLSN(lsn)
		must.OK(t, err)
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: mark, KafkaCluster: "k"}, false))
	}
	missing := func() (n int) {
		t.Helper()
		before := load(t, s).PublishedBefore
		if before == "" {
			t.Fatal("it is not known")
		}
		must.OK(t, conn.QueryRow(t.Context(), "select count(*) from outbox where age(xmin) <= age($1::xid8::xid)", before).Scan(&n))
		return n
	}
	tx, err := slow.Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, tx, "insert into outbox values (1)")
	testkit.ExecOn(t, conn, "insert into outbox values (2)")
	save()
	save() // everything that has committed is published, and the slow one has not
	must.OK(t, tx.Commit(t.Context()))
	if n := missing(); n != 2 {
		t.Errorf("%d rows may be missing, want the late one, and the one that is younger", n)
	}
	// Other databases of the server can hold the oldest transaction back for a while.
	testkit.Await(t, "all rows to be known as published", func() bool {
		save()
		return missing() == 0
	})
}

// TestPublishedBeforeAfterACursor: a slot takes the place of a cursor, whose positions are none of the WAL. What is
// published from the slot counts as published all the same.
func TestPublishedBeforeAfterACursor(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	testkit.Exec(t, dsn, checkpoint.CreateCursor,
		"insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot) values ('walpost.poll', 'public.outbox', '7000', 1, pg_current_snapshot())")
	at := checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 5, KafkaCluster: "k", Tables: []string{"42 public.outbox"}}
	polls := newStore(t, dsn, "walpost.poll")
	polls.FollowCursor()
	claim(t, polls, "first")
	must.OK(t, polls.Save(t.Context(), at, false))
	if other, err := checkpoint.CopyCheckpoint(t.Context(), testkit.Connect(t, dsn), "walpost", "7000", []uint32{42}, []string{"public.outbox"}, nil); err != nil || other != "walpost.poll" {
		t.Fatalf("follows %q, %v", other, err)
	}
	before := load(t, polls).PublishedBefore
	s := newStore(t, dsn, "walpost")
	claim(t, s, "second")
	at.LSN = 0xFFFFFFFF00000000 // after all that was committed
	testkit.Await(t, "later transactions to count as published", func() bool {
		testkit.Exec(t, dsn, "select pg_current_xact_id()")
		must.OK(t, s.Save(t.Context(), at, false))
		return load(t, s).PublishedBefore != before
	})
}

// TestI9MarkOfTheOldPrimary: after a failover, a relay still reads from a standby of the old primary, and
// writes its checkpoint on the new one. It has published nothing that was committed there.
func TestI9MarkOfTheOldPrimary(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	conn := testkit.Connect(t, dsn)
	before := func(timeline int32) (published, counted string) {
		t.Helper()
		for range 2 {
			must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: timeline, LSN: 0xF00000000000, KafkaCluster: "k"}, false))
		}
		d, err := s.Deleted(t.Context(), nil)
		if err == nil {
			d.Rows = int64(timeline)
			err = s.KeepDeleted(t.Context(), d)
		}
		if err == nil {
			err = conn.QueryRow(t.Context(), `select published_before::text, deleted::text from walpost.checkpoint`).Scan(&published, &counted)
		}
		must.OK(t, err)
		return published, counted
	}
	was, counted := before(1)
	if now, after := before(2); now != was || after != counted {
		t.Errorf("published before %s, was %s; %s rows deleted, was %s", now, was, after, counted)
	}
	testkit.Await(t, "later transactions to count as published on the same timeline", func() bool { // other tests have transactions open
		now, after := before(1)
		if after != counted {
			t.Errorf("on the same timeline: %s rows deleted, was %s", after, counted)
		}
		return now != was
	})
}

// TestTimelineRefused: some managed services refuse the function that tells the timeline. Checkpoints are written there,
// too, and deleted rows are counted.
func TestTimelineRefused(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	dsn, role := server.NewDB(t), testkit.Unique("relay")
	testkit.Exec(t, dsn, append([]string{"create schema walpost", "revoke execute on function pg_walfile_name(pg_lsn) from public", "create role " + role + " login password 'x'"},
		append(checkpoint.Statements(), checkpoint.Grants(role)...)...)...)
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	conn := testkit.Connect(t, dsn)
	s := newStore(t, server.DSNAs(conn.Config().Database, role, "x"), "orders")
	if _, err := checkpoint.Begin(t.Context(), testkit.Connect(t, server.DSNAs(conn.Config().Database, role, "x")), "orders", "7000",
		func() (pglogrepl.LSN, error) { return 0x100, nil }); err != nil {
		t.Fatal(err)
	}
	if c, err := s.Load(t.Context()); err != nil || c == nil || c.Began != 0x100 {
		t.Errorf("where the slot begins: %+v, %v", c, err)
	}
	claim(t, s, "first")
	for range 2 {
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0xF00000000000, KafkaCluster: "k"}, false))
	}
	if c, err := s.Load(t.Context()); err != nil || c.PublishedBefore == "" {
		t.Errorf("nothing is known as published: %+v, %v", c, err)
	}
	d, err := s.Deleted(t.Context(), nil)
	if err == nil {
		err = s.KeepDeleted(t.Context(), d)
	}
	if err != nil || d.In == "" {
		t.Errorf("counted %+v, %v", d, err)
	}
}

// TestI9StatisticsRefused: the slot's beginning is noted whichever part of its statistics the server refuses, and
// the count of deleted rows is no proof then.
func TestI9StatisticsRefused(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	dsn, role := server.NewDB(t), testkit.Unique("relay")
	testkit.Exec(t, dsn, append([]string{"create schema walpost", "create role " + role + " login password 'x'"}, append(checkpoint.Statements(), checkpoint.Grants(role)...)...)...)
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	relay := server.DSNAs(testkit.Connect(t, dsn).Config().Database, role, "x")
	for _, object := range []string{"pg_stat_archiver", "pg_stat_database", "pg_stat_activity", "pg_prepared_xacts", "pg_db_role_setting", "function pg_stat_get_tuples_deleted"} {
		testkit.Exec(t, dsn, "revoke all on "+object+" from public")
		name := strings.TrimPrefix(object, "function ")
		_, err := checkpoint.Begin(t.Context(), testkit.Connect(t, relay), name, "7000", func() (pglogrepl.LSN, error) { return 0x100, nil })
		must.OK(t, err)
		s := newStore(t, relay, name)
		if c, err := s.Load(t.Context()); err != nil || c == nil || c.Began != 0x100 {
			t.Errorf("%s: where the slot begins: %+v, %v", name, c, err)
		}
		if d, err := s.Deleted(t.Context(), nil); err != nil || d.In != "" || d.All || d.Ended(nil) {
			t.Errorf("%s: counted %+v, %v", name, d, err)
		}
		testkit.Exec(t, dsn, "grant all on "+object+" to public")
	}
}

// TestPartitionsOfOtherTables: a gap is of one table alone. That another one has lost a partition since does not keep it
// open.
func TestPartitionsOfOtherTables(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	testkit.Exec(t, dsn, "create table a (id int) partition by range (id)", "create table a1 partition of a default",
		"create table b (id int) partition by range (id)", "create table b1 partition of b default")
	var a, b uint32
	must.OK(t, testkit.Connect(t, dsn).QueryRow(t.Context(), "select 'a'::regclass::oid, 'b'::regclass::oid").Scan(&a, &b))
	d, err := s.Deleted(t.Context(), []uint32{a})
	if err == nil {
		err = s.KeepDeleted(t.Context(), d)
	}
	if err == nil {
		err = s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, Tables: []string{fmt.Sprintf("%d public.b", b)}, Only: true})
	}
	must.OK(t, err)
	for want, table := range []string{"a1", "b1"} {
		testkit.Exec(t, dsn, "drop table "+table)
		if gone, err := s.GonePartitions(t.Context(), []uint32{a, b}); len(gone) != want || err != nil {
			t.Errorf("without %s: %+v, %v", table, gone, err)
		}
	}
}

// TestI9ClosedWhereRead: while a gap was filled, the relay learned that it is longer. What was
// committed after the rows were read is not filled by them, so the stream must not skip it.
func TestI9ClosedWhereRead(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	gap := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: "700"}
	note := func() {
		must.OK(t, s.NoteGap(t.Context(), gap))
	}
	note()
	if n, err := checkpoint.RequestRefill(t.Context(), testkit.Connect(t, dsn), "orders", gaps(t, s), checkpoint.Wanted{}); err != nil || n != 1 {
		t.Fatalf("requested for %d gaps, %v", n, err)
	}
	read := gaps(t, s)
	read[0].To = 0x300 // where the rows were read
	gap.To, gap.Lengthened = 0x500, true
	note()
	must.OK(t, s.Refilled(t.Context(), read, filledResult))
	for at, want := range map[pglogrepl.LSN]int{0xff: 0, 0x100: 1, 0x2ff: 1, 0x300: 0} {
		if left, err := s.Unpublished(t.Context(), at); len(left) != want || err != nil {
			t.Errorf("the gap at %s: %+v (%v), want %d", at, left, err, want)
		}
	}
}

// TestI9LostIsNotedAsAWhole: the relay may end between the two statements that note a loss. The first one does not stay alone.
func TestI9LostIsNotedAsAWhole(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	_, err := testkit.Connect(t, dsn).Exec(t.Context(), `alter table walpost.gap add check (offsets is null or offsets::text not like '%refused%')`)
	must.OK(t, err)
	if s.NoteGap(t.Context(), checkpoint.Gap{To: 0x200, Reason: checkpoint.KafkaLost, Lost: map[checkpoint.Partition]int64{{Topic: "refused"}: 0}}) == nil {
		t.Fatal("the second statement has not failed")
	}
	if open := gaps(t, s); len(open) > 0 {
		t.Errorf("a gap without its partitions: %+v", open)
	}
}

// TestI9LostDuringTheRefill: another topic loses records, or the same one again, and a recover that waits requests the gap once more.
// The refill that is under way has not published them.
func TestI9LostDuringTheRefill(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s, conn := newStore(t, dsn, "orders"), testkit.Connect(t, dsn)
	claim(t, s, "first")
	lose := func(topic string) []checkpoint.Gap {
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{To: 0x200, Reason: checkpoint.KafkaLost, Lost: map[checkpoint.Partition]int64{{Topic: topic}: 0}}))
		_, err := checkpoint.RequestRefill(t.Context(), conn, "orders", gaps(t, s), checkpoint.Wanted{})
		must.OK(t, err)
		return gaps(t, s)
	}
	read := lose("a")
	for _, topic := range []string{"b", "a"} {
		grown := lose(topic)
		must.OK(t, s.Refilled(t.Context(), read, filledResult))
		if read = grown; len(gaps(t, s)) != 1 {
			t.Fatalf("closed, though %s has lost records since", topic)
		}
	}
	must.OK(t, s.Refilled(t.Context(), read, filledResult))
	if open := gaps(t, s); len(open) > 0 {
		t.Errorf("open: %+v", open)
	}
}

// TestLeftOut: the rows of the stream lack a column that the table had when they were written.
func TestLeftOut(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s, conn := newStore(t, dsn, "orders"), testkit.Connect(t, dsn)
	next := func() (xid uint32) {
		must.OK(t, conn.QueryRow(t.Context(), `select pg_current_xact_id()::xid::text::bigint`).Scan(&xid))
		return xid
	}
	// A column that came later was not hidden from a row. One that was altered later was there.
	testkit.Exec(t, dsn, `create table out (a int, b int, c int)`)
	var table uint32
	must.OK(t, conn.QueryRow(t.Context(), `select 'out'::regclass::oid`).Scan(&table))
	writer := next()
	testkit.Exec(t, dsn, `alter table out add d int, alter b set not null`)
	for columns, want := range map[int]bool{2: true, 3: false} {
		if hidden, err := s.LeftOut(t.Context(), writer, table, columns); hidden != want || err != nil {
			t.Errorf("columns were left out of a row with %d: %v (%v), want %v", columns, hidden, err, want)
		}
	}
	if hidden, err := s.LeftOut(t.Context(), next(), table, 3); !hidden || err != nil {
		t.Errorf("the new column was left out of a newer row: %v (%v)", hidden, err)
	}
}

// TestGapWithOffsetsOfBefore: a gap that is noted late keeps the offsets that there were when it began,
// and an operator's word on it.
func TestGapWithOffsetsOfBefore(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	p := checkpoint.Partition{Topic: "t", Number: 7}
	must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x100, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{p: 20}}, false))
	before := map[checkpoint.Partition]int64{p: 3}
	must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x50, To: 0x60, Reason: checkpoint.SlotMoved, Detail: "late", PublishedBefore: "700", Offsets: before}))
	from := time.Date(2026, 12, 2, 14, 0, 0, 5000, time.UTC)
	for _, wanted := range []checkpoint.Wanted{{}, {All: true}, {From: from}} {
		if _, err := checkpoint.RequestRefill(t.Context(), testkit.Connect(t, dsn), "orders", gaps(t, s), wanted); err != nil {
			t.Fatal(err)
		}
		if list := gaps(t, s); len(list) != 1 || !maps.Equal(list[0].Offsets, before) || list[0].Wanted != wanted || len(list[0].LastTransactions) > 0 {
			t.Errorf("%+v", list)
		}
	}
}

// TestI9ReasonIsNoBackfill: no wording of an operator's reason makes a gap count as filled.
func TestI9ReasonIsNoBackfill(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	conn := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, `insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables)
		values ('old', '7000', 1, '0/110', 'k', '{42 public.outbox}'), ('new', '7000', 1, '0/300', 'k', '{42 public.outbox}')`,
		`insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at) values ('new', '0/100', '0/200', 'slot_missing', '', now())`)
	for because, want := range map[string]bool{"proven": true, "declared": true, "confirmed": true, "given_up": false, "other_slot": false, "other_database": false} {
		testkit.ExecOn(t, conn, "update walpost.gap set closed_as = $1::text, backfill_events = case when $1::text in ('proven', 'declared', 'confirmed') then 5 end", because)
		filled, err := checkpoint.FilledGaps(t.Context(), conn, "new")
		must.OK(t, err)
		next, err := checkpoint.SuccessorOf(t.Context(), conn, "old", 0x120)
		must.OK(t, err)
		if len(filled) > 0 != want || next.Slot != "" != want {
			t.Errorf("%q: filled %v, successor %q", because, filled, next.Slot)
		}
	}
}

// TestI9MovedSlotKeepsItsEnd notes an earlier move after a later one, as a relay does that was frozen meanwhile.
func TestI9MovedSlotKeepsItsEnd(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	for _, tt := range []struct{ noted, want pglogrepl.LSN }{{0x300, 0x300}, {0x200, 0x300}, {0x400, 0x400}} {
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: tt.noted, Reason: checkpoint.SlotMoved}))
		if open := gaps(t, s); len(open) != 1 || open[0].To != tt.want {
			t.Errorf("after a move to %s: %+v, want one gap up to %s", tt.noted, open, tt.want)
		}
	}
}
