package event

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// consumersNames are the lists of headerNames in package outbox, which is another module, and does not export them.
func consumersNames(t *testing.T) (lists [][]string) {
	t.Helper()
	source, err := os.ReadFile("../../../outbox/message.go")
	must.OK(t, err)
	for _, m := range regexp.MustCompile(`(?m)^\t"\w+": +\{"(.+, .+)"\},$`).FindAllSubmatch(source, -1) {
		lists = append(lists, strings.Split(string(m[1]), `", "`))
	}
	if len(lists) < 6 {
		t.Fatalf("package outbox has only these names: %q", lists)
	}
	return lists
}

// TestMemberUnderAnotherName: a member never says to consumers what a column is there to say. It is
// published only where they read the column's header instead.
func TestMemberUnderAnotherName(t *testing.T) {
	t.Parallel()
	for _, names := range consumersNames(t) {
		for i, given := range names {
			for j, member := range names {
				for _, value := range []any{nil, "1"} {
					table := Table{Headers: []HeaderColumn{{Column: "it", Name: given}}}
					row := []column{{"event_id", 25, "e"}, {"aggregate_type", 25, "a"}, {"aggregate_id", 25, "i"}, {"event_type", 25, nil}, {"payload", 25, "p"},
						{"it", 25, value}, {"headers", 3802, `{"` + member + `": "2"}`}}
					hidden := value != nil && i < j
					switch {
					case names[0] == "aggregate_type": // it is never NULL
						table, hidden = Table{}, j > 0
					case given == "event_type":
						table, row = Table{}, with(row, column{given, 25, value})
					case slices.Contains(names, "event_type"):
						hidden = hidden && j > 0
					}
					// Applications send these two in the headers column, and the relay publishes such rows.
					exempt := member != given && (member == "ce_type" || member == "event-type")
					rel, c := setup(row...)
					err := plan(t, table, rel).Event(c, &Event{})
					if _, refused := errors.AsType[*Reject](err); refused == (hidden || exempt) {
						t.Errorf("member %s, where a column gives %s = %v: %v", member, given, value, err)
					}
				}
			}
		}
	}
}

// TestMemberWithoutAColumn: where no column gives the tenant or the version, a member may.
func TestMemberWithoutAColumn(t *testing.T) {
	t.Parallel()
	rel, c := setup(with(without(without(seedRow(), "aggregate_version"), "tenant_id"), column{"headers", 3802, `{"tenant": "a", "aggregateVersion": "1"}`})...)
	must.OK(t, plan(t, Table{}, rel).Event(c, &Event{}))
}
