package stored

import "strings"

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

// Hint returns what to do about it, or "".
func (e Explanation) Hint() string {
	_, hint, _ := strings.Cut(string(e), hintSeparator)
	return hint
}
