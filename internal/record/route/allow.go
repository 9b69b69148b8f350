package route

import (
	"fmt"
	"path"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/event"
)

// Allow says which topics may be written to. The zero value allows all.
type Allow struct{ patterns []string }

// NewAllow checks the patterns: names, or patterns with *, ? and [a-z]. None
// allows all topics.
func NewAllow(patterns []string) (Allow, error) {
	for _, p := range patterns {
		if _, err := path.Match(p, ""); err != nil || p == "" {
			return Allow{}, &problem.Error{Text: fmt.Sprintf("allowed topic %q is not a pattern", p), Fix: problem.Plain("use a topic's name, or a pattern with *, ? and [a-z]")}
		}
	}
	return Allow{slices.Clone(patterns)}, nil
}

// Has says whether the topic may be written to.
func (a Allow) Has(topic string) bool {
	for _, p := range a.patterns {
		if ok, _ := path.Match(p, topic); ok { // NewAllow has checked the pattern
			return true
		}
	}
	return len(a.patterns) == 0
}

// Reject is what becomes of an event whose topic may not; it does not name the
// event yet.
func (a Allow) Reject(topic string) *event.Reject {
	return &event.Reject{
		Err: problem.New(fmt.Sprintf("topic %q is not in topics.allow", topic),
			"add it to topics.allow, or correct what the application writes"),
	}
}

// RejectStorage is the same for a topic in which Kafka Connect keeps its own state.
func RejectStorage(topic string) *event.Reject {
	return &event.Reject{
		Err: problem.New(fmt.Sprintf("topic %q is reserved for Kafka Connect", topic),
			"correct what the application writes, or route.topic.regex and route.topic.replacement"),
	}
}

// Refused says why what an operator or walpost's own tables name must not be sent to a topic; nil: it
// may. The relay's role can write those tables.
func Refused(allow []string, topic string) *problem.Error {
	reserved := ""
	if Internal(topic) {
		reserved = fmt.Sprintf("topic name %q is reserved for Kafka itself", topic)
	}
	if text := TopicFault(topic, reserved); text != "" {
		return &problem.Error{Text: text, Fix: problem.Plain(TopicForm + "; the internal topics of Kafka, Kafka Connect and a schema registry are refused")}
	}
	if a := (Allow{allow}); !a.Has(topic) {
		return &problem.Error{Text: a.Reject(topic).Err.Error(), Fix: problem.Plain("add it to topics.allow here and in the relay's configuration, and restart the relay; or choose another topic with --to-topic")}
	}
	return nil
}
