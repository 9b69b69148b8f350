package contract

import (
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// These patterns select the differential tests in each language's own suite.
const (
	goIdioms     = "Idioms$"
	pythonIdioms = "test_idioms_*.py"
	springIdioms = "IdiomsIT"
)

// TestIdioms runs the tests that compare the frameworks' idioms in a handler with the same code in a request.
func TestIdioms(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	t.Run("Go", func(t *testing.T) {
		t.Parallel()
		testGoExample(t, "docs/examples/orm", "-run="+goIdioms, "./ent")
	})
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		files, err := filepath.Glob(filepath.Join(pythonTests, pythonIdioms))
		must.OK(t, err)
		if len(files) == 0 {
			t.Fatal("no file matches", pythonIdioms)
		}
		runPytest(t, files...)
	})
	t.Run("Spring", func(t *testing.T) {
		t.Parallel()
		runStarterTests(t, springIdioms, springIdioms)
	})
}
