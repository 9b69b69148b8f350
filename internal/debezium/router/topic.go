package router

import (
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/record/route"
)

// maxTopics bounds the values whose topic is kept. Beyond it all are forgotten.
const maxTopics = 1 << 14

// matchCost is charged for each byte of a routing value, which regular expressions copy and index.
const matchCost = 16

// topics is Connect's RegexRouter.
type topics struct {
	regex       *javaregex.Regexp
	replacement *javaregex.Replacement
	known       map[string]string
	renamed     bool // transforms after the router have the last word
}

func newTopics(o *Options) (topics, error) {
	t := topics{known: make(map[string]string), renamed: len(o.After) > 0}
	var err error
	if t.regex, err = javaregex.Compile(o.TopicRegex); err != nil {
		return t, problem.New("route.topic.regex: "+err.Error(), problem.HintOr(err, "correct the option's value"))
	}
	if t.replacement, err = t.regex.Replacement(o.TopicReplace); err != nil {
		return t, problem.New("route.topic.replacement: "+err.Error(), problem.HintOr(err, "correct the option's value"))
	}
	return t, nil
}

// of gives the topic for a value of the routing column: when all of it matches,
// the first match in it is replaced.
func (t *topics) of(value []byte) (topic, fault, hint string) {
	if topic, ok := t.known[string(value)]; ok {
		return topic, "", ""
	}
	topic = string(value)
	if t.regex.MatchWhole(topic) {
		var err error
		if topic, err = t.replacement.First(topic); err != nil {
			return "", err.Error(), problem.HintOr(err, "correct the value that the application writes")
		}
	}
	if !t.renamed {
		if fault, hint = topicFault(topic); fault != "" {
			return "", fault, hint
		}
	}
	if len(value) > route.MaxTopic {
		return topic, "", "" // too long to cache
	}
	if len(t.known) >= maxTopics {
		clear(t.known)
	}
	t.known[string(value)] = topic
	return topic, "", ""
}

// FitsTopic says that a topic can have the text in its name.
func FitsTopic(text string) bool {
	for i := range len(text) {
		if !route.TopicByte(text[i]) {
			return false
		}
	}
	return true
}

// RefusesTopic says that the router makes no record for a topic of this name.
func RefusesTopic(name string) bool {
	fault, _ := topicFault(name)
	return fault != ""
}

// topicFault says why the broker would refuse a topic's name.
func topicFault(name string) (text, hint string) {
	reserved := ""
	if route.Internal(name) {
		reserved = fmt.Sprintf("topic %q is internal to Kafka", name)
	}
	if text = route.TopicFault(name, reserved); text == "" {
		return "", ""
	}
	return text, route.TopicForm + "; correct the value that the application writes, or route.topic.regex and route.topic.replacement"
}
