package judge

import (
	"slices"
	"testing"
)

func TestJudge(t *testing.T) {
	t.Parallel()
	j := New(6)
	for i, r := range []struct {
		key    string
		number int
		want   Verdict
	}{
		{"a", 3, First}, {"b", 2, First}, {"a", 1, Late}, {"a", 1, Repeat}, {"a", 3, Repeat}, {"a", 5, First}, {"a", 0, Stranger}, {"b", 7, Stranger},
	} {
		if got := j.Record(r.key, r.number); got != r.want {
			t.Errorf("record %d: verdict %d, want %d", i, got, r.want)
		}
	}
	if got := j.Missing(); !slices.Equal(got, []int{4, 6}) {
		t.Errorf("missing %v, want 4 and 6", got)
	}
	if got := []int{j.Count(First), j.Count(Late), j.Count(Repeat), j.Count(Stranger)}; !slices.Equal(got, []int{3, 1, 2, 2}) {
		t.Errorf("counts %v", got)
	}
}
