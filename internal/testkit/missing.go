package testkit

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const (
	strictEnv  = "WALPOST_TEST_STRICT"
	withoutEnv = "WALPOST_TEST_WITHOUT"
)

// Missing stops a test that lacks a tool. It fails the test under .ci/run, which sets
// WALPOST_TEST_STRICT, unless WALPOST_TEST_WITHOUT lists the tool. Otherwise it skips the test.
func Missing(t testing.TB, tool string, cause error) {
	t.Helper()
	waived := slices.Contains(strings.Split(os.Getenv(withoutEnv), ","), tool)
	if os.Getenv(strictEnv) == "" || waived {
		t.Skipf("needs %s: %v", tool, cause)
	} else {
		t.Fatalf("needs %s: %v\nInstall it, or set %s=%s to skip its tests.", tool, cause, withoutEnv, tool)
	}
}

// NeedTool returns the path of a program on PATH, or calls Missing.
func NeedTool(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(t, name, err)
	}
	return path
}
