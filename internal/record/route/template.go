package route

import (
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config/template"
)

// DefaultTopic is the template that is used when none is given.
const DefaultTopic = "outbox.event.<aggregate_type>"

// parseTemplate parses a template, and checks that it can give an allowed topic.
func parseTemplate(s string, allow Allow) (template.Template, error) {
	bad := func(text, hint string) (template.Template, error) {
		return nil, problem.New(fmt.Sprintf("topic template %q: %s", s, text), hint)
	}
	if strings.HasPrefix(s, "__") {
		return bad("names that begin with __ are reserved for Kafka itself", "choose another prefix")
	}
	parts, fault := template.ParseTopic(s)
	if fault != nil {
		return bad(fault.Text, fault.Hint())
	}
	length := 0
	for _, p := range parts {
		if p.Header == "id" {
			return bad("<header:id> would create a topic for each event", template.TopicPlaceholders)
		}
		for i := range len(p.Text) {
			if !TopicByte(p.Text[i]) {
				return bad(fmt.Sprintf("%q is not valid in a topic name", p.Text[i:i+1]), template.TopicPlaceholders)
			}
		}
		length += len(p.Text)
	}
	if length > MaxTopic {
		return bad(fmt.Sprintf("longer than the %d characters that a topic name may have", MaxTopic), template.TopicPlaceholders)
	}
	if length < len(s) { // the rest depends on the event
		return parts, nil
	}
	if text, _ := checkTopic(s, true); text != "" {
		return bad(text, TopicForm+", and does not begin with __")
	}
	if !allow.Has(s) {
		return bad("the topic is not in topics.allow", "add it to topics.allow, which lists: "+strings.Join(allow.patterns, ", "))
	}
	return parts, nil
}
