package command

import (
	"errors"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/health"
)

// Problems are errors that are printed one after the other, each with its hint.
type Problems []error

func (ps Problems) Error() string { return errors.Join(ps...).Error() }

// Errors returns the list.
func (ps Problems) Errors() []error { return ps }

// ProblemsOf turns findings into errors.
func ProblemsOf(found []health.Finding) (list Problems) {
	for _, f := range found {
		list = append(list, problem.New(f.Text, f.Hint))
	}
	return list
}

// EarlierEffect warns before a step that applies an event of which the consumer's tables have no trace.
const EarlierEffect = "an event from before the consumer's first start may have had its effect through an earlier client, so check the consumer's own data"

// GapProblem describes an open gap.
func GapProblem(g checkpoint.Gap) error { return problem.New(gaphint.Describe(g), gaphint.Remedy(g)) }
