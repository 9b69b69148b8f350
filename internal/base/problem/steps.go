package problem

import (
	"cmp"

	"github.com/walpost/walpost/internal/base/walpost"
)

// Steps is a remedy in JSON, for another process or for a table. Each step is a list of parts.
type Steps [][]StepPart

// StepPart is either words or something that an operator types.
type StepPart struct {
	Text string `json:"text,omitempty"`
	Code string `json:"code,omitempty"`
}

// Export returns the steps and alternatives of r.
func (r *Remedy) Export() (steps Steps) {
	for _, step := range r.all() {
		var parts []StepPart
		for _, p := range step.Text() {
			switch last := len(parts) - 1; {
			case p.Code:
				parts = append(parts, StepPart{Code: p.String()})
			case last >= 0 && parts[last].Code == "":
				parts[last].Text += p.Words
			case p.Words != "":
				parts = append(parts, StepPart{Text: p.Words})
			}
		}
		steps = append(steps, parts)
	}
	return steps
}

// Remedy returns the remedy that was exported. Without steps, it returns hint as a single step.
func (steps Steps) Remedy(hint string) (r *Remedy) {
	for _, parts := range steps {
		var t Text
		for _, p := range parts {
			if t = append(t, Part{Words: p.Text}); p.Code != "" {
				t = append(t, CodePart(p.Code))
			}
		}
		r = r.Append(OneStep(Step{Do: t}))
	}
	return cmp.Or(r, Plain(hint))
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
