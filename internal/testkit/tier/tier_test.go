package tier

import (
	"flag"
	"testing"
)

// verdict records what Long does to a test.
type verdict struct {
	testing.TB
	result string
}

func (v *verdict) Fatalf(string, ...any) { v.result = "fails" }

func (v *verdict) Skipf(string, ...any) {
	if v.result == "runs" {
		v.result = "skips"
	}
}

func TestLongRunsTheChosenShard(t *testing.T) {
	short := flag.Lookup("test.short").Value
	before := short.String()
	t.Cleanup(func() { _ = short.Set(before) })
	if err := short.Set("false"); err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]string{"": "skips", "1": "runs", "gaps": "runs", "kafka": "skips", "gap": "fails"} {
		t.Setenv(Env, value)
		v := &verdict{TB: t, result: "runs"}
		Long(v, Gaps)
		if v.result != want {
			t.Errorf("with %q, a test of the shard gaps %s, but want that it %s", value, v.result, want)
		}
	}
}
