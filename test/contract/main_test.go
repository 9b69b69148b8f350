package contract

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
)

// root is that of the repository.
const root = "../.."

func TestMain(m *testing.M) {
	testkit.Main(m)
}

// program builds a package of this repository, with the race detector if the tests
// have it, and returns the path of the result.
func program(t *testing.T, pkg string) string {
	t.Helper()
	testkit.DependOn(t, root, "outbox", goLoop, goRunner, "docs/examples", "clients")
	return testkit.Program(t, pkg, testkit.RaceFlag()...)
}
