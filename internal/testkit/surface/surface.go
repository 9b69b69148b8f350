// Package surface keeps lists of what users depend on, such as flags or JSON paths.
package surface

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// Keep compares the entries with a golden file that has one on each line. With update, it rewrites the file instead.
func Keep(t testing.TB, file string, entries []string, update bool) {
	t.Helper()
	if update && !t.Failed() { // a failed test may have missed entries
		lines := slices.Compact(slices.Sorted(slices.Values(entries)))
		must.OK(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
		return
	}
	text, err := os.ReadFile(file)
	must.OK(t, err)
	kept := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	removed := without(kept, entries)
	if len(removed) > 0 {
		t.Errorf("these entries of %s were removed or changed. Restore them, or put the upgrade step into CHANGELOG.md and run with -update:\n%s",
			file, strings.Join(removed, "\n"))
	}
	added := without(entries, kept)
	if len(added) > 0 {
		t.Errorf("%s lacks these entries. Run with -update to add them:\n%s", file, strings.Join(added, "\n"))
	}
}

// without returns the distinct entries of a that b lacks, sorted.
func without(a, b []string) []string {
	b = slices.Sorted(slices.Values(b))
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(a))), func(entry string) bool {
		_, found := slices.BinarySearch(b, entry)
		return found
	})
}
