package connectorconfig

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

var (
	// blockLine begins a resource, a module or the locals, or gives settings, or those of a worker.
	blockLine  = regexp.MustCompile(`(?m)^[ \t]*(?:(?:resource\s+"[^"]*"|module)\s+"([^"]*)"|(locals)\s*\{|(properties_file_content)[ \t]*=[ \t]*|(\w*config\w*)[ \t]*=[ \t]*)`)
	itemKey    = regexp.MustCompile(`^(?:"([^"\n]+)"|([\w.$-]+))[ \t]*[=:]`)
	localBlock = regexp.MustCompile(`(?m)^[ \t]*locals\s*\{`)
	localItem  = regexp.MustCompile(`(?m)^[ \t]*(\w+)[ \t]*=`)
	localName  = regexp.MustCompile(`^local\.(\w+)$`)
	mapMaker   = regexp.MustCompile(`^(?:merge|tomap|jsonencode|nonsensitive|sensitive)\(`)
	joinedList = regexp.MustCompile(`^join\(\s*"([^"]*)"\s*,\s*\[((?:\s*"[^"$]*"\s*,?(?:[ \t]*#[^\n"]*)?)*)\s*\]\s*\)$`)
	// interpolated is an expression inside text, or after $$ text that has one in it.
	interpolated = regexp.MustCompile(`\$?\$\{(?:[^{}]|\$\{[^{}]*\})*\}`)
	// escaped is a ${ for Terraform. Java takes it in no replacement.
	escaped    = regexp.MustCompile(`(?:^|[^\\$])\$\$\{`)
	variableOf = regexp.MustCompile(`^var\.(\w+)$`)
	dottedName = regexp.MustCompile(`^[\w.-]+$`)
)

// settingsOf are what the providers call the settings of a connector. Others with such a name can be anything.
var settingsOf = []string{"config", "config_sensitive", "config_nonsensitive", "connector_configuration"}

// isTerraform knows a resource or a module of Terraform with a connector's settings.
func isTerraform(text []byte) bool {
	return bytes.Contains(text, classKey) && regexp.MustCompile(`(?m)^\s*(?:resource\s+"[^"]*"|module)\s+"[^"]*"\s*\{`).Match(text)
}

const maxMaps = 100

// terraform is one file.
type terraform struct {
	name, text string
	maps       int // how many were read, which locals can repeat
}

// readTerraform reads the maps of settings (config, config_sensitive and the like) of
// resources that are connectors, and the file of MSK's worker.
func readTerraform(name string, data []byte) (content, error) {
	t := &terraform{name: name, text: string(data)}
	var all []candidate
	var workers [][]pair
	inside, last, header := false, 0, 0
	mskBlocks := map[int]int{} // where the header of a candidate ends, by its index
	for _, m := range blockLine.FindAllStringSubmatchIndex(t.text, -1) {
		switch {
		case m[0] < last: // inside the settings
		case m[2] >= 0:
			all, inside, header = append(all, candidate{name: t.text[m[2]:m[3]]}), true, m[1]
		case m[4] >= 0:
			inside = false
		case m[6] >= 0:
			if len(workers) < 2 {
				workers = append(workers, t.worker(m[1]))
			}
		case inside:
			c := &all[len(all)-1]
			last = expressionEnd(t.text, m[1])
			if t.text[m[8]:m[9]] == "connector_configuration" && len(mskBlocks) < maxMaps {
				mskBlocks[len(all)-1] = header
			}
			pairs, err := t.settings(m[1])
			if c.pairs = append(c.pairs, pairs...); err != nil && slices.Contains(settingsOf, t.text[m[8]:m[9]]) {
				c.fault = err
			}
		}
	}
	var c content
	if len(workers) == 1 {
		c.worker = workers[0]
	}
	for i, at := range mskBlocks {
		all[i].pairs = append(all[i].pairs, t.msk(at).workerPairs(c.worker != nil)...)
	}
	all = slices.DeleteFunc(all, func(c candidate) bool {
		return !slices.ContainsFunc(c.pairs, func(p pair) bool { return p.key == "connector.class" })
	})
	var err error
	c.connector, err = one(name, all)
	return c, err
}

