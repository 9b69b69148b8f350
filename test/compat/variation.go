package main

import (
	"bytes"
	"encoding/json"
	"slices"
)

// varies reports whether two values differ only in what varies between runs of Debezium before 3.8: the
// result for an expanded array whose objects differ. It shares no code with the product.
func (c *corpus) varies(want, got []byte) bool {
	if c.option("table.expand.json.payload") != "true" || !isBefore(c.outcome.Debezium, 3, 8) || c.connector.Config["value.converter.schemas.enable"] != "false" {
		return false
	}
	return covers(want, got, 0)
}

// covers reports whether got has everything that want has. Level is 0 outside arrays of several elements,
// 1 for their elements, whose member order is free, and more below those, where got may have further members.
func covers(want, got json.RawMessage, level int) bool {
	if bytes.Equal(want, got) {
		return true
	}
	if wanted, have := elementsOf(want), elementsOf(got); wanted != nil {
		if len(wanted) > 1 {
			level = max(level, 1)
		}
		if len(wanted) > 1 && slices.ContainsFunc(wanted, func(w json.RawMessage) bool { return w[0] == '[' }) {
			level = 2 // the objects in an array of arrays are nested too
		}
		return have != nil && slices.EqualFunc(wanted, have, func(w, g json.RawMessage) bool { return covers(w, g, level) })
	}
	wantNames, wanted := membersOf(want)
	gotNames, have := membersOf(got)
	switch {
	case wanted == nil || have == nil:
		return level == 0 && fitVaries(want, got)
	case level == 0 && !slices.Equal(wantNames, gotNames), level == 1 && len(wanted) != len(have):
		return false
	case level > 0:
		level++
	}
	return !slices.ContainsFunc(wantNames, func(name string) bool { return !covers(wanted[name], have[name], level) })
}

// fitVaries reports whether one side is the text of a payload that only some runs expand, the other side
// is expanded, and got has all the data of want.
func fitVaries(want, got json.RawMessage) bool {
	var text string
	switch {
	case json.Unmarshal(want, &text) == nil:
		want = []byte(text)
	case json.Unmarshal(got, &text) == nil:
		got = []byte(text)
	}
	var wanted, have map[string]any
	return hasDifferingNestedValues([]byte(text)) && json.Unmarshal(want, &wanted) == nil && json.Unmarshal(got, &have) == nil && hasData(wanted, have)
}

// hasData reports whether got has every string, number and boolean of want, in the same place.
func hasData(want, got any) bool {
	switch want := want.(type) {
	case map[string]any:
		have, _ := got.(map[string]any)
		return !slices.ContainsFunc(sortedKeys(want), func(name string) bool { return !hasData(want[name], have[name]) })
	case []any:
		have, _ := got.([]any)
		return slices.EqualFunc(want, have, hasData)
	}
	return want == nil || want == got
}

// hasDifferingNestedValues reports whether two objects of one array have different objects or arrays in a member.
func hasDifferingNestedValues(value json.RawMessage) bool {
	first := map[string]json.RawMessage{}
	for _, element := range elementsOf(value) {
		_, members := membersOf(element)
		for name, member := range members {
			if member[0] != '{' && member[0] != '[' {
				continue
			}
			if first[name] != nil && !bytes.Equal(first[name], member) {
				return true
			}
			first[name] = member
		}
	}
	names, members := membersOf(value)
	return slices.ContainsFunc(elementsOf(value), hasDifferingNestedValues) ||
		slices.ContainsFunc(names, func(name string) bool { return hasDifferingNestedValues(members[name]) })
}

// elementsOf returns the elements of an array, or nil for any other value.
func elementsOf(value json.RawMessage) []json.RawMessage {
	var elements []json.RawMessage
	if json.Unmarshal(value, &elements) != nil {
		return nil
	}
	return elements
}

// membersOf returns the names of an object in order, and its members; or nil for any other value.
func membersOf(value json.RawMessage) ([]string, map[string]json.RawMessage) {
	d := json.NewDecoder(bytes.NewReader(value))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil, nil
	}
	var names []string
	members := map[string]json.RawMessage{}
	for d.More() {
		token, _ := d.Token()
		name, ok := token.(string)
		var member json.RawMessage
		if !ok || d.Decode(&member) != nil {
			return nil, nil
		}
		names, members[name] = append(names, name), member
	}
	return names, members
}
