package comparecmd

import (
	"bytes"
	"encoding/json"
	"slices"
)

const (
	jsonObject = json.Delim('{')
	jsonArray  = json.Delim('[')
)

// node is a JSON value that keeps the order of its members and the text of its numbers.
type node struct {
	token    json.Token // the scalar, jsonObject or jsonArray
	name     string     // set in the members of an object
	children []*node
}

// parseJSON returns nil if data is not JSON.
func parseJSON(data []byte) *node {
	if !json.Valid(data) { // this also limits the depth
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return readNode(d)
}

// readNode reads the next value of a valid document, in which Token cannot fail.
func readNode(d *json.Decoder) *node {
	n := &node{}
	n.token, _ = d.Token()
	if n.token != jsonObject && n.token != jsonArray {
		return n
	}
	for d.More() {
		var name json.Token
		if n.token == jsonObject {
			name, _ = d.Token()
		}
		child := readNode(d)
		child.name, _ = name.(string)
		n.children = append(n.children, child)
	}
	_, _ = d.Token()
	return n
}

// member returns the named member of an object, or nil.
func (n *node) member(name string) *node {
	if i := slices.IndexFunc(n.children, func(c *node) bool { return c.name == name }); i >= 0 {
		return n.children[i]
	}
	return nil
}
