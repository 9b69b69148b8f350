package testkit

import "testing"

// verdict records how a helper stops a test.
type verdict struct {
	testing.TB
	got string
}

func (v *verdict) Skipf(string, ...any)  { v.got = "skip" }
func (v *verdict) Fatalf(string, ...any) { v.got = "fail" }

func TestMissingToolFailsInCI(t *testing.T) {
	for _, c := range []struct{ tool, strict, without, want string }{
		{"sh", "1", "", ""},
		{"no-such-tool", "", "", "skip"},
		{"no-such-tool", "1", "", "fail"},
		{"no-such-tool", "1", "docker", "fail"},
		{"no-such-tool", "1", "docker,no-such-tool", "skip"},
	} {
		t.Setenv(strictEnv, c.strict)
		t.Setenv(withoutEnv, c.without)
		v := &verdict{TB: t}
		NeedTool(v, c.tool)
		if v.got != c.want {
			t.Errorf("%+v: got %q", c, v.got)
		}
	}
}
