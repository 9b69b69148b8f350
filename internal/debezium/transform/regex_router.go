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

func newRegexRouter(s *settings) (transform, error) {
	pattern, err := s.need("regex")
	if err != nil {
		return nil, err
	}
	text, err := s.need("replacement")
	if err != nil {
		return nil, err
	}
	t := &regexRouter{known: names[string]{}}
	if t.regex, err = javaregex.Compile(pattern); err != nil {
		return nil, &Error{Option: "regex", Err: problem.New("unusable regular expression: "+err.Error(), problem.HintOr(err, "correct the option's value"))}
	}
	if t.replacement, err = t.regex.Replacement(text); err != nil {
		return nil, &Error{Option: "replacement", Err: problem.New("Debezium starts, but fails on every record: "+err.Error(), problem.HintOr(err, "correct the option's value"))}
	}
	return t, nil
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
