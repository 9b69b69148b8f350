package route

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
)

// maxSampled bounds the events that a Sample keeps.
const maxSampled = 2000

// Sample keeps one event for each combination of the values that determine a topic.
type Sample struct {
	options Options
	router  *Router
	events  map[string]*event.Event // by their quoted values
	topics  map[aggregate]string    // the first topic of each aggregate
	split   string
}

type aggregate struct{ table, tenant, kind, id string }

// NewSample returns an empty sample. It ignores o.Allow.
func NewSample(o Options) (*Sample, error) {
	o.Allow = nil
	router, err := New(o)
	return &Sample{options: o, router: router, events: make(map[string]*event.Event), topics: make(map[aggregate]string)}, err
}

// Split describes an aggregate whose events have different topics. It is empty if the sample has none.
func (s *Sample) Split() string { return s.split }

// compareTopic compares an event's topic with that of its aggregate's first event.
func (s *Sample) compareTopic(ev *event.Event) {
	topic, err := s.router.topic(ev)
	if err != nil || len(ev.AggregateID) == 0 || s.split != "" {
		return
	}
	if ev.AggregateType == nil && len(bytes.Trim(ev.AggregateID, "0123456789")) == 0 {
		return // order 1 cannot be told from customer 1
	}
	tenant := ev.AppendValue(nil, &template.Part{Field: template.Header, Header: "tenant_id"})
	tenant = ev.AppendValue(tenant, &template.Part{Field: template.Header, Header: "tenant"})
	key := aggregate{ev.Table, string(tenant), string(ev.AggregateType), string(ev.AggregateID)}
	if first, seen := s.topics[key]; seen && first != topic {
		s.split = fmt.Sprintf("sampled rows with one key go to %s and %s", first, topic)
	} else if len(s.topics) < maxSampled {
		s.topics[key] = topic
	}
}

// Add copies an event whose values are new.
func (s *Sample) Add(ev *event.Event) {
	s.compareTopic(ev)
	parts := s.router.parts
	if own, mapped := s.router.templateOf(ev); mapped {
		parts = slices.Concat(parts, own)
	}
	var values []string
	for i, p := range parts {
		repeated := slices.ContainsFunc(parts[:i], func(q template.Part) bool { return q.Field == p.Field && q.Header == p.Header })
		if p.Field != template.Literal && !repeated {
			values = append(values, quoteValue(ev.AppendValue(nil, &p)))
		}
	}
	key := strings.Join(values, " with ")
	if s.events[key] != nil || len(s.events) >= maxSampled {
		return
	}
	kept := &event.Event{Table: ev.Table, Schema: ev.Schema, AggregateType: bytes.Clone(ev.AggregateType), Type: bytes.Clone(ev.Type)}
	for _, h := range ev.Headers {
		kept.Headers = append(kept.Headers, codec.Header{Name: h.Name, Value: bytes.Clone(h.Value)})
	}
	s.events[key] = kept
}

// Review is where the values of a sample go. All values are quoted.
type Review struct {
	Topics  map[string]string // by value
	Empty   []string          // values of which a part is NULL or empty
	Illegal []string          // values whose topic name is refused
	// Collisions are the groups of values that share a topic although the map does not list them, or whose topics
	// differ only in . and _, of which Kafka creates only one.
	Collisions [][]string
}

// NeedsFix reports whether there are faults that another template or map can resolve.
func (r Review) NeedsFix() bool { return len(r.Illegal)+len(r.Collisions) > 0 }

// Review routes the sample.
func (s *Sample) Review() Review { return s.review(s.router) }

