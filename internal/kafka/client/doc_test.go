package client

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestListedTestsExist checks that every entry in the list of kafka-go's behaviours names a test that exists.
func TestListedTestsExist(t *testing.T) {
	t.Parallel()
	read := func(path string) string {
		data, err := os.ReadFile(path)
		must.OK(t, err)
		return string(data)
	}
	_, list, _ := strings.Cut(read("doc.go"), "# Undocumented behaviour of kafka-go")
	entries := strings.Split(list, "//   - ")[1:]
	if len(entries) == 0 {
		t.Fatal("doc.go has no list")
	}
	reference := regexp.MustCompile(`(?:([\w/]+)\.)?(Test\w+)`)
	for _, entry := range entries {
		tests := reference.FindAllStringSubmatch(entry, -1)
		if len(tests) == 0 {
			t.Errorf("no test is named in %q", entry)
		}
		for _, test := range tests {
			dir := "."
			if test[1] != "" {
				dir = filepath.Join("../../..", test[1])
			}
			files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
			must.OK(t, err)
			if !slices.ContainsFunc(files, func(file string) bool { return strings.Contains(read(file), "\nfunc "+test[2]+"(") }) {
				t.Errorf("%s does not exist", test[0])
			}
		}
	}
}