// settings are those of the map that an expression gives: written out, a local one, or merged ones.
func (t *terraform) settings(at int) (pairs []pair, err error) {
	t.maps++
	at = t.skip(at)
	rest := t.text[at:]
	expression := strings.TrimSpace(t.text[at:expressionEnd(t.text, at)])
	fault := func(what, hint string) error {
		return &Error{Text: place(t.name, pair{line: t.line(at)}) + ": " + what, Fix: problem.Plain(hint)}
	}
	if m := localName.FindStringSubmatch(expression); m != nil && t.maps < maxMaps {
		if found := t.local(m[1]); found > 0 {
			return t.settings(found)
		}
	}
	merged := mapMaker.FindString(rest)
	switch {
	case merged != "" && t.maps < maxMaps:
		at += len(merged)
	case strings.HasPrefix(rest, "{"):
		at++
	default:
		what := "these settings"
		if dottedName.MatchString(expression) { // others can have a password in them
			what = "the settings of " + quoted(expression)
		}
		return nil, fault(what+" are not in this file", "pass the connector's URL in Kafka Connect, or add the settings to this file")
	}
	for at = t.skip(at); at < len(t.text) && !strings.ContainsRune("})", rune(t.text[at])); at = t.skip(at) {
		if merged != "" {
			more, bad := t.settings(at)
			pairs, err = append(pairs, more...), cmp.Or(err, bad)
			from := at
			if at = expressionEnd(t.text, at); at > from {
				continue
			}
		}
		m := itemKey.FindStringSubmatch(t.text[at:])
		if m == nil {
			return pairs, fault("expected a key and a value", `use "key" = "value", one per line`)
		}
		from := at + len(m[0])
		end := expressionEnd(t.text, from)
		pairs = append(pairs, pair{key: m[1] + m[2], value: terraformValue(strings.TrimSpace(t.text[from:end])), line: t.line(at)})
		at = end
	}
	return pairs, err
}

// local is where the value of a local one begins; 0: it is not in this file.
func (t *terraform) local(name string) int {
	end := 0
	for _, block := range localBlock.FindAllStringIndex(t.text, -1) {
		if block[0] < end {
			continue
		}
		end = expressionEnd(t.text, block[1]-1)
		text, last := t.text[block[1]:end], 0
		for _, m := range localItem.FindAllStringSubmatchIndex(text, -1) {
			switch {
			case m[0] < last: // inside the value of another one
			case text[m[2]:m[3]] == name:
				return block[1] + m[1]
			default:
				last = expressionEnd(text, m[1])
			}
		}
	}
	return 0
}

// worker reads the properties of a worker from a here-document.
func (t *terraform) worker(at int) []pair {
	m := heredoc.FindStringSubmatchIndex(t.text[at:])
	if m == nil || m[0] != 0 {
		return nil
	}
	end := endOf([]byte(t.text[at:]), m)
	if end == 0 {
		return nil
	}
	pairs, err := readProperties(t.name, []byte(strings.Repeat("\n", t.line(at))+t.text[at+m[1]:at+end]), false)
	if err != nil {
		return nil
	}
	for i := range pairs {
		pairs[i].value = terraformText(pairs[i].value)
	}
	return pairs
}

func (t *terraform) line(at int) int { return 1 + strings.Count(t.text[:at], "\n") }

// skip goes over what stands between items: blanks, commas and comments.
func (t *terraform) skip(at int) int {
	for at < len(t.text) {
		switch {
		case strings.ContainsRune(" \t\r\n,", rune(t.text[at])):
			at++
		case t.text[at] == '#' || strings.HasPrefix(t.text[at:], "//"):
			at += lineEnd(t.text[at:])
		default:
			return at
		}
	}
	return at
}

func lineEnd(text string) int {
	if end := strings.IndexByte(text, '\n'); end >= 0 {
		return end
	}
	return len(text)
}

