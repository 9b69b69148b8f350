package problem

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/walpost"
)

// Layout accompanies a rendered hint to another process, which restores the next step and the commands from it.
// People read the hint as it is, and pg_stat_activity has no room for a second copy. A Layout lists byte
// offsets with dots between them: the hint's end, the next step's end, and the start and end of each command.
type Layout string

// Layout returns the layout of r.String(), or "" if that is a single step without commands.
func (r *Remedy) Layout() Layout {
	commands, end := "", 0
	for _, p := range r.Text() {
		start := end
		end += len(p.String())
		if p.Code {
			commands += "." + strconv.Itoa(start) + "." + strconv.Itoa(end)
		}
	}
	next := len(r.Next().String())
	if next == end && commands == "" {
		return ""
	}
	return Layout(strconv.Itoa(end) + "." + strconv.Itoa(next) + commands)
}

// Restore returns the remedy of a received hint. The hint stays whole if the layout is missing, as from an older
// relay, or does not fit, as after a secret was masked.
func (l Layout) Restore(hint string) *Remedy {
	var at []int
	for field := range strings.SplitSeq(string(l), ".") {
		n, err := strconv.Atoi(field)
		if err != nil || n < 0 || n > len(hint) {
			return Plain(hint)
		}
		at = append(at, n)
	}
	if len(at)%2 != 0 || at[0] != len(hint) || !slices.IsSorted(at[2:]) {
		return Plain(hint)
	}
	rest := min(at[1]+len("; "), len(hint))
	r := restoreStep(hint, 0, at[1], at[2:]).Append(restoreStep(hint, rest, len(hint), at[2:]))
	if r.String() != hint {
		return Plain(hint)
	}
	return r
}

// restoreStep returns hint[from:to] as a step. commands has the starts and ends of the hint's commands.
func restoreStep(hint string, from, to int, commands []int) *Remedy {
	var t Text
	for span := range slices.Chunk(commands, 2) {
		if span[0] < from || span[1] > to {
			continue
		}
		t = append(t, Part{Words: hint[from:span[0]]}, CodePart(hint[span[0]:span[1]]))
		from = span[1]
	}
	return OneStep(Step{Do: append(t, Part{Words: hint[from:to]})})
}

// CodePart returns a command line that was stored or received. It is a Literal unless its subcommand is declared.
func CodePart(line string) Part {
	if c, ok := walpost.Parse(line); ok {
		return Part{Command: &c, Code: true}
	}
	return Part{Words: line, Code: true}
}

// MarshalText makes a remedy a string in JSON.
func (r *Remedy) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText reads a hint as a single step.
func (r *Remedy) UnmarshalText(hint []byte) error {
	*r = Remedy{Steps: []Step{{Do: words(string(hint))}}}
	return nil
}
