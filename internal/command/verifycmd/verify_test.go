package verifycmd

import (
	"testing"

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
		"deleted rows":               {Result{Report: &verify.Report{Deleting: deleting}}, false, true},
		"deleted rows and a gap":     {Result{Report: &verify.Report{Deleting: deleting}, Gaps: gaps}, false, false},
		"deleted rows and a finding": {Result{Report: &verify.Report{Deleting: deleting, Counts: doubled}}, false, false},
	} {
		if proven, uncomparable := c.result.Proven(), c.result.Uncomparable(); proven != c.proven || uncomparable != c.uncomparable {
			t.Errorf("%s: proven %t, uncomparable %t", name, proven, uncomparable)
		}
	}
}
