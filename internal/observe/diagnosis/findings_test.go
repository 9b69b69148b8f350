package diagnosis

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestSameFault(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		own, reported health.Finding
		want          bool
	}{
		"one slot, other words":    {health.Finding{Code: health.SlotLost, Text: "a"}, health.Finding{Code: health.SlotLost, Text: "b"}, true},
		"one error, other codes":   {health.Finding{Code: health.SchemaOutdated, Text: "a"}, health.Finding{Code: health.PostgresRefuses, Text: notPublishing("a")}, true},
		"two roles are refused":    {health.Finding{Code: health.NotPermitted, Text: "a"}, health.Finding{Code: health.NotPermitted, Text: notPublishing("b")}, false},
		"the same gap":             {health.Finding{Code: health.Gap, Subject: "gap 1", Text: "a"}, health.Finding{Code: health.Gap, Subject: "gap 1", Text: "b"}, true},
		"two gaps, the same words": {health.Finding{Code: health.Gap, Subject: "gap 1", Text: "a"}, health.Finding{Code: health.Gap, Subject: "gap 12", Text: "a"}, false},
		"one table, other words":   {health.Finding{Code: health.TableUnfit, Text: "a"}, health.Finding{Code: health.TableUnfit, Text: "b"}, true},
	} {
		if got := sameFault(test.own, test.reported); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCheckShowsSQLOnItsOwn(t *testing.T) {
	t.Parallel()
	const sql = `alter table "a; b" set logged`
	for hint, want := range map[*problem.Remedy][2]string{
		problem.SQL(sql).Warn("rows are missing"):    {sql, "rows are missing"},
		problem.SQL(sql).Prefix("first add a key. "): {"first add a key. " + sql, ""},
	} {
		var report checkWriter
		checkItem{to: &report}.problem(health.Fail, fmt.Errorf("start: %w", &problem.Error{Text: "unlogged", Fix: hint}))
		if line := report.Lines[0]; line.Text != "start: unlogged" || line.Next.String() != want[0] || line.Hint.After(line.Next).String() != want[1] {
			t.Errorf("got %q, %q and %q, want %q", line.Text, line.Next, line.Hint, want)
		}
	}
}

func TestPublicationComesBeforeALostSlot(t *testing.T) {
	t.Parallel()
	for hadSlot, first := range map[bool]health.Code{true: health.Publication, false: health.SlotMissing} {
		var found list
		SlotSource{}.addFaults(&Facts{Slot: &slot.Info{}, HadSlot: hadSlot, SlotErr: slot.ErrNotFound, PublicationErr: catalog.ErrPublication}, &found, nil)
		if len(found) != 2 || found[0].Code != first {
			t.Errorf("had a slot: %t: got %v", hadSlot, found)
		}
	}
}
