package route

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// maxTopics bounds the topic names that are kept. Beyond it all are forgotten:
// an application with more topics pays an allocation now and then.
const maxTopics = 1 << 12

// keepBytes is the size up to which a Router keeps its buffer for names.
const keepBytes = 1 << 10

// Options of a Router. The zero value routes by aggregate type, to any topic.
type Options struct {
	// Topic is the template; DefaultTopic when empty.
	Topic string
	// Map replaces the template for single values of its placeholders, before any filter. The leftmost mapped value
	// counts. A key such as <schema>:tenant_a applies to that placeholder only, and precedes a plain value.
	Map map[string]string
	// Allow lists the topics that may be written to, as names or as patterns
	// with *, ? and [a-z]; any topic when it is empty.
	Allow []string
}

// Router makes records of events. It is not safe for concurrent use.
type Router struct {
	parts  template.Template
	mapped []map[string]template.Template // for each of parts, by value; nil without a map
	allow  Allow
	topics map[string]string
	name   []byte

	onInvalidAttribute func(table, header string) // may be nil
}

// New checks the options.
func New(o Options) (*Router, error) {
	if o.Topic == "" {
		o.Topic = DefaultTopic
	}
	allow, err := NewAllow(o.Allow)
	if err != nil {
		return nil, err
	}
	r := &Router{allow: allow, topics: make(map[string]string)}
	if r.parts, err = parseTemplate(o.Topic, allow); err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(o.Map)) {
		topic, err := parseTemplate(o.Map[key], allow)
		if err != nil {
			return nil, fmt.Errorf("topics.map: value %q: %w", key, err)
		}
		r.addMapped(key, topic)
	}
	return r, nil
}

// addMapped adds an entry of the map to the placeholders that it applies to.
func (r *Router) addMapped(key string, topic template.Template) {
	for len(r.mapped) < len(r.parts) {
		r.mapped = append(r.mapped, make(map[string]template.Template))
	}
	placeholder, value := template.CutMapKey(key)
	for i, p := range r.parts {
		if p.Field != template.Literal && (placeholder == p.Unfiltered() || placeholder == "" && r.mapped[i][value] == nil) {
			r.mapped[i][value] = topic
		}
	}
}

// Route fills rec from ev; of its Tag only the Source. The record's slices are
// those of the event, but for Headers, which belongs to rec and is reused. The
// error is an *event.Reject, and rec is then not to be used.
func (r *Router) Route(ev *event.Event, rec *sink.Record) error {
	if ev.InvalidAttribute != "" && r.onInvalidAttribute != nil {
		r.onInvalidAttribute(ev.Table, ev.InvalidAttribute)
	}
	topic, err := r.topic(ev)
	if err != nil {
		return err
	}
	partition, err := r.partition(ev)
	if err != nil {
		return err
	}
	rec.Topic, rec.Partition = topic, partition
	rec.Key, rec.Value = ev.AggregateID, ev.Payload
	rec.Time, rec.Dated = ev.Time, ev.Dated
	ids := 1
	if ev.BinaryID != nil {
		ids = 2
	}
	rec.Headers = slices.Grow(rec.Headers[:0], ids+len(ev.Headers))[:ids+len(ev.Headers)]
	rec.Headers[0] = sink.Header{Name: "id", Value: ev.ID}
	if ev.BinaryID != nil {
		rec.Headers[0].Value, rec.Headers[1] = ev.BinaryID, sink.Header{Name: sink.TextIDHeader, Value: ev.ID}
	}
	for i := range ev.Headers {
		to, from := &rec.Headers[ids+i], &ev.Headers[i]
		to.Name, to.Value = from.Name, from.Value
	}
	rec.Tag.Source = ev.Source
	return nil
}

// templateOf returns the template for an event, and whether that comes from the map.
func (r *Router) templateOf(ev *event.Event) (_ template.Template, mapped bool) {
	if len(r.mapped) == 0 {
		return r.parts, false
	}
	for i := range r.parts {
		if p := &r.parts[i]; p.Field != template.Literal {
			r.name = ev.AppendValue(r.name[:0], p)
			if parts, ok := r.mapped[i][string(r.name)]; ok {
				return parts, true
			}
		}
	}
	return r.parts, false
}

