package connectorconfig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// maxDepth of nested keys; the longest of Debezium have some ten parts.
const maxDepth = 32

// maxNodes and maxTreeBytes bound what aliases can make of a small file. The latter counts the bytes of values and of their dotted keys.
const (
	maxNodes     = 100_000
	maxTreeBytes = 16 * maxFile
)

// parserText is what the YAML parser says of a line.
var parserText = regexp.MustCompile(`^yaml: line (\d+): (.*)$`)

// readYAML reads all documents of a file.
func readYAML(name string, data []byte) ([]*node, error) {
	if !utf8.Valid(data) {
		return nil, notUTF8(name)
	}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	r := &yamlReader{name: name}
	var all []*node
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			place, what := name, ""
			if m := parserText.FindStringSubmatch(err.Error()); m != nil && !strings.Contains(m[2], "anchor") { // that text quotes the file
				place, what = name+":"+m[1], ": "+m[2]
			}
			hint := cmp.Or(config.TabHint(err, data), "check indentation and quotes; render a Helm template first with helm template")
			return nil, &Error{Text: place + ": not valid YAML" + what, Fix: problem.Plain(hint)}
		}
		n, err := r.node(document.Content[0], 0, 0)
		if err != nil {
			return nil, err
		}
		if n.kind != nullNode {
			all = append(all, n)
		}
	}
}

// scalars are the texts of a valid file that want asks for, each with the line where it begins. What an alias
// repeats is there once.
func scalars(data []byte, want func([]byte) bool) []pair {
	var found []pair
	var visit func(y *yaml.Node)
	visit = func(y *yaml.Node) {
		if y.Kind == yaml.ScalarNode && want([]byte(y.Value)) {
			line := y.Line
			if y.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
				line++
			}
			found = append(found, pair{value: y.Value, line: line})
		}
		for _, item := range y.Content {
			visit(item)
		}
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		if decoder.Decode(&document) != nil {
			return found
		}
		visit(&document)
	}
}

func expandsTooFar(name string, line int) error {
	return &Error{
		Text: fmt.Sprintf("%s:%d: aliases or nested keys expand to more than %d MiB", name, line, maxTreeBytes>>20),
		Fix:  problem.Plain("pass a file that contains only the connector's configuration"),
	}
}

type yamlReader struct {
	name  string
	count int
	bytes int
}

func (r *yamlReader) node(y *yaml.Node, depth, keyBytes int) (*node, error) {
	if r.count++; depth > maxDepth || r.count > maxNodes {
		return nil, &Error{Text: fmt.Sprintf("%s:%d: nested too deeply", r.name, y.Line), Fix: problem.Plain("use key: value, one per line")}
	}
	if r.bytes += keyBytes + len(y.Value); r.bytes > maxTreeBytes {
		return nil, expandsTooFar(r.name, y.Line)
	}
	n := &node{line: y.Line}
	switch y.Kind {
	case yaml.AliasNode:
		return r.node(y.Alias, depth+1, keyBytes)
	case yaml.SequenceNode:
		n.kind = listNode
		for _, item := range y.Content {
			v, err := r.node(item, depth+1, keyBytes)
			if err != nil {
				return nil, err
			}
			n.list = append(n.list, v)
		}
	case yaml.MappingNode:
		n.kind = objectNode
		for i := 0; i+1 < len(y.Content); i += 2 {
			key := y.Content[i]
			v, err := r.node(y.Content[i+1], depth+1, keyBytes+len(key.Value))
			if err != nil {
				return nil, err
			}
			if key.ShortTag() == "!!merge" {
				if v.kind == objectNode { // what stands in the object itself counts
					n.keys = append(append([]member(nil), v.keys...), n.keys...)
				}
				continue
			}
			n.keys = append(n.keys, member{key: key.Value, line: key.Line, value: v})
		}
	default:
		n.text = plainText(y)
		if y.ShortTag() == "!!null" {
			n.kind = nullNode
		}
	}
	return n, nil
}

// plainText gives a scalar as Kubernetes, Ansible and Quarkus do, which read YAML 1.1: yes
// and off are true and false, and a number may have underscores or be hexadecimal. A tag of
// a tool's own, such as !GetAtt, is a reference.
func plainText(y *yaml.Node) string {
	switch tag := y.ShortTag(); {
	case strings.HasPrefix(tag, "!") && !strings.HasPrefix(tag, "!!") && len(tag) > 1:
		return foreignReference(tag[1:], y.Value)
	case y.Style != 0:
	case slices.Contains([]string{"yes", "Yes", "YES", "on", "On", "ON"}, y.Value):
		return "true"
	case slices.Contains([]string{"no", "No", "NO", "off", "Off", "OFF"}, y.Value):
		return "false"
	case tag == "!!int" && (strings.Contains(y.Value, "_") || strings.HasPrefix(y.Value, "0x")):
		if n, err := strconv.ParseInt(y.Value, 0, 64); err == nil {
			return strconv.FormatInt(n, 10)
		}
	}
	return y.Value
}
