package problem

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/walpost"
)

// Text is prose in which commands are still values.
type Text []Part

// Part is either words or a command.
type Part struct {
	Words   string
	Command *walpost.Command
	Code    bool // it is a Command or a Literal
}

// Literal is a format's argument that an operator types as it is, such as SQL or another program's command.
type Literal string

func (p Part) String() string {
	if p.Command != nil {
		return p.Command.String()
	}
	return p.Words
}

func (t Text) String() string {
	var b strings.Builder
	for _, p := range t {
		b.WriteString(p.String())
	}
	return b.String()
}

func words(s string) Text { return Text{{Words: s}} }

// textf formats like fmt.Sprintf, without argument indexes. A walpost.Command stays a value, which %q puts in
// double quotes, and so do the commands of a *Remedy.
func textf(format string, args ...any) (t Text) {
	if false {
		_ = fmt.Sprintf(format, args...) // makes "go vet" check the callers
	}
	for {
		before, rest, _ := strings.Cut(format, "%")
		t = append(t, Part{Words: before})
		end := strings.IndexAny(rest, "%dfqsv") + 1
		verb := "%" + rest[:end]
		switch {
		case verb == "%%":
			t = append(t, Part{Words: "%"})
		case end == 0, len(args) == 0:
			return append(t, Part{Words: format[len(before):]})
		default:
			t = append(t, formatArg(verb, args[0])...)
			args = args[1:]
		}
		format = rest[end:]
	}
}

func formatArg(verb string, arg any) Text {
	switch arg := arg.(type) {
	case *Remedy:
		return arg.Text()
	case Literal:
		return Text{{Words: string(arg), Code: true}}
	case walpost.Command:
		if verb == "%q" {
			return Text{{Words: `"`}, {Command: &arg, Code: true}, {Words: `"`}}
		}
		return Text{{Command: &arg, Code: true}}
	}
	return words(fmt.Sprintf(verb, arg))
}

// followedBy appends a clause or a sentence, with the punctuation that Remedy describes.
func (t Text) followedBy(next Text) Text {
	switch s := next.String(); {
	case s == "":
		return t
	case t == nil:
		return next
	case s[0] == ',':
		return slices.Concat(t, next)
	case 'A' <= s[0] && s[0] <= 'Z':
		return slices.Concat(t, words(". "), next)
	}
	return slices.Concat(t, words("; "), next)
}

// with returns a copy in which flags has completed each command.
func (t Text) with(flags Flags) Text {
	t = slices.Clone(t)
	for i, p := range t {
		if p.Command != nil {
			t[i].Command = new(flags(*p.Command))
		}
	}
	return t
}