// topic also gives a name that is only not allowed, with the error: once it is, later events have to wait for this one.
func (r *Router) topic(ev *event.Event) (string, error) {
	parts, _ := r.templateOf(ev)
	text, missing := ev.Expand(r.name[:0], parts)
	if r.name = text; cap(text) > keepBytes {
		r.name = nil
	}
	if missing != nil {
		return "", reject(ev, fmt.Sprintf("no topic: the event has no value for %q", missing.String()),
			"have the application write this value for every event, or remove its placeholder from the topic template")
	}
	// Whether a leading underscore is allowed depends on the template, so the cache alone cannot decide.
	underscore := strings.HasPrefix(parts[0].Text, "_")
	if name, known := r.topics[string(text)]; known && (underscore || name[0] != '_') {
		return name, nil
	}
	name := string(text[:min(len(text), MaxTopic+1)])
	if text, hint := checkTopic(name, underscore); text != "" {
		return "", reject(ev, text, hint)
	}
	if !r.allow.Has(name) {
		bad := r.allow.Reject(name)
		bad.Table, bad.EventID = ev.Table, string(ev.ID)
		return name, bad
	}
	if len(r.topics) >= maxTopics {
		clear(r.topics)
	}
	r.topics[name] = name
	return name, nil
}

// Check refuses a table that has no column for the aggregate type if the topic template needs one.
func (r *Router) Check(table string, plan *event.Plan) error {
	if plan.Columns().AggregateType != "" || !r.parts.Uses(template.AggregateType) {
		return nil
	}
	return &event.Reject{
		Table: table, Err: problem.New("the topic template needs <aggregate_type>, and no column is mapped to aggregate_type",
			"set topic to a fixed name, or map aggregate_type in the configuration"), Unmapped: true,
	}
}

// Reaches says whether an event could have that topic, as far as its beginning tells.
func (r *Router) Reaches(topic string) bool {
	for _, byValue := range r.mapped {
		for _, parts := range byValue {
			fixed := len(parts) == 1 && parts[0].Field == template.Literal
			if topic == parts[0].Text || !fixed && strings.HasPrefix(topic, parts[0].Text) {
				return r.allow.Has(topic)
			}
		}
	}
	return strings.HasPrefix(topic, r.parts[0].Text) && r.allow.Has(topic)
}

// Produces reports whether the template or an entry of the map can give a topic, whether or not that is allowed.
func (r *Router) Produces(topic string) bool {
	for _, byValue := range r.mapped {
		for _, parts := range byValue {
			if canExpand(parts, nil, topic) {
				return true
			}
		}
	}
	return canExpand(r.parts, r.mapped, topic)
}

// canExpand reports whether some values expand parts to text. mapped has the values that bypass each part, or is empty.
func canExpand(parts template.Template, mapped []map[string]template.Template, text string) bool {
	if len(parts) == 0 {
		return text == ""
	}
	p, laterMapped := &parts[0], mapped[min(1, len(mapped)):]
	if p.Field == template.Literal {
		rest, found := strings.CutPrefix(text, p.Text)
		return found && canExpand(parts[1:], laterMapped, rest)
	}
	for end := 1; end <= len(text); end++ {
		value := text[:end]
		filtered := string(p.Apply([]byte(value), 0)) // a filter leaves its own results unchanged
		bypassed := len(mapped) > 0 && len(p.Filters) == 0 && mapped[0][value] != nil
		if filtered == value && !bypassed && canExpand(parts[1:], laterMapped, text[end:]) {
			return true
		}
	}
	return false
}

func (r *Router) partition(ev *event.Event) (int32, error) {
	if ev.Partition == nil && ev.AggregateID == nil {
		return sink.Spread(ev.ID), nil
	}
	if ev.Partition == nil {
		return sink.ByKey, nil
	}
	n, err := strconv.ParseUint(string(ev.Partition), 10, 31)
	if err != nil {
		return 0, reject(ev, fmt.Sprintf("%s is not a partition number", quote(ev.Partition)),
			"the partition column must be 0 or more, or NULL to partition by key")
	}
	return int32(n), nil
}

func reject(ev *event.Event, text, hint string) *event.Reject {
	return &event.Reject{Table: ev.Table, EventID: string(ev.ID), Err: problem.New(text, hint)}
}

func quote(b []byte) string { return strconv.Quote(string(b[:min(len(b), 40)])) }
