package checkpoint_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI9GapOfOneTableHidesNoOther: a table is new in the configuration, and its gap is open. A change of the publication,
// or another new table, has left a gap that begins at the same position. Each of them is kept.
func TestI9GapOfOneTableHidesNoOther(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	claim(t, s, "first")
	note := func(g checkpoint.Gap, want int) {
		t.Helper()
		g.From, g.Reason = 0x100, checkpoint.PublicationChanged
		must.OK(t, s.NoteGap(t.Context(), g))
		if list := gaps(t, s); len(list) != want {
			t.Errorf("after %+v: %d gaps, want %d", g, len(list), want)
		}
	}
	b := checkpoint.Gap{To: 0x200, Tables: []string{"12 public.b"}, Only: true}
	note(b, 1)
	note(b, 1)
	note(checkpoint.Gap{To: 0x200, Tables: []string{"11 public.a", "12 public.b"}, PublishedBefore: "700"}, 2)
	note(checkpoint.Gap{To: 0x200, Tables: []string{"13 public.c"}, Only: true}, 3)
	note(checkpoint.Gap{To: 0x300, Lengthened: true}, 3)
	for _, g := range gaps(t, s) {
		if (g.To == 0x300) != g.OfAnyAge() {
			t.Errorf("the end of a gap of rows of any age was moved: %+v", g)
		}
	}
	// Nothing was published yet, and the rows from before the slot are not wanted.
	b.PublishedBefore = "700"
	note(b, 4)
	note(b, 4)
	left, err := s.Unpublished(t.Context(), 0x150)
	must.OK(t, err)
	left = slices.DeleteFunc(left, func(g checkpoint.Gap) bool { return !g.Unpublished(0x150, []string{"public.a", "public.b"}) })
	if len(left) != 1 || len(left[0].Tables) != 2 {
		t.Errorf("gaps that have the rows of both tables: %+v", left)
	}
}

// TestI9GapOfOneTableAnew: a server is restored under a relay that knows of the gap of a new table. That is noted again, of
// this table alone: the history of the others does not come once more.
func TestI9GapOfOneTableAnew(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	testkit.Exec(t, dsn, "create table a (id int)", "create table b (id int)",
		"update walpost.checkpoint set tables = array['a'::regclass::oid || ' public.a'], written_by = pg_current_xact_id()")
	var b uint32
	must.OK(t, testkit.Connect(t, dsn).QueryRow(t.Context(), "select 'b'::regclass::oid").Scan(&b))
	gap := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, Tables: []string{fmt.Sprintf("%d public.b", b)}, Only: true}
	must.OK(t, s.NoteGap(t.Context(), gap))
	was := gaps(t, s)
	testkit.Exec(t, dsn, "delete from walpost.gap")
	// Another gap from the same position does not stand for it.
	must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: "700"}))
	forgotten, err := s.Forgotten(t.Context(), was)
	if err != nil || len(forgotten) != 1 {
		t.Fatalf("forgotten: %+v, %v", forgotten, err)
	}
	must.OK(t, s.NoteGap(t.Context(), forgotten[0].Anew()))
	list := gaps(t, s)
	if len(list) != 2 || !list[1].OfAnyAge() || !slices.Equal(list[1].Tables, []string{"public.b"}) || list[1].FromDump() {
		t.Errorf("gaps %+v", list)
	}
}

