package watch

import (
	"maps"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot/catalog"
)

func TestOnlyLastingUpdatesSuggestASender(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		every  time.Duration
		counts []int64
		polled bool
		want   string // x for each reading with the note
	}{
		"steady":               {every: 10 * time.Second, counts: []int64{0, 5, 10, 15}, want: "...x"},
		"rare events":          {every: 10 * time.Second, counts: []int64{7, 8, 8, 8, 9, 9}, want: "....xx"},
		"only history":         {every: 10 * time.Second, counts: []int64{90, 90, 90, 90}, want: "...."},
		"late statistics":      {every: 5 * time.Second, counts: []int64{90, 95, 97, 99, 99, 99}, want: "......"},
		"history and one more": {every: time.Minute, counts: []int64{90, 91, 91}, want: "..."},
		"reset":                {every: time.Minute, counts: []int64{90, 91, 0, 0}, want: "...."},
		"sender after a reset": {every: time.Minute, counts: []int64{90, 0, 1, 2}, want: "...x"},
		"sender stops":         {every: time.Minute, counts: []int64{0, 1, 2, 2, 2, 2, 3}, want: "..xxx.."},
		"polling's marks":      {every: time.Minute, counts: []int64{0, 1, 2, 3}, polled: true, want: "...."},
	} {
		var w senderWatch
		var got string
		for i, count := range c.counts {
			w.observe(time.Unix(0, 0).Add(time.Duration(i)*c.every), map[string]int64{"public.box": count}, func(string) bool { return c.polled })
			got += map[int]string{0: ".", 1: "x"}[len(w.findings())]
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestOnlyTablesWithAConditionAreWatched(t *testing.T) {
	t.Parallel()
	var cfg config.Config
	cfg.Postgres.Tables = []config.Table{
		{Schema: "public", Name: "a"}, {Schema: "public", Name: "b", SnapshotCondition: "not sent"}, {Schema: "public", Name: "c", SnapshotCondition: "not sent"},
	}
	tables := []catalog.Table{{Schema: "public", Name: "a"}, {Schema: "public", Name: "b"}, {Schema: "public", Name: "c"}}
	got := withCondition(&cfg, tables, map[string]int64{"public.a": 1, "public.b": 2})
	if want := map[string]int64{"public.b": 2, "public.c": 0}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
