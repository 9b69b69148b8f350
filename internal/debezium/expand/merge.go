package expand

import (
	"errors"
	"fmt"
	"slices"
)

// Merging is the way in which the elements of an array get their common schema.
type Merging uint8

const (
	// MergeMembers gives objects the members of all, each with the schema of its first appearance.
	// This is one of the results that Debezium 2.3.4 to 3.7 can have.
	MergeMembers Merging = iota
	// MergeNested is MergeMembers where all of those results are equal. Otherwise it keeps the members of all elements.
	MergeNested
	// MergeAll merges all elements recursively, as Debezium does from 3.8.
	MergeAll
	// MergeNone gives objects the schema of the last one, as Debezium does up to 2.3.3.
	MergeNone
)

var (
	errUntyped  = errors.New("the elements of an array have no type")
	errConflict = errors.New("the elements of an array have conflicting types")
)

// element returns the shape of an array's elements.
func (f *inference) element(key string, n *node) (*shape, error) {
	elements := n.nodes
	if f.merging != MergeAll {
		at, err := sample(elements)
		if err != nil {
			return nil, err
		}
		switch kind := elements[at].kind; {
		case kind == array && f.merging == MergeNested:
			return f.mergeArrays(elements[at:])
		case kind != object:
			elements = elements[at : at+1]
		}
	}
	var last *shape
	distinct, seen := make([]*shape, 0, few), map[*shape]bool{}
	for i := range elements {
		name := key
		if elements[i].kind != object {
			name = ""
		}
		elem, err := f.of(name, &elements[i])
		if err != nil {
			return nil, err
		}
		if elem == nil || elem == f.bytes && last != nil {
			continue
		}
		last = elem
		if seen[elem] {
			continue
		}
		// The merged schema is charged later, but not the shapes that it is made from.
		if seen[elem], distinct = true, append(distinct, elem); len(distinct) > few {
			if err := f.budget.Spend(shapeBytes); err != nil {
				return nil, err
			}
		}
	}
	switch distinct = without(distinct, f.bytes); {
	case last == nil:
		return nil, errUntyped
	case len(distinct) == 1 || f.merging == MergeNone:
		return last, nil
	case f.merging == MergeAll:
		return f.union(distinct)
	}
	return f.mergeStructs(distinct, false) // Debezium's merged struct is required before 3.8
}

// mergeArrays returns the common shape of the arrays in an array. Debezium gives them the shape of the first.
func (f *inference) mergeArrays(arrays []node) (*shape, error) {
	var all []*shape
	for i := range arrays {
		hasValue := slices.ContainsFunc(arrays[i].nodes, func(n node) bool { return n.kind != null })
		if i > 0 && !hasValue {
			continue // it fits any shape
		}
		inner, err := f.of("", &arrays[i])
		if err != nil {
			return nil, err
		}
		all = append(all, inner)
	}
	first := all[0]
	if first == nil {
		return nil, errUntyped
	}
	merged, err := f.union(all)
	if err == nil && f.oneMustFit && !merged.extends(first) {
		return nil, errConflict
	}
	return merged, err
}

// sample returns the index of the first element that is not null, all others being of its
// kind; or that of a null.
func sample(elements []node) (int, error) {
	at := 0
	for i := range elements {
		switch own, first := elements[i].kind, elements[at].kind; {
		case own == null:
		case first == null:
			at = i
		case own.String() != first.String():
			return 0, fmt.Errorf("an array mixes %v and %v", first, own)
		case number(own) != number(first):
			return 0, errors.New("an array mixes numbers of different types")
		}
	}
	return at, nil
}

// number tells the types of numbers apart.
func number(k kind) kind {
	switch k {
	case integer, long, double:
		return k
	case big:
		return double
	}
	return null
}

// mergeStructs makes one struct of several, with the members in order of first appearance.
func (f *inference) mergeStructs(all []*shape, optional bool) (*shape, error) {
	var order []string
	members := map[string][]*shape{}
	for _, s := range all {
		for i, field := range s.fields {
			name := s.schema.Fields[i].Name
			if members[name] == nil {
				order = append(order, name)
			}
			f.reordered = f.reordered || order[i] != name
			members[name] = append(members[name], field)
		}
	}
	names, fields := order[:0], make([]*shape, 0, len(order))
	for _, name := range order {
		field, err := f.union(members[name])
		if err != nil {
			return nil, err
		}
		names, fields = append(names, name), append(fields, field)
	}
	return f.structure(all[0].schema.Name, optional, names, fields), nil
}

// union returns the shape for values of several shapes. It overwrites all.
func (f *inference) union(all []*shape) (*shape, error) {
	all = slices.Compact(without(without(all, f.bytes), f.empty))
	if len(all) == 1 || f.merging == MergeMembers {
		f.narrowed = f.narrowed || len(all) > 1
		return all[0], nil
	}
	elems, optional := make([]*shape, len(all)), false
	for i, s := range all {
		if s.schema.Type != all[0].schema.Type {
			return nil, errConflict
		}
		// Each enclosing array merges a nested struct again.
		if err := f.budget.Spend(fieldBytes * len(s.fields)); err != nil {
			return nil, err
		}
		elems[i], optional = s.elem, optional || s.schema.Optional
	}
	if all[0].elem != nil {
		elem, err := f.union(elems)
		if err != nil {
			return nil, err
		}
		return f.list(elem), nil
	}
	merged, err := f.mergeStructs(all, optional)
	if err == nil && f.oneMustFit && !slices.ContainsFunc(all, merged.extends) {
		return nil, errConflict
	}
	return merged, err
}

// without removes a placeholder from a list, unless the list has nothing else.
func without(all []*shape, placeholder *shape) []*shape {
	if !slices.ContainsFunc(all, func(s *shape) bool { return s != placeholder }) {
		return all
	}
	return slices.DeleteFunc(all, func(s *shape) bool { return s == placeholder })
}

// extends reports whether s, which was merged from part and others, has kept all types of part.
func (s *shape) extends(part *shape) bool {
	if s == part || s.schema.Type != part.schema.Type {
		return s == part
	}
	at := 0
	for i, field := range part.fields {
		if at = s.field([]byte(part.schema.Fields[i].Name), at); !s.fields[at].extends(field) {
			return false
		}
	}
	return s.elem == nil || s.elem.extends(part.elem)
}

// omitsMember reports whether a value that fits shape s has a member, at any depth, for which s has no field.
func (f *inference) omitsMember(n *node, s *shape) bool {
	if n.kind != object {
		for i := range n.nodes {
			if f.omitsMember(&n.nodes[i], s.elem) {
				return true
			}
		}
		return false
	}
	unplaced := 0
	for i := range n.nodes {
		if f.hasShape(&n.nodes[i]) {
			unplaced++
		}
	}
	for i, field := range s.fields {
		at := n.find(s.schema.Fields[i].Name, i)
		if at < 0 || !f.hasShape(&n.nodes[at]) {
			continue
		}
		if f.omitsMember(&n.nodes[at], field) {
			return true
		}
		unplaced--
	}
	return unplaced > 0
}

// hasShape reports whether the options keep a member with the value n.
func (f *inference) hasShape(n *node) bool {
	switch {
	case n.kind == null:
		return f.nullBytes
	case n.kind == array && len(n.nodes) == 0:
		return f.emptyString
	}
	return true
}
