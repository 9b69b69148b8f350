package health

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// Advice returns a finding with a text and a hint.
func Advice[A problem.Advice](code Code, text string, hint A) Finding {
	return finding(code, text, hint)
}

// WithCommand returns the finding with a command as its next step.
func (f Finding) WithCommand(c walpost.Command) Finding {
	f.run(c)
	return f
}

// NeedOwner assigns the next step to the owner of the tables.
func (f *Finding) NeedOwner() { f.Role = byOwner }
