package quickstart

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// block is a fenced block of a page.
type block struct {
	file     string
	kind     string // sh or text
	terminal string
	text     string
	line     int // on which it begins
}

func (b block) String() string { return fmt.Sprintf("%s:%d", b.file, b.line) }

var heading = regexp.MustCompile(`^# Terminal (\d+)\n`)

// parse gives the blocks of a page in order. A block of text without a terminal
// of its own belongs to that of the commands before it.
func parse(file, page string) ([]block, error) {
	var blocks []block
	var open *block
	terminal := ""
	line := 0
	for text := range strings.Lines(page) {
		line++
		kind, fence := strings.CutPrefix(strings.TrimSpace(text), "```")
		switch {
		case fence && open == nil:
			open = &block{file: file, kind: kind, line: line}
		case fence:
			if match := heading.FindStringSubmatch(open.text); match != nil {
				open.terminal, open.text = match[1], open.text[len(match[0]):]
			}
			switch {
			case open.kind == "sh" && open.terminal == "":
				return nil, fmt.Errorf("%s: commands without a terminal: begin with # Terminal N", open)
			case open.kind == "sh":
				terminal = open.terminal
			case open.kind == "text" && open.terminal == "":
				open.terminal = terminal
			case open.kind != "text":
				return nil, fmt.Errorf("%s: nothing checks a block of %q: use sh or text", open, open.kind)
			}
			blocks = append(blocks, *open)
			open = nil
		case open != nil:
			open.text += text
		}
	}
	if open != nil {
		return nil, fmt.Errorf("%s: the block does not end", open)
	}
	return blocks, nil
}

// page reads a file, given by its path in the repository.
func page(t *testing.T, file string) []block {
	t.Helper()
	text, err := os.ReadFile("../../" + file)
	must.OK(t, err)
	blocks, err := parse(file, string(text))
	must.OK(t, err)
	return blocks
}

func TestParseRefuses(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ page, want string }{
		"no terminal": {"```sh\nls\n```\n", "docs/quickstart.md:1: commands without a terminal: begin with # Terminal N"},
		"unchecked":   {"\n```json\n{}\n```\n", `docs/quickstart.md:2: nothing checks a block of "json": use sh or text`},
		"no end":      {"```text\nx\n", "docs/quickstart.md:1: the block does not end"},
	} {
		if _, err := parse(quickstart, tc.page); err == nil || err.Error() != tc.want {
			t.Errorf("%s: got %v, want %s", name, err, tc.want)
		}
	}
}
