package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) {
	if os.Getenv(consumerVariable) != "" {
		os.Exit(consumerProcess())
	}
	testkit.Main(m)
}

// binary builds cmd/walpost: with the race detector if the tests have it, or
// always without.
func binary(t *testing.T, plain bool) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	testkit.DependOn(t, "../..")
	if plain {
		return testkit.Program(t, "cmd/walpost")
	}
	return testkit.Program(t, "cmd/walpost", testkit.RaceFlag()...)
}

// newFile makes an empty file, which a stall waits for the end of.
func newFile(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "stall")
	must.OK(t, os.WriteFile(file, nil, 0o600))
	return file
}

func itoa(n int) string { return string([]byte{byte('0' + n/10), byte('0' + n%10)}) }

// value is what a status has, or the empty string.
func value(p *string) string {
	if p == nil {
		return ""
	}
	return *p
}
