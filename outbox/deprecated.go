package outbox

// The deprecated fields are Error.Way, EventError.Way and SchemaOptions.UniqueVersions.

// withWay copies the hint to the deprecated field Way. Every Error with a hint passes through it.
func withWay(e *Error) *Error {
	e.Way = e.HintText
	return e
}

// setHint replaces the hint in both of its fields.
func (e *Error) setHint(hint string) { e.HintText, e.Way = hint, hint }
