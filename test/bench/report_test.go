package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestOlderResultsAreRefused(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "old.json")
	must.OK(t, os.WriteFile(path, []byte(`{"machine": {"cpus": 2}, "rows": [], "ratios": {}, "floors": [{"value": 1}]}`), 0o600))
	if _, err := readReport(path); !errors.Is(err, errFormat) {
		t.Errorf("got %v, want %v", err, errFormat)
	}
}

func TestOnlyResultFilesLeaveACheckoutUnmodified(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, args := range [][]string{{"init"}, {"commit", "--allow-empty", "--no-gpg-sign", "-m", "first"}} {
		must.OK(t, exec.Command("git", append([]string{"-C", dir, "-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...).Run())
	}
	must.OK(t, os.MkdirAll(filepath.Join(dir, "test/bench/results"), 0o700))
	for _, file := range []string{"test/bench/results/new.json", "new.go"} {
		must.OK(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
		build, err := describeCheckout(t.Context(), filepath.Join(dir, "test"))
		must.OK(t, err)
		if len(build.Commit) < 40 || build.Modified != (file == "new.go") {
			t.Errorf("with %s: got %+v", file, build)
		}
	}
}

func TestAnonymousMemoryLeavesOutFiles(t *testing.T) {
	t.Parallel()
	got, err := parseMemory("VmHWM:\t 50 kB\nVmRSS:\t 45 kB\nRssAnon:\t 15 kB\nRssFile:\t 30 kB\n")
	must.OK(t, err)
	if want := (memory{resident: 50 << 10, anonymous: 20 << 10}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
