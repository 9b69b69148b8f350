package problem

import (
	"slices"

	"github.com/walpost/walpost/internal/base/walpost"
)

// Step is one thing that an operator does. It is only ever shown whole.
type Step struct {
	If      string           // the condition for Do
	Do      Text             // the instruction
	Else    Text             // the instruction if the condition is false
	Warning Text             // what the operator must know beforehand
	Run     *walpost.Command // the command, if Do only names or describes it
	SQL     string           // the statement, if Do is nothing else
}

// Text returns the step with its condition and its warning.
func (s Step) Text() Text {
	t := s.Do
	if s.If != "" {
		t = slices.Concat(words("if "+s.If+", "), t)
	}
	return t.followedBy(s.Else).followedBy(s.Warning)
}

// Remedy is what to do about a problem, and a hint is its rendering. A Remedy is immutable, and nil is the empty one.
//
//	problem.If("the slot is lost", "run %q", walpost.Recover).Warn("the stream waits meanwhile").Or("or drop slot %s", name)
//
// Formats are those of package fmt, without argument indexes. A text that begins with a capital letter is rendered
// as a new sentence, one that begins with a comma continues the clause, and any other follows a semicolon.
type Remedy struct {
	Steps        []Step // in order; the first is the next step
	Alternatives []Step
}

// Flags adds the flags that select a relay to a command.
type Flags func(walpost.Command) walpost.Command

// OneStep returns the remedy that consists of a step, or nil if the step is empty.
func OneStep(s Step) *Remedy {
	if s.Do.String() == "" {
		return nil
	}
	return &Remedy{Steps: []Step{s}}
}

// Plain returns a hint without structure as a single step.
func Plain(hint string) *Remedy { return OneStep(Step{Do: words(hint)}) }

// Do begins a remedy with an instruction.
func Do(format string, args ...any) *Remedy { return OneStep(Step{Do: textf(format, args...)}) }

// If begins a remedy with an instruction that has a condition.
func If(condition, format string, args ...any) *Remedy {
	return OneStep(Step{If: condition, Do: textf(format, args...)})
}

// Run begins a remedy with a command that can be pasted into a shell.
func Run(c walpost.Command) *Remedy { return Describe("%s", c) }

// Describe begins a remedy with a step that adds nothing essential to its command. After can omit such a step.
func Describe(format string, c walpost.Command) *Remedy {
	return OneStep(Step{Do: textf(format, c), Run: &c})
}

// SQL begins a remedy with a statement that can be pasted into psql.
func SQL(statement string) *Remedy {
	return OneStep(Step{Do: textf("%s", Literal(statement)), SQL: statement})
}

// Else gives the first step its other branch. The text begins with its own "otherwise" or condition.
func (r *Remedy) Else(format string, args ...any) *Remedy {
	r = r.clone()
	r.Steps[0].Else = textf(format, args...)
	return r
}

// Warn adds a warning to the first step.
func (r *Remedy) Warn(format string, args ...any) *Remedy {
	r = r.clone()
	r.Steps[0].Warning = r.Steps[0].Warning.followedBy(textf(format, args...))
	return r
}

// Prefix puts an introduction before the first step.
func (r *Remedy) Prefix(format string, args ...any) *Remedy {
	r = r.clone()
	r.Steps[0] = Step{Do: slices.Concat(textf(format, args...), r.Steps[0].Text())}
	return r
}

// Then appends a later step or a remark.
func (r *Remedy) Then(format string, args ...any) *Remedy { return r.Append(Do(format, args...)) }

// Append appends the steps of another remedy. After an alternative, they continue that alternative.
func (r *Remedy) Append(more *Remedy) *Remedy {
	switch {
	case r == nil:
		return more
	case r.Alternatives != nil:
		return &Remedy{r.Steps, slices.Concat(r.Alternatives, more.all())}
	}
	return &Remedy{Steps: slices.Concat(r.Steps, more.all())}
}

// Or appends an alternative.
func (r *Remedy) Or(format string, args ...any) *Remedy { return r.OrElse(Do(format, args...)) }

// OrElse appends another remedy as an alternative.
func (r *Remedy) OrElse(other *Remedy) *Remedy {
	if r == nil {
		return other
	}
	return &Remedy{r.Steps, slices.Concat(r.Alternatives, other.all())}
}

// First returns the first step, which is empty for nil.
func (r *Remedy) First() Step {
	if r == nil {
		return Step{}
	}
	return r.Steps[0]
}

// Next returns the first step as a remedy of its own.
func (r *Remedy) Next() *Remedy { return OneStep(r.First()) }

// After returns what r adds to a next step that is already shown, or known not to apply.
func (r *Remedy) After(next *Remedy) *Remedy {
	first, shown := r.First(), next.First()
	describes := first.Run != nil && shown.Run != nil && shown.Run.Extends(*first.Run) && first.Warning == nil && first.Else == nil
	if !describes && first.Text().String() != next.String() {
		return r
	}
	if steps := r.all(); len(steps) > 1 {
		return &Remedy{Steps: steps[1:]}
	}
	return nil
}

// With returns the remedy with completed commands. flags may be nil.
func (r *Remedy) With(flags Flags) *Remedy {
	if r == nil || flags == nil {
		return r
	}
	r = r.clone()
	for _, steps := range [][]Step{r.Steps, r.Alternatives} {
		for i, s := range steps {
			steps[i] = Step{If: s.If, Do: s.Do.with(flags), Else: s.Else.with(flags), Warning: s.Warning.with(flags), SQL: s.SQL}
			if s.Run != nil {
				steps[i].Run = new(flags(*s.Run))
			}
		}
	}
	return r
}

// Text returns all steps and alternatives.
func (r *Remedy) Text() (t Text) {
	for _, s := range r.all() {
		t = t.followedBy(s.Text())
	}
	return t
}

func (r *Remedy) String() string { return r.Text().String() }

func (r *Remedy) all() []Step {
	if r == nil {
		return nil
	}
	return slices.Concat(r.Steps, r.Alternatives)
}

// clone returns a copy that has a first step, and whose steps can be changed.
func (r *Remedy) clone() *Remedy {
	if r == nil {
		return &Remedy{Steps: make([]Step, 1)}
	}
	return &Remedy{slices.Clone(r.Steps), slices.Clone(r.Alternatives)}
}
