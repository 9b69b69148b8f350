package testkit

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// DependOn ties the cached result of a test to the sources of the programs in cmd, and to more folders
// below the repository's root. "go test" tracks the files that a test accesses, but not those
// that TestMain or a child process reads.
//
// The folders of Go files are not tracked, since saving a test there changes them. A new Go file
// therefore counts only once an existing one changes too, as it does to call the new code.
func DependOn(t testing.TB, root string, more ...string) {
	t.Helper()
	must.OK(t, trackSources())
	DependOnFolders(t, root, "go.mod", "go.work")
	DependOnFolders(t, root, more...)
}

// DependOnFolders ties the cached result of a test to everything in some folders below root.
func DependOnFolders(t testing.TB, root string, folders ...string) {
	t.Helper()
	for _, folder := range folders {
		err := filepath.WalkDir(filepath.Join(root, folder), func(path string, _ fs.DirEntry, err error) error {
			if err == nil {
				_, err = os.Stat(path)
			}
			return err
		})
		must.OK(t, err)
	}
}

var trackSources = sync.OnceValue(func() error {
	paths, err := programSources()
	if err != nil {
		return err
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			return err
		}
	}
	return nil
})

// sourcesTemplate prints the files of a package of the workspace, whatever their build tags.
const sourcesTemplate = `{{if and .Module .Module.Main}}
{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{range .IgnoredGoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}
{{end}}`

// programSources lists the files from which the programs in cmd are built. It includes the folders
// that have only embedded files, because a pattern there can match a new file, such as a migration.
func programSources() ([]string, error) {
	list := exec.Command("go", "list", "-deps", "-f", sourcesTemplate, module+"cmd/...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the programs' sources: %w", err)
	}
	var paths []string
	seen := map[string]bool{}
	for path := range strings.SplitSeq(string(out), "\n") {
		if path == "" || strings.HasSuffix(path, "_test.go") {
			continue
		}
		paths = append(paths, path)
		folder := filepath.Dir(path)
		if !seen[folder] && filepath.Ext(path) != ".go" {
			paths = append(paths, folder)
		}
		seen[folder] = true
	}
	return paths, nil
}
