package config

import (
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// reference matches ${NAME}, ${NAME:-default} and dollar. No other $ has a meaning, so passwords need no escapes.
var reference = regexp.MustCompile(`\$\{([A-Za-z_]\w*)(:-[^{}\n]*)?\}|\$\{\$\}`)

// dollar expands to $, so that ${$}{HOME} is the text ${HOME}.
const dollar = "${$}"

// otherReference matches the forms of other programs, such as ${env:NAME} and ${NAME:default}.
var otherReference = regexp.MustCompile(`\$\{[^{}]+\}`)

// YAML ends a plain value at a brace inside [...] or {...}. While the file is parsed, two
// private-use characters stand in for the braces of references, so that [${BROKER}] is valid.
var (
	hideBraces = strings.NewReplacer("{", "\uf8f0", "}", "\uf8f1")
	showBraces = strings.NewReplacer("\uf8f0", "{", "\uf8f1", "}")
	hidden     = regexp.MustCompile(`\$\x{f8f0}[^\x{f8f1}]+\x{f8f1}`)
)

// walk calls visit for n and all nodes below it. Aliases are not followed.
func walk(n *yaml.Node, visit func(*yaml.Node)) {
	visit(n)
	for _, child := range n.Content {
		walk(child, visit)
	}
}

// expand replaces the references in an option's values. It works on parsed scalars, so a
// variable's content cannot change the structure of the file, and is not expanded again.
func (l *loader) expand(o *Option, name string, n *yaml.Node) {
	if o.Name == "debezium.properties" {
		return // the connector's own rules apply, under which ${routedByValue} is no variable
	}
	for i, child := range n.Content {
		if isKey := n.Kind == yaml.MappingNode && i%2 == 0; !isKey {
			l.expand(o, name, child)
		}
	}
	place, whole := fmt.Sprintf("%s:%d: %s", l.file.path, n.Line, name), n.Value
	if otherReference.MatchString(reference.ReplaceAllString(whole, " ")) {
		l.note(place+": a ${…} has a form that walpost does not expand, so the text stays as it is", "write ${NAME} or ${NAME:-default}")
	}
	n.Value = reference.ReplaceAllStringFunc(whole, func(text string) string {
		m := reference.FindStringSubmatch(text)
		value, set := l.env[m[1]]
		otherwise, hasDefault := strings.CutPrefix(m[2], ":-")
		secret := o.Secret && name == o.Name
		switch {
		case text == dollar:
			return "$"
		case hasDefault && value == "":
			return otherwise
		case !set:
			variable := "environment variable " + m[1]
			if secret && text != whole && m[1] != strings.ToUpper(m[1]) {
				variable = "the environment variable in ${…}" // more likely a part of a password
			}
			l.note(place+": "+variable+" is not set, so the text stays as it is", "set the variable, or write the value itself")
			return text
		case secret && text != whole:
			return l.meant(&Option{Secret: true}, value, m[1])
		case secret || o.sql():
			return l.meant(o, value, m[1])
		}
		return bare(value)
	})
}

// refersTo reports whether a value in the file uses the variable, also in a connector's syntax.
func (f *file) refersTo(variable string) (found bool) {
	if f == nil {
		return false
	}
	use := regexp.MustCompile(`\$\{(env:)?` + regexp.QuoteMeta(strings.ToValidUTF8(variable, "?")) + `[:}]`)
	for _, set := range f.values {
		walk(set.node, func(n *yaml.Node) { found = found || use.MatchString(n.Value) })
	}
	return found
}
