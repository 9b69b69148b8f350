package cli

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// SingleSpaced replaces each run of white space with one space.
func SingleSpaced(s string) string { return strings.Join(strings.Fields(s), " ") }

// Printable returns a key or header for a terminal, quoted if it is not plain text.
func Printable(b []byte) string {
	if s := string(b); utf8.ValidString(s) && strconv.Quote(s) == `"`+s+`"` {
		return s
	}
	return strconv.Quote(string(b))
}
