package surface

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }
func (r *recorder) Failed() bool          { return r.failed }

func TestKeep(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		today         string
		update, fails bool
		file          string
	}{
		{"c a a", false, false, "a\nc\n"},
		{"a b c", false, true, "a\nc\n"},
		{"a b c", true, false, "a\nb\nc\n"},
		{"a", false, true, "a\nc\n"},
		{"a", true, false, "a\n"},
		{"d a a", true, false, "a\nd\n"},
	} {
		file := filepath.Join(t.TempDir(), "list")
		must.OK(t, os.WriteFile(file, []byte("a\nc\n"), 0o644))
		r := &recorder{TB: t}
		Keep(r, file, strings.Fields(test.today), test.update)
		text, err := os.ReadFile(file)
		must.OK(t, err)
		if r.failed != test.fails || string(text) != test.file {
			t.Errorf("%+v: failed %v, file %q", test, r.failed, text)
		}
	}
}
