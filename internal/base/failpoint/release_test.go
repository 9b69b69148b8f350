package failpoint

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// build builds the program and returns its bytes and its symbols.
func build(t *testing.T, flags ...string) (program []byte, symbols string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "walpost")
	testkit.Build(t, path, "cmd/walpost", flags...)
	program, err := os.ReadFile(path)
	must.OK(t, err)
	table, err := exec.Command("go", "tool", "nm", path).Output()
	must.OK(t, err)
	return program, string(table)
}

// TestRelease: a program without the tag holds nothing of this package, neither
// as code nor as text. With the tag it holds all of it, which shows that the
// test looks for the right things.
func TestRelease(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	texts := []string{Env, "internal/base/failpoint."}
	for _, p := range Points() {
		texts = append(texts, p.Name)
	}
	for _, c := range []struct {
		flags []string
		want  bool
	}{{nil, false}, {[]string{"-tags", "failpoint"}, true}} {
		program, symbols := build(t, c.flags...)
		for _, text := range texts {
			if got := bytes.Contains(program, []byte(text)); got != c.want {
				t.Errorf("go build %v: contains %q: %v, want %v", c.flags, text, got, c.want)
			}
		}
		for _, symbol := range []string{"internal/base/failpoint.Points", "internal/base/failpoint.(*set).hit", "internal/base/failpoint.current"} {
			if got := strings.Contains(symbols, symbol); got != c.want {
				t.Errorf("go build %v: symbol %s: %v, want %v", c.flags, symbol, got, c.want)
			}
		}
		if !c.want && strings.Contains(symbols, "internal/base/failpoint") {
			t.Errorf("go build %v: symbols of this package:\n%s", c.flags, symbols)
		}
	}
}
