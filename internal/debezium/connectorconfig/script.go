package connectorconfig

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// maxObjects bounds how often a brace is looked at.
const maxObjects = 500

// replaced is a variable as variableIn writes it.
const replaced = `\$\{(?:env|` + providerDefault + `):[^}]*\}`

var (
	classKey = []byte("connector.class")
	// opening is a brace that a key follows, in whatever quotes.
	opening = regexp.MustCompile(`\{(?:\s|\\\r?\n)*\\?"`)
	// spliced is a variable for which a shell's text in single quotes is interrupted, or what Docker Compose has
	// replaced there.
	spliced = regexp.MustCompile(`'"?(\$[A-Za-z_][A-Za-z0-9_]*|\$\{[A-Za-z_][A-Za-z0-9_]*(?::?-` + defaultText + `)?\}|` + replaced + `)"?'`)
	// expanded is what a shell replaces in double quotes and in a here-document, or what Docker Compose has
	// replaced there.
	expanded = regexp.MustCompile(`\\[\\$"` + "`" + `]|` + replaced + `|\$[A-Za-z_][A-Za-z0-9_]*|\$\{[A-Za-z_][A-Za-z0-9_]*(?::?-` + defaultText + `)?\}`)
	// heredoc begins one. Without quotes around its end the shell replaces variables in it.
	heredoc = regexp.MustCompile(`<<-?[ \t]*(['"]?)([A-Za-z_][A-Za-z0-9_]*)[^\n]*\n`)
)

// quotedClass is the class as JSON has it, behind a brace and with a colon. Properties and ksqlDB have an
// equals sign.
var quotedClass = regexp.MustCompile(`(?s)\{(?:\s|\\\r?\n)*\\?["'](?:.*["'])?connector\.class\\?["']\s*:`)

// inText says that a connector may stand inside a script, a page, or a file of HTTP
// requests.
func inText(text []byte) bool { return quotedClass.Match(text) }

// bare is a variable that is the whole value of a key, without quotes.
var bare = regexp.MustCompile(`([^\\]"\s*:\s*)(\$` + bareName + `|'"?\$` + bareName + `"?')`)

const bareName = `(?:[A-Za-z_][A-Za-z0-9_]*|\{[^{}"]*\})`

// quoteBare makes JSON of text with such variables.
func quoteBare(text []byte) []byte { return bare.ReplaceAll(text, []byte(`${1}"${2}"`)) }

// words are a string for sh -c with JSON in single quotes. Docker Compose takes the double quotes away, and
// replaces no variables there.
var words = regexp.MustCompile(`'\s*\{\s*\\"`)

// commands are the texts of a YAML file that can register a connector, as the shell gets them.
func commands(data []byte, compose bool) []pair {
	parts := scalars(data, inText)
	for i := range parts {
		if !compose {
			break
		}
		text := interpolate(parts[i].value, false)
		if words.MatchString(text) {
			text = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, "$").Replace(text)
		}
		parts[i].value = text
	}
	return parts
}

// readText finds the objects with a connector inside other text. A part is a value with the line where it begins.
func readText(name string, parts []pair) (content, error) {
	var all []*node
	tries := 0
	for _, part := range parts {
		data := quoteBare([]byte(part.value))
		for i := 0; tries < maxObjects; tries++ {
			at := opening.FindIndex(data[i:])
			if at == nil || !bytes.Contains(data[i+at[0]:], classKey) {
				break
			}
			i += at[0]
			object, length := objectAt(data, i)
			if !bytes.Contains(object, classKey) {
				i++
				continue
			}
			// The lines before it are kept, as lines.
			lines := bytes.Repeat([]byte("\n"), part.line-1+bytes.Count(data[:i], []byte("\n")))
			n, err := readJSON(name, append(lines, object...))
			if err != nil {
				return content{}, err
			}
			all = append(all, n)
			i += length
		}
	}
	if len(all) == 0 {
		return content{}, &Error{Text: name + ": the connector in it is not valid JSON", Fix: problem.Plain(jsonFaults)}
	}
	f := newFinder(name)
	for _, n := range all {
		f.document(n, len(all) == 1)
	}
	if len(f.errs) > 0 {
		return content{}, f.errs
	}
	pairs, err := one(name, f.connectors)
	return content{connector: pairs, parameters: f.parameters, scripts: parts}, err
}

