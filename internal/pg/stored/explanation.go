package stored

import (
	"strings"

	"github.com/walpost/walpost/internal/base/lazyregexp"
	"github.com/walpost/walpost/internal/base/problem"
)

// Explanation is an error's message and hint in one column: "cause; hint". The hint is optional. Either part
// may contain the separator, and the first one counts, so the end of a cause can appear in Hint.
type Explanation string

const hintSeparator = "; "

// Explain joins a cause and a hint, which may be empty.
func Explain(cause, hint string) Explanation {
	if hint == "" {
		return Explanation(cause)
	}
	return Explanation(cause + hintSeparator + hint)
}

// Cause returns what went wrong.
func (e Explanation) Cause() string {
	cause, _, _ := strings.Cut(string(e), hintSeparator)
	return cause
}

var quotedCommand = lazyregexp.New(`"walpost (?:'[^']*'|[^"])+"`)

// Remedy returns the hint as a single step, in which the quoted commands are values again.
func (e Explanation) Remedy() *problem.Remedy {
	hint, from := e.Hint(), 0
	var t problem.Text
	for _, at := range quotedCommand.FindAllStringIndex(hint, -1) {
		t = append(t, problem.Part{Words: hint[from : at[0]+1]}, problem.CodePart(hint[at[0]+1:at[1]-1]))
		from = at[1] - 1
	}
	return problem.OneStep(problem.Step{Do: append(t, problem.Part{Words: hint[from:]})})
}

// Hint returns what to do about it, or "".
func (e Explanation) Hint() string {
	_, hint, _ := strings.Cut(string(e), hintSeparator)
	return hint
}
