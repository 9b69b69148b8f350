package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

var (
	update  = flag.Bool("update", false, "write the figures of the stored result into the README and docs/benchmarks.md")
	preview = flag.String("preview", "", "a result of -page whose figures TestFigures logs, instead of checking the pages")
)

// TestFigures checks that the README and the benchmarks page show the stored result.
func TestFigures(t *testing.T) {
	t.Parallel()
	for _, part := range []struct{ page, source, results string }{
		{"../../README.md", "figures/readme.tmpl", "results"},
		{"../../README.md", "figures/readme-packages.tmpl", "results/packages"},
		{"../../docs/benchmarks.md", "figures/benchmarks.tmpl", "results"},
		{"../../docs/benchmarks.md", "figures/growth.tmpl", "results/growth"},
		{"../../docs/benchmarks.md", "figures/packages.tmpl", "results/packages"},
	} {
		if *preview != "" {
			if part.results == "results" {
				text, err := renderFigures(part.source, *preview)
				must.OK(t, err)
				t.Log(text)
			}
			continue
		}
		stored, err := filepath.Glob(part.results + "/*.json")
		must.OK(t, err)
		if len(stored) != 1 {
			t.Fatalf("the stored results in %s are %q, want exactly one", part.results, stored)
		}
		want, err := renderFigures(part.source, stored[0])
		must.OK(t, err)
		checkFigures(t, part.page, part.source, want)
	}
}

// checkFigures compares the generated part of a page with want, or replaces it with -update.
func checkFigures(t *testing.T, page, source, want string) {
	t.Helper()
	begin, end := "<!-- Generated from test/bench/"+source+". -->\n\n", "\n<!-- End of the generated part. -->\n"
	text, err := os.ReadFile(page)
	must.OK(t, err)
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		t.Errorf("%s has no part between %q and %q", page, begin, end)
	case *update:
		must.OK(t, os.WriteFile(page, []byte(before+begin+want+end+after), 0o644))
	case got != want:
		t.Errorf("%s differs from the stored result; run this test with -update (-want +got):\n%s", page, cmp.Diff(want, got))
	}
}