func (s *Sample) review(router *Router) Review {
	r := Review{Topics: make(map[string]string)}
	groups, mapped := make(map[string][]string), make(map[string]bool)
	for _, value := range slices.Sorted(maps.Keys(s.events)) {
		ev := s.events[value]
		var parts template.Template
		parts, mapped[value] = router.templateOf(ev)
		if topic, err := router.topic(ev); err == nil {
			r.Topics[value], groups[collisionKey(topic)] = topic, append(groups[collisionKey(topic)], value)
		} else if slices.ContainsFunc(parts, func(p template.Part) bool { return len(ev.AppendValue(nil, &p)) == 0 }) {
			r.Empty = append(r.Empty, value)
		} else {
			r.Illegal = append(r.Illegal, value)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		group := groups[key]
		unlisted := slices.DeleteFunc(slices.Clone(group), func(value string) bool { return mapped[value] })
		if len(unlisted) > 1 || slices.ContainsFunc(group, func(value string) bool { return r.Topics[value] != r.Topics[group[0]] }) {
			r.Collisions = append(r.Collisions, group)
		}
	}
	return r
}

func collisionKey(topic string) string { return strings.ReplaceAll(topic, ".", "_") }

// Fix finds a template, or else a map, under which every value has a legal topic of its own, and returns the review
// under those options. If inUse is set, the values that have such a topic keep it.
func (s *Sample) Fix(inUse bool) (_ Options, _ Review, ok bool) {
	before := s.Review()
	faulty := slices.Clone(before.Illegal)
	for _, group := range before.Collisions {
		faulty = append(faulty, group[1:]...)
	}
	colliding := slices.Concat(before.Collisions...)
	for _, o := range append(s.filterCandidates(), s.mapCandidates(before, faulty)...) {
		router, err := New(o)
		if err != nil {
			continue
		}
		after, moved := s.review(router), false
		for value, topic := range before.Topics {
			moved = moved || after.Topics[value] != topic && !slices.Contains(colliding, value)
		}
		if !after.NeedsFix() && (!moved || !inUse) {
			return o, after, true
		}
	}
	return s.options, before, false
}

// filterCandidates gives other filters to the placeholders that have filters or illegal characters.
func (s *Sample) filterCandidates() (candidates []Options) {
	for _, filters := range [][]template.Filter{{template.Snake}, {template.Snake, template.Safe}, {template.Safe}, {template.Last, template.Snake, template.Safe}} {
		parts := slices.Clone(s.router.parts)
		for i, p := range parts {
			for _, ev := range s.events {
				if p.Filters != nil || slices.ContainsFunc(ev.AppendValue(nil, &p), func(c byte) bool { return !TopicByte(c) }) {
					parts[i].Filters = filters
				}
			}
		}
		candidates = append(candidates, Options{Topic: parts.String(), Map: s.options.Map})
	}
	return candidates
}

// mapCandidates has one candidate for each placeholder, which lists the faulty values of that placeholder.
func (s *Sample) mapCandidates(before Review, faulty []string) (candidates []Options) {
	for i, p := range slices.Backward(s.router.parts) {
		if p.Field == template.Literal {
			continue
		}
		o, taken := Options{Topic: s.options.Topic, Map: make(map[string]string)}, make(map[string]bool)
		maps.Copy(o.Map, s.options.Map)
		for _, topic := range before.Topics {
			taken[collisionKey(topic)] = true
		}
		p.Filters = []template.Filter{template.Snake, template.Safe}
		for _, value := range faulty {
			ev, parts := s.events[value], slices.Clone(s.router.parts)
			name, _ := ev.Expand(nil, template.Template{p})
			parts[i] = template.Part{Text: fmt.Sprintf("%.100s", name)}
			for n := 2; n < 100; n++ {
				if topic, missing := ev.Expand(nil, parts); missing == nil && !taken[collisionKey(string(topic))] {
					taken[collisionKey(string(topic))] = true
					break
				}
				parts[i].Text = fmt.Sprintf("%.100s-%d", name, n)
			}
			key := string(ev.AppendValue(nil, &p))
			if len(s.router.parts.Placeholders()) > 1 {
				key = p.Unfiltered() + ":" + key
			}
			o.Map[key] = parts.String()
		}
		candidates = append(candidates, o)
	}
	return candidates
}

// quoteValue quotes a value for people. The backslashes of a PHP class name stay single.
func quoteValue(value []byte) string {
	return strings.ReplaceAll(fmt.Sprintf("%.300q", value), `\\`, `\`)
}
