package relay

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestI9SelectedTableWithEarlierRows: a start finds table b, which transaction 700 has created. Its rows are always a gap,
// and are backfilled without an operator only if b is known to be younger than the relay's view of the catalog.
func TestI9SelectedTableWithEarlierRows(t *testing.T) {
	t.Parallel()
	a, b := publishedTable(11, "a"), publishedTable(12, "b")
	b.Made = 700
	mark := func(oldestXID, completeBefore string) string {
		p := catalog.Published{Publication: catalog.Publication{Name: "p"}, Tables: []catalog.PublishedTable{a}, CompleteBefore: completeBefore}
		return p.MarkAt(&catalog.Looked{OldestXID: oldestXID, NextXID: oldestXID})
	}
	for name, c := range map[string]struct {
		mark      string
		automatic bool
	}{
		"created while no relay ran":       {mark("690", ""), true},
		"reported for a long time":         {mark("900", "690"), true},
		"old, and newly selected":          {mark("900", ""), false},
		"added while a snapshot was taken": {"", false},
	} {
		r := setup(t).relay
		r.opt.Selects = func(catalog.Table) bool { return true }
		r.publication.compareCatalog(&catalog.Published{Publication: catalog.Publication{Name: "p"}, Tables: []catalog.PublishedTable{a, b}}, &resume{
			term: r.current(), found: slot.Found{SystemID: "7000", WALEnd: 0x900, Info: &slot.Info{OldestXID: "950", NextXID: "950"}},
			stored: &checkpoint.Checkpoint{SystemID: "7000", LSN: 0x200, Tables: []string{"11 public.a"}, Publication: c.mark},
		})
		gaps := r.gaps.Open()
		if len(gaps) != 1 || !gaps[0].OfAnyAge() || !slices.Equal(gaps[0].Tables, []string{"12 public.b"}) || gaps[0].NewTables != c.automatic {
			t.Errorf("%s: gaps %+v", name, gaps)
		}
	}
}
