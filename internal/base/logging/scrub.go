package logging

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// mask is what a secret is replaced with.
const mask = "********"

type rule struct {
	pattern *regexp.Regexp
	to      string
}

// The patterns never change, so they are compiled once, when the package is
// loaded; compiling them per line would cost more than the line.
var rules = []rule{
	// postgres://user:password@host, up to the last @ of the word: a password
	// with an @ in it that should have been encoded goes whole.
	{regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://[^\s:/@]*):[^\s"'` + "`" + `]*@`), "$1:" + mask + "@"},
	// sasl.jaas.config holds user and password in a syntax of its own.
	{regexp.MustCompile(`(?i)(sasl\.jaas\.config\s*=\s*)[^\n]*|(sasl\.jaas\.config\s*:\s*)["']?\w+\.\w[^\n]*`), "${1}${2}" + mask},
	// {"password":"…"}
	{regexp.MustCompile(`(?i)("[\w.-]*(?:password|passwd|secret|token)"\s*:\s*)"(?:[^"\\]|\\.)*"`), `${1}"` + mask + `"`},
	// password=…, sslpassword='…', and password: … in a dump of settings
	{regexp.MustCompile(`(?i)\b([\w.-]*(?:password|passwd|secret|token|accesskey|amz-signature)\s*=\s*)(?:'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?|[^\s&'"` + "`" + `]+)`), "${1}" + mask},
	// alter role … password '…'
	{regexp.MustCompile(`(?i)\b(password\s+E?)'(?:[^'\\]|\\.|'')*'?`), "${1}" + mask},
	// Authorization: Bearer …
	{regexp.MustCompile(`(?i)\b(bearer|basic)\s+[A-Za-z0-9._~+/=-]{8,}`), "$1 " + mask},
	// A JWT, and Google's access token
	{regexp.MustCompile(`eyJ[\w-]+\.[\w-]+\.[\w-]*|\bya29\.[\w.-]{20,}`), mask},
	// The message of SASL PLAIN: NUL, user, NUL, password
	{regexp.MustCompile(`(\x00[^\x00\s]+\x00)[^\x00\n]+`), "${1}" + mask},
}

// triggers has a piece of each rule's match. A text with none of them needs no pattern.
var triggers = []string{"://", "jaas", "passw", "secret", "token", "accesskey", "amz-signature", "bearer", "basic", "eyj", "ya29.", "\x00"}

// Mask replaces what looks like a secret. It is the one scrubber: every output passes its text through it.
func Mask(text string) string {
	lower := strings.ToLower(text)
	if !slices.ContainsFunc(triggers, func(word string) bool { return strings.Contains(lower, word) }) {
		return text
	}
	for _, r := range rules {
		text = r.pattern.ReplaceAllString(text, r.to)
	}
	return text
}

// longest is how much of one text a line has: an id or an error may have megabytes.
const longest = 4000

// Scrub masks what looks like a secret in a text that came from elsewhere, and cuts it.
func Scrub(text string) string {
	size := len(text)
	text = Mask(text[:min(size, 2*longest)]) // what is cut must not be the end of a secret
	if size > longest {
		text = strings.ToValidUTF8(text[:min(len(text), longest)], "") + fmt.Sprintf("… (%d bytes)", size)
	}
	return text
}
