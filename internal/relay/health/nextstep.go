package health

import (
	"strings"

	"github.com/walpost/walpost/internal/base/lazyregexp"
)

// The lengths of a next step, in words. A quoted command counts as one.
const (
	shortStep = 20 // further clauses are kept up to this length
	longStep  = 30 // the limit of a single clause
)

// followHint is the next step if a hint begins with a longer procedure.
const followHint = "follow the steps in the hint"

var (
	quoted    = lazyregexp.New(`"[^"]*"|\B'[^']*'|\$\$.*?\$\$`)
	clauseEnd = lazyregexp.New(`[.;] |\.?$`)
	// endsStep matches the end of a sentence, or the beginning of an alternative.
	endsStep = lazyregexp.New(`^(\.|; (or|if)\b)`)
	// continuesStep matches a clause without which the step would be incomplete, such as the next statement of a script.
	continuesStep = lazyregexp.New(`^; (then|otherwise|alter|begin|commit|create|delete|drop|grant|insert|revoke|select|set|update)\b`)
	// describesRecover matches a step that only says what recover does.
	describesRecover = lazyregexp.New(`^(if [^,"]*, )?"walpost recover" [^;"]*backfills[^;"]*(; preview it with --plan)?$`)
	// prerequisite matches something that must be done before the step that the hint begins with.
	prerequisite = lazyregexp.New(`\bfirst( run:|[.,]|$)`)
)

// FirstStep returns the beginning of a hint's first sentence, without its alternatives. It works on text because hints
// also come from stored gaps and from relays of other releases.
func FirstStep(hint string) string {
	masked := quoted.ReplaceAllStringFunc(hint, func(s string) string { return strings.Repeat("x", len(s)) })
	step, limit := followHint, longStep
	for _, at := range clauseEnd.FindAllStringIndex(masked, -1) {
		before, after := masked[:at[0]], masked[at[0]:]
		inParentheses := strings.Count(before, "(") > strings.Count(before, ")")
		if inParentheses || strings.HasSuffix(before, "..") || continuesStep.MatchString(after) || prerequisite.MatchString(after) {
			continue
		}
		if len(strings.Fields(before)) > limit {
			break
		}
		step, limit = hint[:at[0]], shortStep
		if endsStep.MatchString(after) {
			break
		}
	}
	return step
}

// HintAfter returns what a hint adds to a next step that has already been shown.
func HintAfter(next, hint string) string {
	step := FirstStep(hint)
	rest, found := strings.CutPrefix(hint, step)
	describesNext := strings.HasPrefix(next, "walpost recover") && describesRecover.MatchString(step)
	if found && (step == next || describesNext || strings.HasSuffix(step, `"`+next+`"`)) {
		return strings.TrimLeft(rest, ".; ")
	}
	return hint
}