// expressionEnd is where an expression ends: at a comma or the end of the line, if no bracket is open.
func expressionEnd(text string, at int) int {
	for depth := 0; at < len(text); at++ {
		switch c := text[at]; {
		case c == '"':
			at = quoteEnd(text, at) - 1
		case strings.IndexByte("([{", c) >= 0:
			depth++
		case strings.IndexByte(")]}", c) >= 0:
			if depth--; depth < 0 {
				return at
			}
		case depth == 0 && (c == ',' || c == '\n'):
			return at
		case c == '#', strings.HasPrefix(text[at:], "//"):
			if depth == 0 {
				return at
			}
			at += lineEnd(text[at:]) - 1
		}
	}
	return at
}

// quoteEnd is behind the text in quotes that begins here. An expression in it can have quotes of its own.
func quoteEnd(text string, at int) int {
	for at++; at < len(text) && text[at] != '"' && text[at] != '\n'; at++ {
		switch {
		case text[at] == '\\':
			at++
		case strings.HasPrefix(text[at:], "$${"):
			at += len("$${") - 1
		case strings.HasPrefix(text[at:], "${"):
			at = expressionEnd(text, at+len("${"))
		}
	}
	return min(at+1, len(text))
}

// terraformValue gives the value of an expression: of text, a number or a constant.
// Terraform's variables are those of the environment that set them; others are
// references that a variable has to resolve.
func terraformValue(expression string) string {
	if m := joinedList.FindStringSubmatch(expression); m != nil {
		items := regexp.MustCompile(`"([^"]*)"`).FindAllStringSubmatch(m[2], -1)
		texts := make([]string, len(items))
		for i := range items {
			texts[i] = items[i][1]
		}
		expression = `"` + strings.Join(texts, m[1]) + `"`
	}
	if len(expression) < 2 || expression[0] != '"' || quoteEnd(expression, 0) != len(expression) {
		if strings.ContainsAny(expression, ".[(\"") && strings.Trim(expression, "0123456789.") != "" {
			return terraformReference(expression)
		}
		return expression
	}
	return terraformText(strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\n`, "\n", `\t`, "\t").Replace(expression[1 : len(expression)-1]))
}

// terraformText replaces the expressions in text.
func terraformText(text string) string {
	return interpolated.ReplaceAllStringFunc(text, func(m string) string {
		if strings.HasPrefix(m, "$$") {
			return unescaped(m)
		}
		return terraformReference(strings.TrimSpace(m[2 : len(m)-1]))
	})
}

// unescaped is what Terraform makes of $${…}. An expression in it becomes a part of the name: the
// variable that takes the place of a secret is called after both.
func unescaped(text string) string {
	return "${" + strings.NewReplacer("${", "", "}", "").Replace(text[3:]) + "}"
}

// render does to the settings of a template for Terraform's templatefile, or of a Makefile, what these do, and
// says whether they are of one. Its variables are read from the environment later, like those of a shell.
func render(pairs []pair) bool {
	if !slices.ContainsFunc(pairs, func(p pair) bool {
		return strings.HasPrefix(p.key, "transforms.") && strings.HasSuffix(p.key, ".replacement") && escaped.MatchString(p.value)
	}) {
		return false
	}
	for i := range pairs {
		pairs[i].value = interpolated.ReplaceAllStringFunc(pairs[i].value, func(m string) string {
			if strings.HasPrefix(m, "$$") {
				return unescaped(m)
			}
			return m
		})
	}
	return true
}

func terraformReference(expression string) string {
	if m := variableOf.FindStringSubmatch(expression); m != nil {
		return "${env:TF_VAR_" + m[1] + "}"
	}
	return foreignReference("terraform", expression)
}

// foreignReference names what another tool fills in, as a reference that a variable has to
// resolve.
func foreignReference(tool, expression string) string {
	return "${" + strings.ToLower(tool) + ":" + strings.NewReplacer(":", "_", "}", "_", "{", "_", "$", "").Replace(expression) + "}"
}
