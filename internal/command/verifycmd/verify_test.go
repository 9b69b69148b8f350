package verifycmd

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/verify"
)

func TestVerdict(t *testing.T) {
	t.Parallel()
	deleting, doubled, gaps := []string{"public.box"}, map[verify.Kind]int64{verify.Doubled: 1}, []checkpoint.Gap{{}}
	for name, c := range map[string]struct {
		result               Result
		proven, uncomparable bool
	}{
		"all is well":                {Result{Report: &verify.Report{}}, true, false},
		"a finding":                  {Result{Report: &verify.Report{Counts: doubled}}, false, false},
		"an open gap":                {Result{Report: &verify.Report{}, Gaps: gaps}, false, false},
		"a pending search":           {Result{Report: &verify.Report{NewerTopics: "pending", SearchPending: true}}, false, false},
		"topics not compared":        {Result{Report: &verify.Report{NewerTopics: "named"}}, true, false},
		"deleted rows":               {Result{Report: &verify.Report{Deleting: deleting}}, false, true},
		"deleted rows and a gap":     {Result{Report: &verify.Report{Deleting: deleting}, Gaps: gaps}, false, false},
		"deleted rows and a finding": {Result{Report: &verify.Report{Deleting: deleting, Counts: doubled}}, false, false},
	} {
		if proven, uncomparable := c.result.Proven(), c.result.Uncomparable(); proven != c.proven || uncomparable != c.uncomparable {
			t.Errorf("%s: proven %t, uncomparable %t", name, proven, uncomparable)
		}
	}
}

func TestWindow(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 2, 14, 0, 0, 0, time.UTC)
	for want, f := range map[string]Options{
		"00:00 to 13:59":            {Settle: time.Minute},
		"12:00 to 13:00":            {From: "2h", To: "1h", Settle: time.Minute},
		"12:00 to 13:30":            {From: "2h", To: "5m", Settle: 30 * time.Minute},
		"--from is not before --to": {From: "30s", Settle: time.Minute},
	} {
		from, to, err := f.Window(now)
		got := from.Format("15:04") + " to " + to.Format("15:04")
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%+v: %s, want %s", f, got, want)
		}
	}
}

// The last line of a day counts, but a failed comparison keeps the earlier count. Lines of other relays are ignored.
func TestReadDays(t *testing.T) {
	t.Parallel()
	known, err := readDays(strings.NewReader(`
		{"database": "shop", "slot": "a", "day": "2026-12-01", "proven": true, "events": 5, "fingerprint": "f"}
		{"database": "shop", "slot": "a", "day": "2026-12-01"}
		{"database": "shop", "slot": "b", "day": "2026-12-02", "proven": true}
		{"database": "shop", "database_id": "a clone", "slot": "a", "day": "2026-12-03", "proven": true}`), &dayLine{Database: "shop", Slot: "a"})
	day := known[time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)]
	if err != nil || len(known) != 1 || day.Proven || day.Events != 5 {
		t.Errorf("got %+v, %v", known, err)
	}
}
