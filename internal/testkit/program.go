package testkit

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/race"
)

const module = "github.com/walpost/walpost/"

// Build builds a package of this repository, such as cmd/walpost.
func Build(t testing.TB, path, pkg string, flags ...string) {
	t.Helper()
	must.OK(t, BuildFor(context.Background(), path, pkg, flags...))
}

// BuildFor is Build for a program that is no test.
func BuildFor(ctx context.Context, path, pkg string, flags ...string) error {
	// Tables for a debugger take much of the linker's time. Stack traces and profiles do not need them.
	args := append([]string{"build", "-ldflags=-w", "-o", path}, flags...)
	if out, err := exec.CommandContext(ctx, "go", append(args, module+pkg)...).CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// BuildIn is BuildFor into a folder. It gives the path of the program, which has the name of the package.
func BuildIn(ctx context.Context, dir, pkg string) (string, error) {
	path := filepath.Join(dir, filepath.Base(pkg))
	return path, BuildFor(ctx, path, pkg)
}

// BaselineCommit is the commit whose documented behavior this checkout must keep. The upgrade tests, the benchmark
// and the rollout test compare with it.
const BaselineCommit = "d9273a200"

// ExtractCommit writes the files of one of this repository's commits into a folder, whose path must be absolute.
func ExtractCommit(ctx context.Context, dir, commit string) error {
	root, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("extract commit %s, which needs a Git clone: %w", commit, err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	archive := dir + ".tar"
	for _, command := range [][]string{
		{"git", "-C", strings.TrimSpace(string(root)), "archive", "--output", archive, commit},
		{"tar", "-x", "-f", archive, "-C", dir},
	} {
		if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("extract commit %s, which needs a clone with the whole history: %w\n%s", commit, err, out)
		}
	}
	return nil
}

// programs are built by the first test that wants them.
var programs struct {
	mu    sync.Mutex
	dir   string
	built map[string]error // by name in dir
}

// Program returns the path of a program of this repository. The test binaries of a run share one build.
func Program(t testing.TB, pkg string, flags ...string) string {
	t.Helper()
	needMain(t)
	programs.mu.Lock()
	defer programs.mu.Unlock()
	if programs.dir == "" {
		dir, err := os.MkdirTemp("", "walpost-programs-")
		must.OK(t, err)
		suite.onClose(func() error { return os.RemoveAll(dir) })
		programs.dir, programs.built = dir, map[string]error{}
	}
	name := strings.Join(append([]string{filepath.Base(pkg)}, flags...), "")
	path := filepath.Join(programs.dir, name)
	err, done := programs.built[name]
	if !done {
		err = copyOfBuild(context.Background(), path, pkg, flags)
		programs.built[name] = err
	}
	must.OK(t, err)
	return path
}

// copyOfBuild builds a program in the cache, where Go links it only if it is out of date, and copies it to path.
// The copy stays the same when another checkout replaces the cached program.
func copyOfBuild(ctx context.Context, path, pkg string, flags []string) error {
	cache, err := fetch.Open(proc.Self(), say)
	if err != nil {
		return err
	}
	cached := filepath.Join(cache.Dir, "program-"+filepath.Base(path))
	lock, err := proc.TakeLock(ctx, cached+".lock")
	if err != nil {
		return err
	}
	defer lock.Unlock()
	if err := BuildFor(ctx, cached, pkg, flags...); err != nil {
		return err
	}
	// Another process writes the copy: a test that forks while this one has it open would make it "text file busy".
	_, err = proc.Run(ctx, proc.Self(), proc.Env(), "cp", cached, path)
	return err
}

// RaceFlag is -race for what is built or tested for tests that have it.
func RaceFlag() []string {
	if race.Enabled {
		return []string{"-race"}
	}
	return nil
}