// objectAt gives the JSON object that begins at a brace, with the shell's variables as
// references to the environment, and how long its text is; nil: there is none.
func objectAt(data []byte, at int) (object []byte, length int) {
	rest := data[at:]
	inside := bytes.TrimLeft(rest[1:], " \t\r\n")
	if bytes.HasPrefix(inside, []byte(`\"`)) || bytes.HasPrefix(inside, []byte("\\\n")) { // in double quotes
		end := 1
		for end < len(rest) && rest[end] != '"' {
			if rest[end] == '\\' {
				end++
			}
			end++
		}
		end = min(end, len(rest))
		return whole(quoteBare(shell(rest[:end]))), end
	}
	for _, m := range heredoc.FindAllSubmatchIndex(data[:at], -1) {
		if end := endOf(data, m); end > at && m[2] == m[3] {
			return whole(shell(data[at:end])), end - at
		}
	}
	splice := func(m []byte) []byte { return shellVariable(bytes.Trim(m, `'"`)) }
	object = whole(spliced.ReplaceAllFunc(rest, splice))
	length = len(object)
	for _, m := range spliced.FindAllIndex(rest, -1) {
		if m[0] >= length {
			break
		}
		length += m[1] - m[0] - len(splice(rest[m[0]:m[1]]))
	}
	return object, length
}

// endOf is where a here-document ends; 0: nowhere. Inside YAML its end is indented.
func endOf(data []byte, m []int) int {
	end := regexp.MustCompile(`(?m)^[ \t]*` + string(data[m[4]:m[5]]) + `[ \t]*\r?$`).FindIndex(data[m[1]:])
	if end == nil {
		return 0
	}
	return m[1] + end[0]
}

// manifest begins a here-document with a resource of Kubernetes.
var manifest = regexp.MustCompile(`<<-?[ \t]*(['"]?)([A-Za-z_][A-Za-z0-9_]*)[^\n]*\n()(?:(?:(?:#|---)[^\n]*)?\n)*(?:apiVersion|kind):`)

// manifests are those of a script, each on the lines where it stands.
func manifests(data []byte) []byte {
	var b []byte
	last := 0
	for _, m := range manifest.FindAllSubmatchIndex(data, maxObjects) {
		if m[0] < last {
			continue
		}
		end := endOf(data, m)
		if end == 0 {
			break
		}
		text := data[m[6]:end]
		if m[2] == m[3] {
			text = shell(text)
		}
		b = append(b, bytes.Repeat([]byte("\n"), bytes.Count(data[last:m[0]], []byte("\n")))...)
		b = append(append(b, "---\n"...), text...)
		last = end
	}
	return b
}

// whole is the JSON object that a text begins with.
func whole(text []byte) []byte {
	var object json.RawMessage
	if json.NewDecoder(bytes.NewReader(text)).Decode(&object) != nil {
		return nil
	}
	return object
}

// shell undoes the quotes of a shell where it replaces variables.
func shell(text []byte) []byte {
	text = bytes.ReplaceAll(text, []byte("\\\n"), []byte("\n"))
	return expanded.ReplaceAllFunc(text, func(m []byte) []byte {
		if m[0] == '\\' {
			return m[1:]
		}
		return shellVariable(m)
	})
}

// shellVariable is $NAME, ${NAME} or ${NAME:-default} as a reference to the environment, or one that is there.
func shellVariable(text []byte) []byte {
	if bytes.HasPrefix(text, []byte("${env:")) || bytes.HasPrefix(text, []byte("${"+providerDefault+":")) {
		return text
	}
	name, otherwise, _ := strings.Cut(strings.TrimSuffix(strings.TrimLeft(string(text), "${"), "}"), "-")
	return []byte(variableIn(strings.TrimSuffix(name, ":"), otherwise, false))
}
