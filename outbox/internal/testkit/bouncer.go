package testkit

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// PgBouncer returns the program, which is fetched if necessary, and the folder for its LD_LIBRARY_PATH.
// Where it cannot be fetched, the test fails under .ci/run and is skipped otherwise.
func PgBouncer(t testing.TB) (program, libraries string) {
	t.Helper()
	paths, err := findPgBouncer()
	if err != nil {
		waived := slices.Contains(strings.Split(os.Getenv("WALPOST_TEST_WITHOUT"), ","), "pgbouncer")
		if os.Getenv("WALPOST_TEST_STRICT") == "" || waived {
			t.Skipf("needs pgbouncer: %v", err)
		}
		t.Fatalf("needs pgbouncer: %v", err)
	}
	program, libraries, _ = strings.Cut(paths, "\n")
	return program, libraries
}

var findPgBouncer = sync.OnceValues(func() (string, error) {
	if path, err := exec.LookPath("pgbouncer"); err == nil {
		return path, nil
	}
	root, err := repository()
	if err != nil {
		return "", err
	}
	cmd := exec.Command("go", "run", "./internal/testkit/serve", "fetch-pgbouncer")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
})
