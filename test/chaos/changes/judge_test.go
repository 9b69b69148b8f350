package changes

import (
	"maps"
	"slices"
	"testing"
	"time"
)

func at(second int64) time.Time { return time.Unix(second, 0) }

func TestJudge(t *testing.T) {
	t.Parallel()
	lose := func(h *history) { h.records = h.records[:2] }
	double := func(h *history) { h.records = append(h.records, h.records[2]) }
	swap := func(h *history) { slices.Reverse(h.records) }
	delay := func(h *history) { h.records[0].seen = at(30) }
	covering := []gap{{[]string{"b"}, 3, 30}}
	for _, c := range []struct {
		name  string
		fault func(*history)
		given history
		want  []kind
	}{
		{"all delivered", func(*history) {}, history{}, nil},
		{"lost", lose, history{}, []kind{missing}},
		{"lost in a gap", lose, history{gaps: covering}, nil},
		{"lost in a gap of all tables", lose, history{gaps: []gap{{nil, 0, 99}}}, nil},
		{"lost beside another table's gap", lose, history{gaps: []gap{{[]string{"c"}, 0, 99}}}, []kind{missing}},
		{"lost before a gap", lose, history{gaps: []gap{{nil, 4, 99}}}, []kind{missing}},
		{"lost after a gap", lose, history{gaps: []gap{{nil, 0, 29}}}, []kind{missing}},
		{"lost under a warning", lose, history{warnings: []period{{at(0), at(9)}}}, []kind{missing}},
		{"doubled", double, history{}, []kind{disordered}},
		{"doubled in a gap", double, history{gaps: covering}, []kind{disordered}},
		{"doubled under a warning", double, history{warnings: []period{{at(0), at(9)}}}, nil},
		{"doubled after a warning", double, history{warnings: []period{{at(0), at(2)}}}, []kind{disordered}},
		{"doubled before a warning", double, history{warnings: []period{{at(8), at(9)}}}, []kind{disordered}},
		{"doubled in a closed table", double, history{closedAfterKill: []string{"b"}}, nil},
		{"doubled beside a closed table", double, history{closedAfterKill: []string{"c"}}, []kind{disordered}},
		{"reordered in a closed table", swap, history{closedAfterKill: []string{"b"}}, []kind{disordered}},
		{"reordered", swap, history{}, []kind{disordered}},
		{"reordered under a warning", swap, history{warnings: []period{{at(0), at(9)}}}, nil},
		{"delayed", delay, history{}, []kind{delayed}},
		{"delayed by an outage", delay, history{interruptions: []period{{at(5), at(25)}}}, nil},
		{"delayed before an outage", delay, history{interruptions: []period{{at(15), at(30)}}}, []kind{delayed}},
		{"delayed after an outage", delay, history{interruptions: []period{{at(0), at(15)}}}, []kind{delayed}},
		{"delayed by three backfills", delay, history{interruptions: []period{{at(20), at(20)}, {at(10), at(10)}}}, nil},
		{"a changed table is delayed", func(h *history) { h.records[2].seen = at(30) }, history{}, nil},
		{"stalled to the end", func(h *history) { h.records = nil }, history{unfinished: true, ended: at(30)}, []kind{delayed}},
		{"payload lost", func(h *history) { h.records[2].value = "" }, history{}, []kind{missing, invented}},
		{"wrong key", func(h *history) { h.records[2].key = "x" }, history{}, []kind{missing, invented}},
	} {
		h := c.given
		h.events = []event{{"a#1", "a", untouched, 1, 10, at(1)}, {"b#2", "b", "b", 2, 20, at(2)}, {"b#3", "b", "b", 3, 30, at(3)}}
		h.records = []record{{"a", "a#1", at(2)}, {"b", "b#2", at(3)}, {"b", "b#3", at(4)}}
		c.fault(&h)
		if v := h.judge(10 * time.Second); !slices.Equal(slices.Sorted(maps.Keys(v.failures)), c.want) {
			t.Errorf("%s: got %v, want %v", c.name, v.failures, c.want)
		}
	}
}
