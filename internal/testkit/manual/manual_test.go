package manual

import (
	"strings"
	"testing"
)

// page has an apostrophe for each backtick.
const page = `# Title

## Steps

1. Run 'tool stop --plan', then 'tool stop'.
2. Run this, or 'tool start
   --slowly':

   '''sql
   select 1
     from t;
   '''

Then:

'''sh
# a comment
tool one \
  --flag
tool two
'''

### Other

'tool start --other'
`

func TestSection(t *testing.T) {
	t.Parallel()
	s := Section{t: t, Text: textBelow(strings.ReplaceAll(page, "'", "`"), "Steps")}
	for _, c := range []struct{ name, got, want string }{
		{"an equal span", s.Inline("tool stop"), "tool stop"},
		{"a wrapped span", s.Inline("start"), "tool start --slowly"},
		{"a step's span", s.Step(2).Inline("tool"), "tool start --slowly"},
		{"a step's block", s.Step(2).Block(""), "select 1\n  from t;\n"},
		{"a continued line", s.Line("one"), "tool one   --flag"},
		{"a placeholder", Fill(t, s.Line("two"), "two", "three"), "tool three"},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, c.got, c.want)
		}
	}
}
