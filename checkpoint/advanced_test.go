package checkpoint_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI9AdvancedIsKept: the next relay knows what the last one had to compare. Tables without the column advanced do not keep that,
// and keep the checkpoint all the same. In a database from a dump, the ids of transactions say nothing.
func TestI9AdvancedIsKept(t *testing.T) {
	t.Parallel()
	dsn, s, next := twoStores(t)
	claim(t, s, "first")
	gap := &checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMoved, PublishedBefore: "700", NotedAt: time.Date(2026, 1, 1, 0, 0, 0, 5000, time.UTC), Offsets: map[checkpoint.Partition]int64{{Topic: "t", Number: 2}: 7}}
	gap.Promoted, gap.PromotedIn = true, "a period"
	c := at(0x300, 2, 10)
	save := func() {
		t.Helper()
		if err := s.Save(t.Context(), c, false); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []*checkpoint.Gap{gap, nil} {
		if err := s.NoteAdvanced(t.Context(), want); err != nil {
			t.Fatal(err)
		}
		save()
		if diff := cmp.Diff(want, load(t, next).Advanced); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
	if err := s.NoteAdvanced(t.Context(), gap); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(gap, claim(t, s, "first").Advanced); diff != "" {
		t.Errorf("claimed (-want +got):\n%s", diff)
	}
	testkit.Exec(t, dsn, "update walpost.checkpoint set written_by = '3'") // as a dump leaves it
	if got := load(t, next).Advanced; got != nil {
		t.Errorf("after a dump: %+v", got)
	}
	claim(t, s, "first")
	save()
	if got := load(t, next).Advanced; got != nil {
		t.Errorf("after a dump, and a relay: %+v", got)
	}
	testkit.Exec(t, dsn, "alter table walpost.checkpoint drop column advanced")
	if err := s.NoteAdvanced(t.Context(), gap); !errors.Is(err, checkpoint.ErrNoStore) {
		t.Errorf("tables without the column: %v", err)
	}
}

// TestI9AdvancedKeepsWhatTellsOfDeletions: rows were deleted before the relay has ended its comparison. The gap begins with the
// numbers from before, also when another relay has gone on with the comparison.
func TestI9AdvancedKeepsWhatTellsOfDeletions(t *testing.T) {
	t.Parallel()
	_, s, _ := twoStores(t)
	claim(t, s, "first")
	keep := func(rows int64, newest string) {
		t.Helper()
		must.OK(t, s.KeepDeleted(t.Context(), checkpoint.Deletions{Rows: rows, In: "a life", Parts: "[]", Newest: map[string]stored.LastRow{"public.outbox": {Column: newest}}}))
	}
	gap := checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMoved}
	keep(3, "10")
	for rows := range int64(2) {
		must.OK(t, s.NoteAdvanced(t.Context(), &gap))
		keep(4+rows, "20")
	}
	must.OK(t, s.NoteGap(t.Context(), gap))
	must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x300, To: 0x400, Reason: checkpoint.SlotMissing}))
	must.OK(t, s.NoteAdvanced(t.Context(), nil))
	must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x500, To: 0x600, Reason: checkpoint.SlotMoved}))
	for i, want := range []struct {
		deleted int64
		number  string
	}{{3, "10"}, {5, "20"}, {5, "20"}} {
		g := gaps(t, s)[i]
		if g.Deleted == nil || *g.Deleted != want.deleted || g.CountedIn != "a life" || !g.Deletes || len(g.LastRows) != 1 || !strings.Contains(want.number, g.LastRows["public.outbox"].Column) {
			t.Errorf("gap %d, want %+v: %+v", i, want, g)
		}
	}
}

// TestStatsPeriodEndsWithAReset checks that the period which a failover's comparison stores is that of the later count.
func TestStatsPeriodEndsWithAReset(t *testing.T) {
	t.Parallel()
	dsn, s, _ := twoStores(t)
	period, err := s.StatsPeriod(t.Context())
	must.OK(t, err)
	continues := func() bool {
		d, err := s.Deleted(t.Context(), nil)
		must.OK(t, err)
		return stored.StatsPeriod(d.In).Continues(stored.StatsPeriod(period))
	}
	if !continues() {
		t.Errorf("the count does not continue %q", period)
	}
	testkit.Exec(t, dsn, "select pg_stat_reset()")
	if continues() {
		t.Errorf("the count continues %q after a reset", period)
	}
}
