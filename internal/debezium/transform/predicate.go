package transform

import (
	"slices"
	"strings"
)

// predicates is where those of Kafka are.
const predicates = kafka + "predicates."

// predicate says to which records a transform is applied.
type predicate struct {
	test   func(r *Record) bool
	negate bool
}

// Test says that the transform is applied. That of nil is always.
func (p *predicate) Test(r *Record) bool { return p == nil || p.test(r) != p.negate }

// NewPredicate makes a predicate. The error is an *Error.
func NewPredicate(c *Predicate) (*predicate, error) {
	p := &predicate{negate: c.Negate}
	s := &settings{values: c.Options}
	switch strings.TrimPrefix(c.Class, predicates) {
	case "TopicNameMatches":
		re := s.regex("pattern")
		known := names[bool]{}
		p.test = func(r *Record) bool { return known.get(r.Topic, func() bool { return re.MatchWhole(r.Topic) }) }
	case "HasHeaderKey":
		name := s.need("name")
		p.test = func(r *Record) bool {
			return slices.ContainsFunc(r.Headers, func(h Header) bool { return h.Name == name })
		}
	case "RecordIsTombstone":
		p.test = func(r *Record) bool { return !r.Value.Value.Valid }
	default:
		text := "walpost does not support this predicate"
		if strings.HasPrefix(c.Class, predicates) { // walpost has all of them
			text = "Kafka Connect has no such predicate, and does not accept the connector either"
		}
		s.fail("", text, "use TopicNameMatches, HasHeaderKey or RecordIsTombstone")
	}
	return p, s.err
}

// names keeps what was found out about topics.
type names[T any] map[string]T

const maxNames = 1 << 14

// maxName is the length of Kafka's longest topic name. Longer names are not cached.
const maxName = 249

func (n names[T]) get(name string, find func() T) T {
	if v, ok := n[name]; ok {
		return v
	}
	if len(name) > maxName {
		return find()
	}
	if len(n) >= maxNames {
		clear(n)
	}
	v := find()
	n[name] = v
	return v
}
