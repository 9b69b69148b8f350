package hostile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// cgroups is a cgroup with the memory controller, in which the tests may make their own. Empty: there is none.
// The tests do not look for one: those of a machine belong to whoever manages it.
var cgroups = os.Getenv("WALPOST_TEST_CGROUP")

// limited gives a process a cgroup of its own, so that the kernel kills it when it needs more than most. Cached
// files do no harm there: the kernel drops them first. The process has to end before the cleanups of t that exist now.
func limited(t *testing.T, spec proc.Spec) proc.Spec {
	t.Helper()
	if cgroups == "" {
		return spec
	}
	group, err := os.MkdirTemp(cgroups, "walpost-")
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, os.Remove(group)) })
	set := func(name string, bytes int) bool {
		file := filepath.Join(group, name)
		if _, err := os.Stat(file); err != nil {
			return false
		}
		must.OK(t, os.WriteFile(file, fmt.Append(nil, bytes), 0))
		return true
	}
	switch {
	case set("memory.max", most):
		set("memory.swap.max", 0)
	case set("memory.limit_in_bytes", most): // version 1
		set("memory.memsw.limit_in_bytes", most)
	default:
		t.Fatalf("WALPOST_TEST_CGROUP: %s gives its children no memory controller", cgroups)
	}
	// The shell joins the cgroup before it becomes the process. So all memory of that counts.
	spec.Args = append([]string{"-c", `echo $$ > "$0" && exec "$@"`, filepath.Join(group, "cgroup.procs"), spec.Path}, spec.Args...)
	spec.Path = "/bin/sh"
	return spec
}

// limit says for the log what holds the relay to most.
func limit() string {
	if cgroups == "" {
		return "measured only: WALPOST_TEST_CGROUP is not set"
	}
	return fmt.Sprintf("under a hard limit of %d MB", most>>20)
}
