package test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestImageContext: what .dockerignore lets through is enough for the Dockerfile. It needs
// no engine: the same files are built in a folder of their own.
func TestImageContext(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	context := dockerContext(t)
	dockerfile, err := os.ReadFile("../Dockerfile")
	must.OK(t, err)
	copied := regexp.MustCompile(`(?m)^COPY --from=build /src/(\S+)`).FindAllStringSubmatch(string(dockerfile), -1)
	if len(copied) == 0 || !strings.Contains(string(dockerfile), "\nCOPY . .\n") {
		t.Fatal("the Dockerfile copies in another way: the test proves nothing")
	}
	for _, name := range copied {
		if _, err := os.Stat(filepath.Join(context, name[1])); err != nil {
			t.Errorf("the image needs it: %v", err)
		}
	}
	if !regexp.MustCompile(`(?m)^ARG GO_IMAGE=\S+@sha256:[0-9a-f]{64}$`).Match(dockerfile) {
		t.Error("the image with the compiler is not named by its digest")
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", filepath.Join(t.TempDir(), "walpost"), "./cmd/walpost")
	build.Dir = context
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	licenses := exec.CommandContext(t.Context(), ".ci/licenses")
	licenses.Dir = context
	if out, err := licenses.CombinedOutput(); err != nil {
		t.Errorf(".ci/licenses: %v\n%s", err, out[max(len(out)-1000, 0):])
	}
}

// dockerContext is a folder with the files that "docker build" sends to the engine.
func dockerContext(t *testing.T) string {
	t.Helper()
	file, err := os.Open("../.dockerignore")
	must.OK(t, err)
	defer file.Close()
	patterns, err := ignorefile.ReadAll(file)
	must.OK(t, err)
	ignored, err := patternmatcher.New(patterns)
	must.OK(t, err)
	list := exec.CommandContext(t.Context(), "git", "ls-files", "--cached", "--others", "--exclude-standard", "-z")
	list.Dir = ".."
	names, err := list.Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	context := t.TempDir()
	for _, name := range strings.Split(strings.TrimRight(string(names), "\x00"), "\x00") {
		out, err := ignored.MatchesOrParentMatches(name)
		must.OK(t, err)
		if out {
			continue
		}
		content, err := os.ReadFile(filepath.Join("..", name))
		if os.IsNotExist(err) {
			continue // deleted, and not committed yet
		}
		must.OK(t, err)
		must.OK(t, os.MkdirAll(filepath.Join(context, filepath.Dir(name)), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(context, name), content, 0o755))
	}
	return context
}
