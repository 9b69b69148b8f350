// Package surface keeps lists of what users depend on, such as flags or JSON paths. A list can only grow.
package surface

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Keep compares today's entries with a file that has one on each line. An entry that only the file
// has fails the test, even with update. A new entry fails it too, unless update adds it to the file.
func Keep(t testing.TB, file string, entries []string, update bool) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	kept := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	if removed := without(kept, entries); len(removed) > 0 {
		t.Errorf("users depend on these entries of %s, which were removed or changed. Restore them, and add new ones beside them:\n%s",
			file, strings.Join(removed, "\n"))
	}
	added := without(entries, kept)
	if len(added) == 0 {
		return
	}
	if !update || t.Failed() {
		t.Errorf("%s lacks these entries. When nothing else fails, -update adds them, and every later release must keep them:\n%s",
			file, strings.Join(added, "\n"))
		return
	}
	kept = append(kept, added...)
	slices.Sort(kept)
	if err := os.WriteFile(file, []byte(strings.Join(kept, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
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
