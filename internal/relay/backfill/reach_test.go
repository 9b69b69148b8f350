package backfill

import (
	"context"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
)

// TestI9TableThatIsNotConfigured: a gap has rows of a table that the configuration does not name any more. No relay has read them.
func TestI9TableThatIsNotConfigured(t *testing.T) {
	t.Parallel()
	for entry, missing := range map[string]bool{
		"16384 public.outbox_events":  false,
		"16384 public.had_other_name": false,
		"17000 public.outbox_events":  false, // a partition of it
		"17000 public.part":           false,
		"17000 public.other":          true,
		"17000 public.archive":        false,
		"0 public.other":              false, // it only had the name for a while
		"00 public.other":             true,
	} {
		gap := checkpoint.Gap{ID: 1, From: 50, To: 100, Reason: checkpoint.TableUnknown, Entries: []string{entry}}
		doubt := conclude(t, &store{}, others{outbox()}, gap).Doubt
		if is := doubt != nil && strings.Contains(doubt.Text, "does not read public.other,"); is != missing {
			t.Errorf("%s: doubt %+v", entry, doubt)
		}
	}
}

// TestTableThatMovedToAnotherSlot: naming it here again would publish all its events twice. It keeps no gap open that began when the relay
// of the other slot had it already.
func TestTableThatMovedToAnotherSlot(t *testing.T) {
	t.Parallel()
	gap := checkpoint.Gap{ID: 1, From: 50, To: 100, Reason: checkpoint.SlotMissing, Entries: []string{"17000 public.other"}}
	for hint, other := range map[string]checkpoint.OtherSlot{
		"":                                {Slot: "b", Reads: true, Since: 50},
		"if that relay has published all": {Slot: "b", Reads: true, Since: 51},
		"add the table to the configuration (--table public.other)": {Slot: "b", Since: 50}, // it is gone
	} {
		doubt := conclude(t, &store{others: []checkpoint.OtherSlot{other}}, others{outbox()}, gap).Doubt
		named := doubt != nil && strings.Contains(doubt.Text, "public.other")
		if named != (hint != "") || named && (!strings.Contains(doubt.Hint(), hint) || strings.Contains(doubt.Text, "--slot b ") != other.Reads) {
			t.Errorf("%+v: doubt %+v", other, doubt)
		}
	}
}

// TestRetiredTableThatIsLarge: the relay looks for a limited time only whether it has new rows. That it does not know is no reason to name the
// table, which would publish its old events again. An operator who requests a refill gets an answer, or is not told to request it once more.
func TestRetiredTableThatIsLarge(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		table string
		asked bool
		hint  string // how it begins; empty: the table holds nothing
	}{
		{"public.large", false, `"walpost recover" checks`},
		{"public.large", true, ""},
		{"public.huge", false, `"walpost recover" checks`},
		{"public.huge", true, "check whether the table has rows written since the gap began: select exists (select from public.huge where "},
	} {
		gap := checkpoint.Gap{ID: 1, From: 50, To: 100, Reason: checkpoint.SlotMissing, Entries: []string{"17000 " + test.table}, Asked: test.asked, PublishedBefore: "700"}
		doubt := conclude(t, &store{}, others{outbox()}, gap).Doubt
		named := doubt != nil && strings.Contains(doubt.Text, test.table)
		if named != (test.hint != "") || named && !strings.HasPrefix(doubt.Hint(), test.hint) {
			t.Errorf("%+v: doubt %+v", test, doubt)
		}
	}
}

// others is an outbox table with a partition, in a database with another table that has new rows.
type others struct{ *tables }

func (others) Written(_ context.Context, _, name string, asked bool) (written, known bool, err error) {
	switch name {
	case "public.archive":
		return false, true, nil
	case "public.large":
		return false, asked, nil
	case "public.huge":
		return false, false, nil
	}
	return true, true, nil
}

func (others) Above(_ context.Context, table string) (string, error) {
	if table == "public.part" {
		return "public.outbox_events", nil
	}
	return "", nil
}

func TestI9TableDroppedDuringItsGap(t *testing.T) {
	t.Parallel()
	for _, own := range []bool{true, false} {
		gap := checkpoint.Gap{Reason: checkpoint.PublicationChanged, Detail: "another table has replaced public.a", Only: own, Dropped: []string{"public.a"}}
		job := Job{Plan: Plan{Gaps: []checkpoint.Gap{gap}}}
		if job.droppedTables() == nil {
			t.Errorf("own gap: %t: got no doubt", own)
		}
	}
}
