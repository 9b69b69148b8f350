// Package manual takes code from the pages in docs, so that a test runs the text that readers copy.
//
// A test names a piece of code by a part of its text. It fails if the section has no such piece, or several different ones.
package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

var (
	headingLine = regexp.MustCompile(`^#+ (.*)$`)
	fencedBlock = regexp.MustCompile("(?ms)^( *)```(\\w*)\n(.*?)^ *```$")
	inlineCode  = regexp.MustCompile("`([^`]+)`")
	lineBreak   = regexp.MustCompile(` *\n *`)
)

// Section is the text between a heading and the next heading of any level, or one step or table row of that text.
type Section struct {
	Text string

	t    testing.TB
	name string
}

// Read returns a section of a page. The page's path is relative to docs, and the heading is given without its # signs.
func Read(t testing.TB, page, heading string) Section {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(docsDir(t), page))
	must.OK(t, err)
	text := textBelow(string(content), heading)
	if text == "" {
		t.Fatalf("%s has no section %q", page, heading)
	}
	return Section{Text: text, t: t, name: fmt.Sprintf("%s, section %q", page, heading)}
}

// Step returns the item with that number in the section's first numbered list.
func (s Section) Step(number int) Section {
	s.t.Helper()
	item := regexp.MustCompile(fmt.Sprintf(`(?m)^%d\. .*\n(?:(?: .*)?\n)*`, number))
	text := item.FindString(s.Text)
	if text == "" {
		s.t.Fatalf("%s has no step %d", s.name, number)
	}
	return Section{Text: text, t: s.t, name: fmt.Sprintf("%s, step %d", s.name, number)}
}

// Row returns the table row whose first cell contains part.
func (s Section) Row(part string) Section {
	s.t.Helper()
	row := regexp.MustCompile(`(?m)^\|[^|\n]*` + regexp.QuoteMeta(part) + `.*`)
	text := s.only("table row", row.FindAllString(s.Text, -1), part)
	return Section{Text: text, t: s.t, name: fmt.Sprintf("%s, row %q", s.name, part)}
}

// Blocks returns the fenced blocks in a language, or all of them for "", without the indentation of their list item.
func (s Section) Blocks(language string) []string {
	var blocks []string
	for _, match := range fencedBlock.FindAllStringSubmatch(s.Text, -1) {
		if language == "" || language == match[2] {
			indentation := regexp.MustCompile("(?m)^" + match[1])
			blocks = append(blocks, indentation.ReplaceAllString(match[3], ""))
		}
	}
	return blocks
}

// Block returns the fenced block that contains part.
func (s Section) Block(part string) string {
	s.t.Helper()
	return s.only("code block", s.Blocks(""), part)
}

// Line returns the line of a fenced block that contains part. A trailing backslash continues a line.
func (s Section) Line(part string) string {
	s.t.Helper()
	code := strings.ReplaceAll(strings.Join(s.Blocks(""), ""), "\\\n", "")
	return s.only("line of code", strings.Split(code, "\n"), part)
}

// Inline returns the code between backticks that equals part, or else contains it.
func (s Section) Inline(part string) string {
	s.t.Helper()
	var spans []string
	prose := fencedBlock.ReplaceAllString(s.Text, "")
	for _, match := range inlineCode.FindAllStringSubmatch(prose, -1) {
		spans = append(spans, lineBreak.ReplaceAllString(match[1], " "))
	}
	return s.only("inline code", spans, part)
}

// ResetCommand returns the manual's command that resets a consumer group's offsets, with the options that the section names.
func (s Section) ResetCommand() string {
	s.t.Helper()
	command := Read(s.t, "recipes.md", "Resetting a group's offsets").Block("--reset-offsets")
	return Fill(s.t, command, "OPTIONS", s.Inline("--group"))
}

// only returns the piece that equals part, or else the one piece that contains it.
func (s Section) only(kind string, pieces []string, part string) string {
	s.t.Helper()
	if part != "" && slices.Contains(pieces, part) {
		return part
	}
	var found []string
	for _, piece := range pieces {
		if strings.Contains(piece, part) && !slices.Contains(found, piece) {
			found = append(found, piece)
		}
	}
	if len(found) != 1 {
		s.t.Fatalf("%s: want one %s with %q, got %q", s.name, kind, part, found)
	}
	return found[0]
}

// Fill replaces placeholders in code, given as pairs of a placeholder and its value. Each placeholder must occur.
func Fill(t testing.TB, code string, pairs ...string) string {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(code, pair[0]) {
			t.Fatalf("no %q in:\n%s", pair[0], code)
		}
	}
	return strings.NewReplacer(pairs...).Replace(code)
}

// textBelow returns the lines from a heading to the next one. A comment in a fenced block is no heading.
func textBelow(page, heading string) string {
	var text strings.Builder
	var inSection, inBlock bool
	for line := range strings.SplitSeq(page, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inBlock = !inBlock
		}
		match := headingLine.FindStringSubmatch(line)
		isHeading := match != nil && !inBlock
		switch {
		case isHeading && inSection:
			return text.String()
		case isHeading:
			inSection = match[1] == heading
		case inSection:
			text.WriteString(line + "\n")
		}
	}
	return text.String()
}

// docsDir finds the folder docs beside the workspace file above the test's package.
func docsDir(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	must.OK(t, err)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return filepath.Join(dir, "docs")
		}
	}
	t.Fatal("no go.work above the test's package")
	return ""
}
