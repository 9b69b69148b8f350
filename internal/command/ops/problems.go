package ops

import (
	"errors"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/health"
)

// Problems are errors that are printed one after the other, each with its hint.
type Problems []error

func (ps Problems) Error() string { return errors.Join(ps...).Error() }

// Errors returns the list.
func (ps Problems) Errors() []error { return ps }

// ProblemsOf turns findings into errors.
func ProblemsOf(found []health.Finding) (list Problems) {
	for _, f := range found {
		list = append(list, &Problem{f.Text, f.Hint})
	}
	return list
}

// Problem is a finding as an error.
type Problem struct{ Text, HintText string }

func (p *Problem) Error() string { return p.Text }

// Hint says what to do.
func (p *Problem) Hint() string { return p.HintText }

// GapProblem describes an open gap.
func GapProblem(g checkpoint.Gap) *Problem { return &Problem{g.String(), g.Hint()} }

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
