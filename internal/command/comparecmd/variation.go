package comparecmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/router"
)

// variation is what can differ between two runs of one Debezium connector. The zero value allows nothing.
type variation struct {
	arrays bool // the order of members in expanded arrays, and which members their elements' nested objects have
	// namePrefix is the length of the fixed start of an envelope's schema name, or 0 without an envelope.
	namePrefix int
}

func variationOf(o *router.Options) (v variation) {
	mergesByHash := slices.Compare(o.Release[:], []int{2, 3, 4}) >= 0 && slices.Compare(o.Release[:], []int{3, 8}) < 0
	v.arrays = o.ExpandJSON && mergesByHash
	if strings.Contains(strings.ToLower(o.Placement), ":envelope") {
		v.namePrefix = len(o.TopicPrefix + ".")
	}
	return v
}

// explain returns the kinds of variation that account for all differences between two values, or nil.
func (v variation) explain(theirs, ours []byte) []string {
	var compact bytes.Buffer
	if v == (variation{}) || json.Compact(&compact, theirs) != nil || compact.Len() != len(theirs) { // converters write no spaces
		return nil
	}
	walk := variationWalk{v, map[string]bool{}}
	if !walk.matches(parseValue(theirs), parseValue(ours), 0) {
		return nil
	}
	return slices.Sorted(maps.Keys(walk.found))
}

// variationWalk compares two values and collects the kinds of variation.
type variationWalk struct {
	variation
	found map[string]bool
}

// matches reports whether only variation separates two nodes. The depth is 0 outside arrays of several elements, 1 for
// such elements, and 2 for anything nested in them.
func (w variationWalk) matches(theirs, ours *node, depth int) bool {
	switch {
	case ours == nil:
		return false
	case theirs.token != ours.token:
		w.found["envelope_name"] = true
		prefix := w.envelopePrefix(ours)
		return prefix != "" && prefix == w.envelopePrefix(theirs)
	case theirs.token == jsonArray:
		if len(theirs.children) > 1 {
			depth = max(depth, 1)
		}
		if len(theirs.children) > 1 && slices.ContainsFunc(theirs.children, func(c *node) bool { return c.token == jsonArray }) {
			depth = 2 // the objects in an array of arrays are nested too
		}
		return slices.EqualFunc(theirs.children, ours.children, func(a, b *node) bool { return w.matches(a, b, depth) })
	case slices.EqualFunc(theirs.children, ours.children, func(a, b *node) bool { return a.name == b.name }):
	case w.arrays && depth >= 1 && len(theirs.children) == len(ours.children):
		w.found["member_order"] = true
	case w.arrays && depth == 2:
		w.found["nested_members"] = true
	default:
		return false
	}
	if depth == 1 {
		depth = 2
	}
	return !slices.ContainsFunc(theirs.children, func(c *node) bool { return !w.matches(c, ours.member(c.name), depth) })
}

// schemaName is the token of a schema's name, which no payload can contain.
type schemaName string

// envelopePrefix returns the fixed start of an envelope's schema name, or "" for any other node.
func (v variation) envelopePrefix(n *node) string {
	name, _ := n.token.(schemaName)
	if len(name) < v.namePrefix || !strings.HasSuffix(string(name), ".Value") {
		return ""
	}
	return string(name[:v.namePrefix])
}

// parseValue parses a value of JsonConverter, with or without its schema.
func parseValue(data []byte) *node {
	n := parseJSON(data)
	if n != nil && n.member("schema") != nil && n.member("payload") != nil {
		reshapeSchema(n.member("schema"))
	}
	return n
}

// reshapeSchema gives a Connect schema the shape of its values, so that the same rules apply to both. A struct's fields
// become its members, and an array's items become an array of several elements.
func reshapeSchema(schema *node) {
	if name := schema.member("name"); name != nil {
		if text, ok := name.token.(string); ok {
			name.token = schemaName(text)
		}
	}
	if items := schema.member("items"); items != nil {
		reshapeSchema(items)
		*items = node{token: jsonArray, name: "items", children: []*node{new(*items), {}}}
	}
	if fields := schema.member("fields"); fields != nil {
		for _, field := range fields.children {
			reshapeSchema(field)
			if name := field.member("field"); name != nil {
				field.name = fmt.Sprint("field ", name.token)
			}
		}
		schema.children = append(schema.children, fields.children...)
		fields.children = nil
	}
}
