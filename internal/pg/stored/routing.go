package stored

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// KeptEventsPrefix precedes, in the operator log's routing, a topic that had neither compaction nor a short retention.
const KeptEventsPrefix = "events are kept in "

const mapMarker = " with topics.map #"

// Routing is how a relay's topics are stored: the template, followed by a digest of topics.map if there is one.
func Routing(template string, topics map[string]string) string {
	if len(topics) == 0 {
		return template
	}
	var entries []byte
	for _, value := range slices.Sorted(maps.Keys(topics)) {
		entries = append(entries, value+"\x00"+topics[value]+"\x00"...)
	}
	return fmt.Sprintf("%s%s%.4x", template, mapMarker, sha256.Sum256(entries))
}

// ParseRouting returns the template of a Routing, and whether it has a map.
func ParseRouting(routing string) (template string, mapped bool) {
	template, _, mapped = strings.Cut(routing, mapMarker)
	return template, mapped
}

// Templates is checkpoint.topic: the current Routing and, after a change, the previous one and the time of the change.
type Templates []string

// Current returns the current Routing, or "".
func (t Templates) Current() string {
	if len(t) == 0 {
		return ""
	}
	return t[0]
}

// Changed reports whether there is a previous Routing.
func (t Templates) Changed() bool { return len(t) >= 3 }

// Previous returns the previous Routing and when it was replaced. Changed must hold.
func (t Templates) Previous() (routing string, until time.Time, err error) {
	until, err = time.Parse(time.RFC3339, t[2])
	return t[1], until, err
}
