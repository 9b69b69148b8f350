package connectorconfig

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/sink"
)

const topicGroups = "topic.creation.groups"

// groupPrefixes returns the prefix of each listed group's keys, in the order in which groups are tried.
func (r *reading) groupPrefixes() (prefixes []string) {
	for _, name := range splitList(r.value(topicGroups, "")) {
		if name != "default" {
			prefixes = append(prefixes, "topic.creation."+name+".")
		}
	}
	return prefixes
}

func decideTopicGroups(r *reading, _ *setting) verdict {
	if why := r.creationOff(); why != "" {
		return ignored(why)
	}
	for _, prefix := range r.groupPrefixes() {
		r.spec.Kafka.TopicGroups = append(r.spec.Kafka.TopicGroups, r.readTopicGroup(prefix))
	}
	return same("a new topic gets the settings of the first group that includes it")
}

// readTopicGroup collects the settings of one group. decideGroupSetting refuses the malformed ones.
func (r *reading) readTopicGroup(prefix string) sink.TopicGroup {
	group := sink.TopicGroup{Configs: map[string]string{}}
	var include, exclude topicPatterns
	for key := range r.connector.byKey {
		name, ok := strings.CutPrefix(key, prefix)
		if !ok {
			continue
		}
		switch value := strings.TrimSpace(r.value(key, "")); name {
		case "include":
			include, _ = compileTopicPatterns(value)
		case "exclude":
			exclude, _ = compileTopicPatterns(value)
		case "partitions":
			group.Partitions, _ = strconv.Atoi(value)
		case "replication.factor":
			group.ReplicationFactor, _ = strconv.Atoi(value)
		default:
			group.Configs[name] = value
		}
	}
	group.Matches = func(topic string) bool { return include.match(topic) && !exclude.match(topic) }
	return group
}

func decideGroupSetting(r *reading, s *setting) verdict {
	if why := r.creationOff(); why != "" {
		return ignored(why)
	}
	for _, prefix := range r.groupPrefixes() {
		name, ok := strings.CutPrefix(s.key, prefix)
		if !ok {
			continue
		}
		switch name {
		case "include", "exclude":
			if _, err := compileTopicPatterns(s.value); err != nil {
				return refused(err.Error(), "use regular expressions for whole topic names, separated by commas")
			}
		case "partitions", "replication.factor":
			if n, hint := parseInt(s, -1); hint != "" || n == 0 {
				return malformed(s, "use a number, or -1 for the broker's default")
			}
		}
		return same("a setting of a group of newly created topics")
	}
	return ignored("belongs to no group in " + topicGroups)
}

// topicPatterns is a group's include or exclude list.
type topicPatterns []*javaregex.Regexp

func compileTopicPatterns(list string) (patterns topicPatterns, err error) {
	for _, text := range splitList(list) {
		pattern, err := javaregex.Compile(text)
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

func (p topicPatterns) match(topic string) bool {
	return slices.ContainsFunc(p, func(pattern *javaregex.Regexp) bool { return pattern.MatchWhole(topic) })
}
