package test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestDocsArchitecture: the page names files, and after some of them functions. Each is in its file.
func TestDocsArchitecture(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/architecture.md")
	must.OK(t, err)
	functions := 0
	for _, named := range regexp.MustCompile("`([a-z0-9_/]+\\.go)`((?:, `[A-Za-z0-9.]+`)*)").FindAllStringSubmatch(string(page), -1) {
		code, err := os.ReadFile(filepath.Join("..", named[1]))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, function := range regexp.MustCompile("[A-Za-z0-9.]+").FindAllString(strings.ReplaceAll(named[2], ", ", ""), -1) {
			functions++
			declared := "func " + function
			if receiver, method, ok := strings.Cut(function, "."); ok {
				declared = `func \(\w+ \*?` + receiver + `\) ` + method
			}
			if !regexp.MustCompile(`(?m)^` + declared + `\(`).Match(code) {
				t.Errorf("%s has no %s", named[1], function)
			}
		}
	}
	if functions < 20 {
		t.Errorf("%d functions found", functions)
	}
}

// TestDocsShowTheGORMExample checks that the examples' page has the code that TestGoLibraries runs.
func TestDocsShowTheGORMExample(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/examples/README.md")
	must.OK(t, err)
	source, err := os.ReadFile("../docs/examples/orm/gorm.go")
	must.OK(t, err)
	_, code, found := strings.Cut(string(source), "\n)\n\n")
	if !found || !strings.Contains(string(page), "```go\n"+code+"```") {
		t.Error("docs/examples/README.md differs from orm/gorm.go")
	}
}

// TestLinks: what a page points to is there, also the heading.
func TestLinks(t *testing.T) {
	t.Parallel()
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	links := 0
	for _, pattern := range []string{"../*.md", "README.md", "../docs/*.md", "../docs/reference/*.md", "../docs/examples/*.md", "../docs/examples/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		must.OK(t, err)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			must.OK(t, err)
			for _, m := range link.FindAllStringSubmatch(string(text), -1) {
				file, heading, _ := strings.Cut(m[1], "#")
				if strings.Contains(m[1], "://") {
					continue
				}
				links++
				target := page
				if file != "" {
					target = filepath.Join(filepath.Dir(page), file)
				}
				if _, err := os.Stat(target); err != nil {
					t.Errorf("%s: %s is not there", page, m[1])
				} else if heading != "" && !headings(t, target)[heading] {
					t.Errorf("%s: %s has no such heading", page, m[1])
				}
			}
		}
	}
	if links < 50 {
		t.Errorf("%d links found", links)
	}
}

// TestLinksInMessages checks the sections of the manual to which hints, alerts, the dashboard and the chart refer.
func TestLinksInMessages(t *testing.T) {
	t.Parallel()
	link := regexp.MustCompile(`(?:"([A-Z][^"\\\n]*)\\?" in )?(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	links := 0
	must.OK(t, filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		hasLinks := strings.HasSuffix(path, ".go") || strings.HasPrefix(filepath.ToSlash(path), "../deploy/")
		if err != nil || entry.IsDir() || !hasLinks || strings.HasSuffix(path, "_test.go") {
			return err
		}
		code, err := os.ReadFile(path)
		for _, m := range link.FindAllStringSubmatch(string(code), -1) {
			links++
			if names, heading := headings(t, "../"+m[2]), anchor(m[1]+m[3]); heading != "" && !names[heading] {
				t.Errorf("%s: there is no %s", path, m[0])
			}
		}
		return err
	}))
	if links < 50 {
		t.Errorf("%d links found", links)
	}
}

// headings returns the anchors of a page.
func headings(t *testing.T, page string) map[string]bool {
	text, err := os.ReadFile(page)
	must.OK(t, err)
	names := map[string]bool{}
	for line := range strings.SplitSeq(string(text), "\n") {
		if m := headingLine.FindStringSubmatch(line); m != nil {
			names[anchor(m[1])] = true
		}
	}
	return names
}

var (
	headingLine = regexp.MustCompile(`^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

func anchor(heading string) string {
	name := notInAnchor.ReplaceAllString(strings.ToLower(heading), "")
	return strings.ReplaceAll(name, " ", "-")
}