// TestI9WhatAGapHas: the stream goes on behind a gap only where that has the rows of all tables.
func TestI9WhatAGapHas(t *testing.T) {
	t.Parallel()
	changed := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: "700"}
	with := func(change func(*checkpoint.Gap)) checkpoint.Gap { g := changed; change(&g); return g }
	tables := func(list ...string) checkpoint.Gap {
		return with(func(g *checkpoint.Gap) { g.PublishedBefore, g.Tables = "", list })
	}
	for name, tc := range map[string]struct {
		gap  checkpoint.Gap
		at   pglogrepl.LSN
		want bool
	}{
		"before it":                      {changed, 0xff, false},
		"its beginning":                  {changed, 0x100, true},
		"its end":                        {changed, 0x200, false},
		"another reason":                 {with(func(g *checkpoint.Gap) { g.Reason = checkpoint.SlotMoved }), 0x100, false},
		"rows of any age of a new table": {tables("12 public.b"), 0x100, false},
		"rows of a new table":            {with(func(g *checkpoint.Gap) { g.Tables, g.Only = []string{"12 public.b"}, true }), 0x100, false},
		"rows of any age of all tables":  {tables("public.b", "public.a"), 0x100, true},
		"rows of any age, not written":   {tables("11 public.a", "12 public.b"), 0x100, true},
	} {
		if got := tc.gap.Unpublished(tc.at, []string{"public.a", "public.b"}); got != tc.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestI9GapEndsAtTheNextSlot: a gap has an end, and then the slot is found gone. So that end is not where a slot begins.
// An instance that was frozen during a promotion gave the gap the start of its old session.
func TestI9GapEndsAtTheNextSlot(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	gap := checkpoint.Gap{From: 0x200, To: 0x200, Reason: checkpoint.SlotMissing, Detail: "gone", PublishedBefore: "700"}
	must.OK(t, s.NoteGap(t.Context(), gap))
	gap.To = 0
	must.OK(t, s.NoteGap(t.Context(), gap))
	must.OK(t, checkpoint.NewSlot(t.Context(), testkit.Connect(t, dsn), "orders", "8000", 0x900))
	if list := gaps(t, s); len(list) != 1 || list[0].To != 0x900 {
		t.Errorf("gaps: %+v", list)
	}
}

// TestI2BackfilledGapEndsWithItsBackfill checks the end to which the stream may skip, for a gap that stays open because
// its backfill left out a table. That table's own gap begins at the same position, and is lengthened later.
func TestI2BackfilledGapEndsWithItsBackfill(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	claim(t, s, "first")
	note := func(g checkpoint.Gap) {
		t.Helper()
		g.From, g.Reason, g.PublishedBefore = 0x100, checkpoint.PublicationChanged, "700"
		must.OK(t, s.NoteGap(t.Context(), g))
	}
	note(checkpoint.Gap{To: 0x200})
	must.OK(t, s.RequestAutoRefill(t.Context()))
	backfilled := gaps(t, s)
	backfilled[0].To = 0x300
	note(checkpoint.Gap{To: 0x380, Lengthened: true}) // after the backfill's snapshot
	must.OK(t, s.RefillFailed(t.Context(), backfilled, doubtfulResult("public.b was not read")))

	note(checkpoint.Gap{To: 0x400, Tables: []string{"12 public.b"}, Only: true})
	note(checkpoint.Gap{To: 0x500, Lengthened: true})
	if list := gaps(t, s); len(list) != 2 || list[0].To != 0x300 || list[1].To != 0x500 {
		t.Fatalf("got %+v, want the ends 0/300 and 0/500", list)
	}
	note(checkpoint.Gap{To: 0x600})
	if g := gaps(t, s)[0]; g.To != 0x600 || !g.Refillable() {
		t.Errorf("a gap that another change has extended needs another backfill: %+v", g)
	}
}

// TestI9GapsOfPartitions records the gaps of two partitions and of their table at one position. Each stays apart, and the
// stream may skip only for the table's.
func TestI9GapsOfPartitions(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	claim(t, s, "first")
	for _, tables := range [][]string{{"11 public.a", "12 public.a_1"}, {"11 public.a", "13 public.a_2"}, {"11 public.a", "12 public.a_1"}, {"11 public.a"}} {
		ofPartition := len(tables) > 1
		must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{
			From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged, PublishedBefore: "700", Tables: tables, Only: true, OfPartition: ofPartition, Manual: ofPartition,
		}))
	}
	var partitions []uint32
	for _, g := range gaps(t, s) {
		partitions = append(partitions, g.Partition())
		if anew := g.Anew(); g.Refillable() == g.OfPartition || anew.OfPartition != g.OfPartition || anew.Manual != g.Manual {
			t.Errorf("got %+v, and anew %+v", g, anew)
		}
	}
	if !slices.Equal(partitions, []uint32{12, 13, 0}) {
		t.Errorf("got the gaps of the partitions %v", partitions)
	}
	left, err := s.Unpublished(t.Context(), 0x150)
	must.OK(t, err)
	if left = slices.DeleteFunc(left, func(g checkpoint.Gap) bool { return !g.Unpublished(0x150, []string{"public.a"}) }); len(left) != 1 {
		t.Errorf("gaps that have the rows of the table: %+v", left)
	}
}
