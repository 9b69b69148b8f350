package registry

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Topics are those whose subjects ProbeRules checks.
type Topics struct {
	Known   []string
	Matches func(string) bool // selects further topics by their subjects' names
}

// ProbeRules returns the refusal for the first of the topics' subjects that has a rule for writing, or nil. It only reads.
// A subject that is named after a record alone belongs to no topic, and is not checked.
func ProbeRules(of kafkaconnect.Converter, topics Topics) (refused, err error) {
	c, ok := of.(*converter)
	if !ok {
		return nil, nil
	}
	store, ok := c.store.(*confluent)
	if !ok {
		return nil, nil
	}
	subjects, err := c.subjectsOf(store, topics)
	if err != nil {
		return nil, err
	}
	for _, name := range subjects {
		err := store.checkLatest(subject{name: name})
		if _, isRule := errors.AsType[*ruleError](err); isRule {
			return problem.New("subject "+name+": "+err.Error(), ruleHint), nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// subjectsOf returns the subjects of the topics. That of a known topic need not exist, since it can inherit rules.
func (c *converter) subjectsOf(store *confluent, topics Topics) ([]string, error) {
	var subjects []string
	if err := store.askOptional("subjects?deleted=false", &subjects); err != nil {
		return nil, err
	}
	subjects = slices.DeleteFunc(subjects, func(name string) bool {
		topic := c.topicOf(name)
		return topic == "" || !slices.Contains(topics.Known, topic) && !topics.Matches(topic)
	})
	for _, topic := range topics.Known {
		c.Topic(topic)
		at, err := c.subject(&schema{})
		if e, ok := errors.AsType[*kafkaconnect.Error](err); ok && e.Passing {
			return nil, err
		}
		if err == nil { // otherwise the name depends on the record
			subjects = append(subjects, at.name)
		}
	}
	slices.Sort(subjects)
	return slices.Compact(subjects), nil
}

// topicOf returns the topic that the naming strategy has put into a subject's name, or "".
func (c *converter) topicOf(name string) string {
	at := strings.LastIndexByte(name, '-') // a record's name has no hyphen
	if at < 0 || c.naming != byTopicRecord && (c.naming != byTopic || name[at+1:] != part(c.role)) {
		return ""
	}
	return name[:at]
}

// checkLatest checks the rules of a subject, and those of its latest version if it has one.
func (c *confluent) checkLatest(at subject) error {
	var found version
	if err := c.askOptional("subjects/"+url.PathEscape(at.name)+"/versions/latest", &found); err != nil {
		return err
	}
	if err := c.checkVersion(at, &found, found.Schema == ""); err != nil {
		return err
	}
	return c.checkSubject(at)
}
