package logging

import (
	"encoding/base64"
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
	// harmless reports whether a match, given with its groups, is no secret. It may be nil.
	harmless func(groups []string) bool
}

// namePattern matches the places where "token=" and the like belong to a name: quoted identifiers in
// a SQL statement, in a qualified name or after their kind, and the names in walpost's commands and messages.
const namePattern = `\b(?:(?:grant|revoke) [a-z, ]+ on|(?:alter|create|drop) (?:publication|table|schema|index)) (?:[^;:"'=\n]*` + quotedName + `)+` +
	`|` + quotedName + `\.(?:` + quotedName + `|\w)|\.` + quotedName + `|\b(?:table|schema|publication|column) ` + quotedName +
	`|--(?:table|publication|event|aggregate|tenant|key)[ =](?:'[^']*'|\S+)|(?:^|\s)(?:(?:table|aggregate) [^\s"]+|event \S+ of\b)`

// quotedName matches a quoted identifier, but not a URL or a connection string.
const quotedName = `"[^"\s/?&;]*"`

// The patterns never change, so they are compiled once, when the package is
// loaded; compiling them per line would cost more than the line.
var rules = []rule{
	// postgres://user:password@host, up to the last @ of the word: a password
	// with an @ in it that should have been encoded goes whole.
	{regexp.MustCompile(`([A-Za-z][A-Za-z0-9+.-]*://[^\s:/@]*):[^\s"'` + "`" + `]*@`), "$1:" + mask + "@", nil},
	// sasl.jaas.config holds user and password in a syntax of its own.
	{regexp.MustCompile(`(?i)(sasl\.jaas\.config\s*=\s*)[^\n]*|(sasl\.jaas\.config\s*:\s*)["']?\w+\.\w[^\n]*`), "${1}${2}" + mask, nil},
	// {"password":"…"}
	{regexp.MustCompile(`(?i)("[\w.-]*(?:password|passwd|secret|token)"\s*:\s*)"(?:[^"\\]|\\.)*"`), `${1}"` + mask + `"`, nil},
	// password=…, sslpassword='…', and password: … in a dump of settings
	{regexp.MustCompile(`(?i)` + namePattern + `|\b([\w.-]*(?:password|passwd|secret|token|accesskey|amz-signature)\s*=\s*)(?:'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?|[^\s&'"` + "`" + `]+)`), "${1}" + mask, isName},
	// alter role … password '…'
	{regexp.MustCompile(`(?i)\b(password\s+E?)'(?:[^'\\]|\\.|'')*'?`), "${1}" + mask, isPlaceholder},
	// Authorization: Bearer …
	{regexp.MustCompile(`(?i)(?:(authorization(?:["':=\s[\\]|%3A)+|\\[nrt]|\\x01)|([\w.-]*))(bearer|basic)\s+([A-Za-z0-9._~+/=-]{8,})`), "${1}${2}${3} " + mask, isProse},
	// A JWT, and Google's access token
	{regexp.MustCompile(`eyJ[\w-]+\.[\w-]+\.[\w-]*|\bya29\.[\w.-]{20,}`), mask, nil},
	// The message of SASL PLAIN: NUL, user, NUL, password
	{regexp.MustCompile(`(\x00[^\x00\s]+\x00)[^\x00\n]+`), "${1}" + mask, nil},
}

// isName reports whether namePattern has matched, rather than a pair with a secret.
func isName(groups []string) bool { return groups[1] == "" }

// isPlaceholder reports whether the password is the one that hints leave to the reader.
func isPlaceholder(groups []string) bool { return groups[0] == groups[1]+"'...'" }

// isProse reports whether "basic" or "bearer" is an ordinary word, or the end of a name such as plans.basic.
func isProse(groups []string) bool {
	header, name, scheme, next := groups[1], groups[2], groups[3], groups[4]
	switch {
	case header != "":
		return false
	case strings.EqualFold(scheme, "basic"): // the credentials are user:password in base64, possibly truncated
		login, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(next, "=."))
		user, _, found := strings.Cut(string(login), ":")
		return !found || strings.ToValidUTF8(user, "") != user
	}
	return name != "" || scheme == "bearer" && strings.Trim(next, "abcdefghijklmnopqrstuvwxyz.") == ""
}

// apply masks the rule's matches in text, except the harmless ones.
func (r rule) apply(text string) string {
	if r.harmless == nil {
		return r.pattern.ReplaceAllString(text, r.to)
	}
	return r.pattern.ReplaceAllStringFunc(text, func(match string) string {
		if groups := r.pattern.FindStringSubmatch(match); groups != nil && r.harmless(groups) {
			return match
		}
		return r.pattern.ReplaceAllString(match, r.to)
	})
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
		text = r.apply(text)
	}
	return text
}

// longest is how much of one text a line has: an id or an error may have megabytes.
const longest = 4000

// Scrub masks what looks like a secret in a text that came from elsewhere, and cuts it.
func Scrub(text string) string {
	return truncate(Mask(text[:min(len(text), 2*longest)]), len(text)) // what is cut must not be the end of a secret
}

// truncate shortens a text whose original had size bytes to what a log line may hold.
func truncate(text string, size int) string {
	if size > longest {
		text = strings.ToValidUTF8(text[:min(len(text), longest)], "") + fmt.Sprintf("… (%d bytes)", size)
	}
	return text
}
