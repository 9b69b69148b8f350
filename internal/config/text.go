package config

import (
	"regexp"
	"strings"
)

const byteOrderMark = "\ufeff"

var trailingLines = regexp.MustCompile(`[\r\n][ \t\r\n]*$`)

// clean removes what editors add to a value: a byte order mark, the line ending and trailing
// empty lines. It is safe for passwords.
func clean(text string) string {
	return trailingLines.ReplaceAllString(strings.TrimPrefix(text, byteOrderMark), "")
}

// unquote removes one pair of quotes that encloses the whole text. "a"."b" has no such pair.
func unquote(text string) (inner string, ok bool) {
	if len(text) < 2 || text[0] != text[len(text)-1] || text[0] != '"' && text[0] != '\'' {
		return text, false
	}
	if inner = text[1 : len(text)-1]; strings.Contains(inner, text[:1]) {
		return text, false
	}
	return inner, true
}

// bare is clean for a value that cannot have spaces or quotes around it. Docker's --env-file and
// Kubernetes' args pass both on.
func bare(text string) string {
	text, _ = unquote(strings.TrimSpace(clean(text)))
	return text
}

var plainIdentifier = regexp.MustCompile(`^[\pL\pN_$-]+$`)

// meant returns the value that the text of a flag, variable or secret file stands for. Quotes and
// spaces are removed, except where they can belong to the value: there they stay, with a warning.
func (l *loader) meant(o *Option, text, place string) string {
	text = clean(text)
	trimmed := strings.TrimSpace(text)
	inner, quoted := unquote(trimmed)
	switch {
	case o.literal():
	case o.sql() && quoted && trimmed[0] == '"':
		if text = trimmed; plainIdentifier.MatchString(inner) {
			return text
		}
	default:
		return inner
	}
	switch {
	case quoted:
		l.note(place+": the quotes around the value are taken as part of it", "remove the quotes, unless they belong to the value")
	case trimmed != text:
		l.note(place+": the spaces around the value are taken as part of it", "remove the spaces, unless they belong to the value")
	case !o.Secret && strings.Contains(text, " #"):
		l.note(place+": the text after # is taken as part of the value", "put the comment on a line of its own")
	}
	return text
}

// literal reports whether any text is a valid value, so that nothing may be removed from it.
func (o *Option) literal() bool {
	return o.Secret && o.Name != dsnKey || o.Name == "postgres.publication"
}

// sql reports whether double quotes in the value are those of an SQL identifier.
func (o *Option) sql() bool {
	return o.Kind() == Tables || o.Name == "postgres.snapshot_order" || o.Name == "retention.condition"
}
