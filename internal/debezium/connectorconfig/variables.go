package connectorconfig

import (
	"bytes"
	"regexp"
	"strings"
)

// assignment is a line of a file of environment variables.
var assignment = regexp.MustCompile(`^(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)=(.*)$`)

// isVariables knows a file of environment variables for Debezium Server or for the
// image of a Connect worker: docker run --env-file, env_file of Docker Compose, or what
// a shell sources.
func isVariables(text []byte) bool {
	return regexp.MustCompile(`(?m)^\s*(export\s+)?(DEBEZIUM_SOURCE_[A-Z0-9_]+|(CONNECT_)?BOOTSTRAP_SERVERS)=`).Match(text)
}

// environment is that of one container.
type environment struct {
	compose bool              // Docker Compose replaces variables in it
	server  []pair            // keys of Debezium Server
	other   []pair            // whole names
	byName  map[string]string // of all
}

// readVariables gives what Debezium Server and a worker take from a file of variables.
func readVariables(data []byte) content {
	e := environment{}
	e.readFile(data)
	return content{connector: e.server, worker: e.worker()}
}

// readFile reads a file of variables. One that walpost does not know is no error: an expression
// may use it.
func (e *environment) readFile(data []byte) {
	shell := script.Match(data)
	line := 0
	for text := range bytes.Lines(data) {
		line++
		m := assignment.FindStringSubmatch(strings.TrimSpace(string(text)))
		if m == nil {
			continue
		}
		server := isServerVariable(m[1])
		value, replaces := unquoted(strings.TrimSpace(m[2]))
		switch {
		case !replaces && !shell || strings.HasPrefix(m[2], "'"):
		case command.MatchString(value): // only the shell knows the value
			value = variableIn(m[1], "", server)
		default:
			value = inQuotes.ReplaceAllStringFunc(value, func(found string) string {
				if found[0] == '\\' {
					return found[1:]
				}
				return interpolate(found, server)
			})
		}
		e.add(m[1], value, line)
	}
}

var (
	// script is a file that a shell reads, and not Docker.
	script = regexp.MustCompile(`^#!|(?m)^\s*export\s`)
	// command is one whose output a shell puts into a value.
	command = regexp.MustCompile(`\$\(|(?:^|[^\\])` + "`")
	// inQuotes is what a shell, and Docker Compose, replace in double quotes.
	inQuotes = regexp.MustCompile(`\\[\\$"` + "`]|" + composed.String())
)

// unquoted is a value as a shell and Docker Compose read it: without its quotes, and without
// the comment after it. In double quotes they replace variables.
func unquoted(value string) (text string, replaces bool) {
	if m := behindQuote.FindStringSubmatch(value); m != nil {
		value = m[1]
	}
	for _, quote := range []string{`"`, `'`} {
		if len(value) > 1 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
			return value[1 : len(value)-1], quote == `"`
		}
	}
	if at := remark.FindStringIndex(value); at != nil && !strings.ContainsAny(value[:1], `"'`) {
		value = value[:at[0]]
	}
	return strings.TrimSpace(value), false
}

// behindQuote is a comment after a value in quotes.
var behindQuote = regexp.MustCompile(`^("(?:[^"\\]|\\.)*"|'[^']*')\s+#`)

func (e *environment) add(name, value string, line int) {
	if e.byName == nil {
		e.byName = map[string]string{}
	}
	server := isServerVariable(name)
	if e.compose {
		value = interpolate(value, server)
	}
	e.byName[name] = value
	if server {
		e.server = append(e.server, pair{key: strings.ReplaceAll(strings.ToLower(name), "_", "."), value: value, line: line})
		return
	}
	e.other = append(e.other, pair{key: name, value: value, line: line})
}

// composed is what Docker Compose replaces: a variable, maybe with a default, or with what to say where it
// is not set.
var composed = regexp.MustCompile(`\$\$|\$\{(\w+)(?::?-(` + defaultText + `)|:?\?[^}]*)?\}|\$(\w+)`)

// defaultText is what stands for a variable that is not set; it can have a variable in it, with a default of its own.
const defaultText = `(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*`

// interpolate does to text what Docker Compose does, which has $$ for a dollar.
func interpolate(text string, server bool) string {
	return composed.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		m := composed.FindStringSubmatch(found)
		otherwise := m[2]
		if server {
			otherwise = interpolate(otherwise, server)
		}
		return variableIn(m[1]+m[3], otherwise, server)
	})
}

func isServerVariable(name string) bool {
	return serverVariable.MatchString(name) || strings.HasPrefix(name, "QUARKUS_")
}

// variableIn names a variable of the place where walpost runs, in a value of Debezium
// Server or of a worker. Debezium Server's expressions can have others in a default. Elsewhere such a default is none:
// the variable has to be set.
func variableIn(name, otherwise string, server bool) string {
	if !server && strings.Contains(otherwise, "$") {
		otherwise = ""
	}
	switch {
	case server && otherwise != "":
		return "${" + name + ":" + otherwise + "}"
	case server:
		return "${" + name + "}"
	case otherwise != "":
		return "${" + providerDefault + ":" + name + ":" + otherwise + "}"
	}
	return "${env:" + name + "}"
}

// The variables that the image of Debezium's worker knows beside CONNECT_*, with
// their defaults.
var workerVariables = map[string]string{
	"BOOTSTRAP_SERVERS": "", "GROUP_ID": "", "OFFSET_STORAGE_TOPIC": "", "KEY_CONVERTER": classJSON, "VALUE_CONVERTER": classJSON,
}

// worker gives the worker's settings, if the image of a Connect worker would make any of
// the variables: the name after CONNECT_, with dots; Confluent's makes _ of __ and - of
// ___.
func (e *environment) worker() []pair {
	_, confluent := e.byName["CONNECT_BOOTSTRAP_SERVERS"]
	_, debezium := e.byName["BOOTSTRAP_SERVERS"]
	if !confluent && !debezium {
		return nil
	}
	names := strings.NewReplacer("___", "-", "__", "_", "_", ".")
	pairs, set := []pair{}, map[string]bool{}
	for _, p := range e.other {
		name, ok := strings.CutPrefix(p.key, "CONNECT_")
		if !ok && debezium {
			_, ok = workerVariables[p.key]
		}
		if !ok || strings.HasPrefix(name, "LOG4J") || strings.HasPrefix(name, "PLUGIN_PATH") {
			continue
		}
		p.key = names.Replace(strings.ToLower(name))
		set[p.key] = true
		pairs = append(pairs, p)
	}
	for _, name := range []string{"KEY_CONVERTER", "VALUE_CONVERTER"} {
		if key := names.Replace(strings.ToLower(name)); debezium && !set[key] {
			pairs = append(pairs, pair{key: key, value: workerVariables[name]})
		}
	}
	return pairs
}
