package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// entry is an option that the file sets, with the line of its key.
type entry struct {
	line int
	node *yaml.Node
}

// file is a parsed configuration file.
type file struct {
	path   string
	values map[string]entry
	errs   Errors
}

func (f *file) fail(line int, what, hint string) {
	f.errs = append(f.errs, &Error{Text: fmt.Sprintf("%s:%d: %s", f.path, line, what), Fix: problem.Plain(hint)})
}

// parseFile reads the structure of the file: every key must be that of an
// option or of a section. It does not look at values yet.
func parseFile(path string, data []byte, options []Option) *file {
	f := &file{path: path, values: map[string]entry{}}
	data = []byte(reference.ReplaceAllStringFunc(string(data), hideBraces.Replace))
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document, more yaml.Node
	err := decoder.Decode(&document)
	if errors.Is(err, io.EOF) {
		return f // nothing in it but comments
	}
	if err == nil {
		err = decoder.Decode(&more)
		if err == nil {
			f.fail(more.Line, "a second YAML document begins here", "put everything in one document")
			return f
		}
	}
	if !errors.Is(err, io.EOF) && err != nil {
		f.syntax(err, data)
		return f
	}
	walk(&document, func(n *yaml.Node) { n.Value = hidden.ReplaceAllStringFunc(n.Value, showBraces.Replace) })
	f.section("", document.Content[0], options)
	return f
}

// syntax reports what the YAML parser found. Its text can quote the file in
// one case: an unknown alias, which a password with a * in front looks like.
func (f *file) syntax(err error, data []byte) {
	const hint = "check indentation and quotes; a value with : or # in it goes in quotes"
	if m := regexp.MustCompile(`unknown anchor '(.*)' referenced`).FindStringSubmatch(err.Error()); m != nil {
		before, _, _ := bytes.Cut(data, []byte("*"+m[1]))
		f.fail(1+bytes.Count(before, []byte("\n")), "a value begins with *, which YAML reads as an alias", "put the value in quotes")
		return
	}
	m := regexp.MustCompile(`(?s)^yaml: (?:line (\d+): )?(.*)$`).FindStringSubmatch(err.Error())
	if m == nil {
		m = []string{"", "", err.Error()}
	}
	place := f.path
	if m[1] != "" {
		place += ":" + m[1]
	}
	f.errs = append(f.errs, &Error{Text: place + ": not valid YAML: " + m[2], Fix: problem.Plain(cmp.Or(TabHint(err, data), hint))})
}

var tabIndent = regexp.MustCompile(`(?m)^ *\t`)

// TabHint returns the hint for an error of the YAML parser that is caused by a tab, and "" for other errors.
func TabHint(err error, data []byte) string {
	text := err.Error()
	if (strings.Contains(text, "tab character") || strings.Contains(text, "cannot start any token")) && tabIndent.Match(data) {
		return "YAML does not allow tabs for indentation: replace them with spaces"
	}
	return ""
}

// section reads the keys below prefix, which is "" or ends in a dot.
func (f *file) section(prefix string, n *yaml.Node, options []Option) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" {
		return // a section with everything in it commented out
	}
	f.mapping(strings.TrimSuffix(prefix, "."), n, func(key, value *yaml.Node) {
		name := prefix + key.Value
		kind := lookup(options, name)
		if kind != isUnknown && f.alias(name, value) {
			return
		}
		switch kind {
		case isOption:
			// kafka.tls.enabled can be written with dots or nested.
			if first, ok := f.values[name]; ok && !sameNode(first.node, value) {
				f.fail(key.Line, fmt.Sprintf("key %q is given twice, first on line %d", name, first.line), "keep one of them")
			}
			f.values[name] = entry{key.Line, value}
		case isSection:
			f.section(name+".", value, options)
		default:
			f.unknown(prefix, key, value, options)
		}
	})
}

func sameNode(a, b *yaml.Node) bool {
	return a.Value == b.Value && slices.EqualFunc(a.Content, b.Content, sameNode)
}

// flowList matches the start of a list in brackets. [::1]:9092 and [a-z]* are items.
var flowList = regexp.MustCompile(`^\[\s*["']|^\[\s*[\w.-]+(:\d+\s*[,\]]|\s*, )`)

// isFlow reports whether a flag or variable holds a list or a map as JSON or one-line YAML.
func isFlow(kind Kind, text string) bool {
	return kind == List && flowList.MatchString(text) && strings.HasSuffix(text, "]") ||
		kind == Tables && strings.HasPrefix(text, "[") || kind == Pairs && strings.HasPrefix(text, "{")
}

