package testkit

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestProgramSourcesExcludeTests(t *testing.T) {
	t.Parallel()
	paths, err := programSources()
	must.OK(t, err)
	for suffix, want := range map[string]bool{
		"/cmd/walpost/main.go":       true,
		"/outbox/schema.go":          true,
		"/sql/quarantine.sql":        true,
		"/checkpoint/sql/migrations": true,
		"/internal/relay":            false,
		"_test.go":                   false,
		".golden":                    false,
	} {
		got := slices.ContainsFunc(paths, func(path string) bool { return strings.HasSuffix(path, suffix) })
		if got != want {
			t.Errorf("a path ends in %s: %v, want %v", suffix, got, want)
		}
	}
}
