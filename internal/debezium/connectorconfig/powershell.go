package connectorconfig

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

var (
	// hashtable is PowerShell's form of a map, with a connector in it: @{ "key" = "value" }.
	hashtable = regexp.MustCompile(`@\{(?:[^@]|@[^{])*['"]connector\.class['"]\s*=`)
	// hashtableItem is one key with its value, and what may stand in front: in single quotes nothing is replaced.
	hashtableItem = regexp.MustCompile("^(?:[\\s;]|#[^\n]*\n)*" + `["']?([\w.-]+)["']?[ \t]*=[ \t]*(?:'((?:[^']|'')*)'|"((?:[^"` + "`]|`(?s:.)" + `)*)"|(\$?[\w:]+))`)
	hashtableEnd  = regexp.MustCompile("^(?:[\\s;]|#[^\n]*\n)*\\}")
	// powerVariable is what PowerShell replaces in double quotes.
	powerVariable = regexp.MustCompile("`(?s:.)|" + `\$\(([^()]*)\)|\$\{?(?:env:)?(\w+)\}?`)
)

// readHashtable reads a connector that a script of PowerShell makes JSON of.
func readHashtable(name string, data []byte) (content, error) {
	var all []candidate
	for _, found := range hashtable.FindAllIndex(data, maxObjects) {
		at, line := found[0]+len("@{"), 1+bytes.Count(data[:found[0]], []byte("\n"))
		var c candidate
		for {
			rest := data[at:min(at+maxExpanded, len(data))]
			if hashtableEnd.Match(rest) {
				break
			}
			m := hashtableItem.FindSubmatch(rest)
			if m == nil {
				return content{}, &Error{Text: place(name, pair{line: line}) + ": expected a key and a value", Fix: problem.Plain(`use "key" = "value", one per line`)}
			}
			at += len(m[0])
			line += bytes.Count(m[0], []byte("\n"))
			value := strings.ReplaceAll(string(m[2]), "''", "'") + powerText(string(m[3])) + powerText(string(m[4]))
			c.pairs = append(c.pairs, pair{key: string(m[1]), value: value, line: line})
		}
		all = append(all, c)
	}
	pairs, err := one(name, all)
	return content{connector: pairs}, err
}

// powerText gives text of PowerShell with its variables as references to the environment.
func powerText(text string) string {
	if text == "$true" || text == "$false" {
		return text[1:]
	}
	return powerVariable.ReplaceAllStringFunc(text, func(found string) string {
		if found[0] == '`' {
			return found[1:]
		}
		m := powerVariable.FindStringSubmatch(found)
		if m[2] == "" {
			return foreignReference("powershell", m[1])
		}
		return variableIn(m[2], "", false)
	})
}
