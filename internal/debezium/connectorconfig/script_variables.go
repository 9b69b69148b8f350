package connectorconfig

import (
	"cmp"
	"regexp"
	"strings"
)

const (
	shellName    = `[A-Za-z_]\w*`
	shellDeclare = `(?:(?:export|readonly|local|declare(?: -[rx]+)?)[ \t]+)?`
	shellPart    = `'[^']*'|"(?:[^"\\]|\\.)*"|\$\{[^{}]*\}|[^\s'";&|<>(){}$]+|\$\w+`
	shellCommand = `(?:^|[;&|(){]|\b(?:then|do|else|while)\s)\s*` // what precedes a command
	shellLineEnd = `;?(?:\s+#.*)?\s*$`

	maxScriptValue = 4096
)

var (
	// plainAssignment is a line with nothing but NAME=word, or : "${NAME:=word}".
	plainAssignment = regexp.MustCompile(`^(?:(?:` + shellDeclare + `|\s+local\s+)(` + shellName + `)=((?:` + shellPart + `)*)|: ("?\$\{(` + shellName + `):?=[^{}]*\}"?))` + shellLineEnd)
	// anyAssignment is a command that changes the variables that it names.
	anyAssignment = regexp.MustCompile(shellCommand + `(?:` + shellDeclare + `((?:\w+\+?=[^\s;]*\s*)+)|for\s+(\w+)|(?:read|unset)\s([^;&|]*))`)
	assignedName  = regexp.MustCompile(`(?:^|\s)(` + shellName + `)`)
	blockKeyword  = regexp.MustCompile(`(?:^|[;&|])\s*(?:(if|case|do)|fi|esac|done)\b`)
	shellFunction = regexp.MustCompile(`(?m)^\s*(?:function\s|[\w-]+\s*\(\))`)
	shellText     = regexp.MustCompile(`'[^']*'|"(?:[^"\\]|\\.)*"|(?:^|\s)#.*`)
	wordPart      = regexp.MustCompile(shellPart)
	// expansion matches what the shell replaces in a word. The last alternative is whatever walpost does not evaluate.
	expansion = regexp.MustCompile(`\\\$|\$(` + shellName + `)|\$\{(\w+)(?::?[-=]([^{}$'` + "`" + `]*)|:?\?[^{}]*)?\}|[$` + "`]")
	// scriptReference is a variable in a setting: as variableIn writes it, or as envsubst takes it.
	scriptReference = regexp.MustCompile(`\$\{(?:env:(\w+)|` + providerDefault + `:(\w+):[^}]*|([A-Z_][A-Z0-9_]*))\}`)
)

// scriptVariables maps the variables that a script assigns to the text that replaces them in a setting.
type scriptVariables map[string]string

// applyScript fills in the variables that the connector's script assigns and that the environment does not set.
func (c *content) applyScript(env map[string]string) {
	if len(c.scripts) == 0 || len(c.connector) == 0 || isServer(c.connector) {
		return
	}
	line, script := c.connector[0].line, c.scripts[0]
	for _, s := range c.scripts {
		if s.line <= line {
			script = s
		}
	}
	variables := readAssignments(script, line, env)
	for _, m := range filled.FindAllStringSubmatch(script.value, -1) {
		delete(variables, m[1]) // the file itself has ${env:NAME}, which is a variable of the Connect worker
	}
	for i := range c.connector {
		c.connector[i].value = scriptReference.ReplaceAllStringFunc(c.connector[i].value, func(text string) string {
			m := scriptReference.FindStringSubmatch(text)
			return variables.lookUp(m[1]+m[2]+m[3], m[2] != "", text)
		})
	}
}

// lookUp returns a variable's text, or otherwise. As in ${NAME:-default}, a default also replaces an empty value.
func (v scriptVariables) lookUp(name string, hasDefault bool, otherwise string) string {
	if value, assigned := v[name]; assigned && (value != "" || !hasDefault) {
		return value
	}
	return otherwise
}

// readAssignments returns the variables at a line. It leaves out those that depend on a condition, a loop, a
// function call or a command's output, so that they have to come from the environment.
func readAssignments(script pair, at int, env map[string]string) scriptVariables {
	variables := scriptVariables{}
	line, depth, heredocEnd, hasFunction := script.line-1, 0, "", false
	for text := range strings.Lines(script.value) {
		if line++; line >= at && !hasFunction { // a function can be called after later assignments
			break
		}
		if heredocEnd != "" {
			if strings.TrimSpace(text) == heredocEnd {
				heredocEnd = ""
			}
			continue
		}
		if m := plainAssignment.FindStringSubmatch(text); m != nil {
			name := m[1] + m[4]
			value, known := variables.evaluate(m[2] + m[3])
			switch _, set := env[name]; {
			case set || !known || depth > 0 || line >= at:
				delete(variables, name)
			case value == "" || strings.Contains(value, "}"):
				variables[name] = value
			default: // the name stays, so that a secret is recognized
				variables[name] = "${" + providerDefault + ":" + name + ":" + value + "}"
			}
			continue
		}
		code := shellText.ReplaceAllString(text, "")
		hasFunction = hasFunction || shellFunction.MatchString(code)
		if m := heredoc.FindStringSubmatch(text); m != nil && strings.Contains(code, "<<") && !strings.Contains(code, "<<<") {
			heredocEnd = m[2]
		}
		for _, m := range blockKeyword.FindAllStringSubmatch(code, -1) {
			if m[1] != "" {
				depth++
			} else {
				depth--
			}
		}
		for _, m := range anyAssignment.FindAllStringSubmatch(code, -1) {
			for _, name := range assignedName.FindAllStringSubmatch(m[1]+m[2]+m[3], -1) {
				delete(variables, name[1])
			}
		}
	}
	return variables
}

// evaluate returns the value of a shell word, with references for the variables in it.
func (v scriptVariables) evaluate(word string) (value string, known bool) {
	if len(word) > maxScriptValue || strings.HasPrefix(word, "~") {
		return "", false
	}
	known = true
	expand := func(text string) string {
		m := expansion.FindStringSubmatch(text)
		name, otherwise := cmp.Or(m[1], m[2]), strings.Trim(m[3], `"`)
		switch {
		case text == `\$`:
			return "$"
		case name == "" || name[0] <= '9': // a command's output, or an argument of the script
			known = false
			return ""
		case strings.HasSuffix(text, name+":-}"):
			return v.lookUp(name, true, "${"+providerDefault+":"+name+":}")
		}
		return v.lookUp(name, otherwise != "", variableIn(name, otherwise, false))
	}
	for _, m := range wordPart.FindAllStringSubmatch(word, -1) {
		if text, _ := unquoted(m[0]); m[0][0] == '\'' {
			value += text
		} else {
			value += expansion.ReplaceAllStringFunc(text, expand)
		}
	}
	// The shell inserts the value before the JSON is parsed, where a quote or a backslash has a meaning.
	return value, known && len(value) <= maxScriptValue && !strings.ContainsAny(value, `"\`)
}