// parseFlow reads such a text as if it were the key's value in the file.
func parseFlow(place, name string, at any, text string) Errors {
	f := &file{path: place}
	var document yaml.Node
	// Without a key in front, the parser would ignore what follows the closing bracket.
	if err := yaml.Unmarshal([]byte("key: "+text), &document); err != nil {
		f.syntax(err, []byte(text))
	} else {
		f.value(name, at, document.Content[0].Content[1])
	}
	return f.errs
}

type keyKind int

const (
	isUnknown keyKind = iota
	isOption
	isSection
)

func lookup(options []Option, name string) keyKind {
	for i := range options {
		o := &options[i]
		switch {
		case o.Name == name, o.Secret && o.fileName() == name:
			return isOption
		case strings.HasPrefix(o.Name, name+"."):
			return isSection
		}
	}
	return isUnknown
}

func (f *file) unknown(prefix string, key, value *yaml.Node, options []Option) {
	if len(f.errs) > maxErrors {
		return // suggestions are expensive, and this one would not be shown
	}
	name := prefix + key.Value
	if name == "kafka.acks" {
		f.fail(key.Line, name+" cannot be set", "walpost always waits for all in-sync replicas (acks=all), and this cannot be changed; remove the key")
		return
	}
	var siblings, leaves []string
	byLeaf := map[string]string{}
	secret := noKey(key, value)
	for i := range options {
		full := options[i].Name
		if rest, ok := strings.CutPrefix(full, prefix); ok {
			sibling, _, below := strings.Cut(rest, ".")
			secret = secret || options[i].Secret && !below
			siblings = append(siblings, sibling)
		}
		leaf := full[strings.LastIndex(full, ".")+1:]
		leaves = append(leaves, leaf)
		byLeaf[leaf] = full
	}
	hint := fmt.Sprintf("see %q for all keys", walpost.ConfigReference)
	if s, ok := Closest(key.Value, siblings); ok {
		hint = fmt.Sprintf("did you mean %q?", prefix+s)
	} else if s, ok := Closest(key.Value, leaves); ok {
		hint = fmt.Sprintf("did you mean %q?", byLeaf[s])
	}
	if secret {
		f.fail(key.Line, fmt.Sprintf("unknown key at column %d; it is not shown, because it may be a part of a password", key.Column),
			hint+` (YAML needs a space after ":", and quotes around a value with ",")`)
		return
	}
	f.fail(key.Line, fmt.Sprintf("unknown key %q", name), hint)
}

// noKey says that a key looks like a piece of a value, as in {password:a} or {password: a,b}.
func noKey(key, value *yaml.Node) bool {
	return strings.ContainsAny(key.Value, ":=@ ") || value.ShortTag() == "!!null" && value.Value == ""
}

// mapping calls each for the pairs of n, which must be a mapping without
// duplicate keys. The name is empty for the whole file.
func (f *file) mapping(name string, n *yaml.Node, each func(key, value *yaml.Node)) {
	what := name
	if name == "" {
		what = "the file"
	}
	if n.Kind != yaml.MappingNode {
		f.fail(n.Line, fmt.Sprintf("%s: expected keys and values, found %s", what, found(n)), "write key: value, one per line, indented below it")
		return
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge" {
			f.fail(key.Line, what+": expected a plain key", "write key: value; anchors and merges are not supported")
			continue
		}
		if first, ok := seen[key.Value]; ok && noKey(key, value) {
			f.fail(key.Line, fmt.Sprintf("a key is given twice, first on line %d", first), "keep one of them")
			continue
		} else if ok {
			f.fail(key.Line, fmt.Sprintf("key %q is given twice, first on line %d", strings.TrimPrefix(name+"."+key.Value, "."), first), "keep one of them")
			continue
		}
		seen[key.Value] = key.Line
		each(key, value)
	}
}

// alias reports aliases: a file that sets some forty values needs none, and
// they can blow up.
func (f *file) alias(name string, n *yaml.Node) bool {
	if n.Kind != yaml.AliasNode {
		return false
	}
	f.fail(n.Line, name+": YAML aliases are not supported", "write the value out, or put it in quotes if it begins with *")
	return true
}

// found names what a node is, without quoting it.
func found(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "keys and values"
	case yaml.SequenceNode:
		return "a list"
	case yaml.AliasNode:
		return "an alias"
	}
	switch n.ShortTag() {
	case "!!null":
		return "nothing"
	case "!!bool":
		return "true or false"
	case "!!int", "!!float":
		return "a number"
	case "!!timestamp":
		return "a date"
	default:
		return "text"
	}
}
