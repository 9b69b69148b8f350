package tables

import "testing"

func TestDecide(t *testing.T) {
	t.Parallel()
	older := func(known Known, young bool) Facts {
		return Facts{Selected: true, Published: true, Fits: true, OlderRows: true, Known: known, Young: young}
	}
	for name, c := range map[string]struct {
		facts Facts
		want  Decision
	}{
		"published from its first row":  {Facts{Selected: true, Published: true, Fits: true}, Decision{Action: Flow}},
		"owned by the relay":            {Facts{Selected: true, Fits: true, Addable: true}, Decision{Action: Add}},
		"must not be added":             {Facts{Selected: true, Fits: true}, Decision{Action: Report}},
		"half migrated":                 {Facts{Selected: true, Addable: true}, Decision{Action: Report}},
		"lost a column":                 {Facts{Selected: true, Published: true, Known: Flowing}, Decision{Action: Report}},
		"sign-up":                       {older(Unknown, true), Decision{Backfill, AllRows, false}},
		"reset or restored":             {older(Namesake, true), Decision{Backfill, AllRows, false}},
		"swapped for an old table":      {older(Namesake, false), Decision{Backfill, RecentRows, false}},
		"back in the publication":       {older(Interrupted, false), Decision{Backfill, RecentRows, false}},
		"new in the configuration":      {older(Unknown, false), Decision{Backfill, AllRows, true}},
		"dropped while it flowed":       {Facts{Known: Flowing}, Decision{Action: Retire}},
		"dropped while it was reported": {Facts{Known: Reported}, Decision{Retire, AllRows, true}},
	} {
		if got := Decide(c.facts); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
