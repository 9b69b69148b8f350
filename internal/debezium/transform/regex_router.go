package transform

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/javaregex"
)

// regexRouter renames topics: the expression has to match the whole name, and then
// its first find is replaced.
type regexRouter struct {
	regex       *javaregex.Regexp
	replacement *javaregex.Replacement
	known       names[string]
}

func newRegexRouter(s *settings) transform {
	s.need("regex") // a missing option is reported before an unusable one
	text := s.need("replacement")
	t := &regexRouter{regex: s.regex("regex"), known: names[string]{}}
	if s.err != nil {
		return nil
	}
	var err error
	if t.replacement, err = t.regex.Replacement(text); err != nil {
		s.fail("replacement", "Debezium starts, but fails on every record: "+err.Error(), problem.HintOr(err, "correct the option's value"))
	}
	return t
}

func (t *regexRouter) apply(r *Record) (bool, error) {
	var err error
	topic := t.known.get(r.Topic, func() string {
		topic := r.Topic
		if t.regex.MatchWhole(topic) {
			topic, err = t.replacement.First(topic)
		}
		return topic
	})
	if err != nil {
		delete(t.known, r.Topic)
		return false, err
	}
	r.Topic = topic
	return true, nil
}
