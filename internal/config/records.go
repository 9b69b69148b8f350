package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Records has the header options that apply to all tables and to logical messages.
type Records struct {
	Headers     map[string]string // constants or templates, by name
	TimeFormat  string            // one of timeFormats; empty is postgres
	CloudEvents bool
	TraceColumn string
}

const (
	groupRecords   = "Records"
	traceColumnKey = "records.trace_column"
)

// UsualTraceColumn is where Debezium's outbox extension for Quarkus stores the trace context.
const UsualTraceColumn = "tracingspancontext"

var timeFormats = []string{"postgres", "rfc3339", "millis"}

// recordOptions are global because replay, verify and other commands must build the same records as the relay.
func recordOptions() []Option {
	return []Option{
		{
			Name: "topics.map", Flag: "topics-map", Group: groupTopics, Global: true,
			Help: "topic for one value of the template's placeholders, such as Billing::Invoice=invoices or <schema>:acme=acme.events; repeatable",
			at:   func(c *Config) any { return &c.Topics.Map },
		},
		{
			Name: "records.headers", Flag: "header", Group: groupRecords, Global: true,
			Help: "header for every record, as a constant or a template, such as kind=<event_type|snake>; repeatable",
			at:   func(c *Config) any { return &c.Records.Headers },
		},
		{
			Name: "records.time_format", Flag: "time-format", Group: groupRecords, Global: true, Enum: timeFormats,
			Help: "format of timestamp columns in headers; by default as PostgreSQL prints them",
			at:   func(c *Config) any { return &c.Records.TimeFormat },
		},
		{
			Name: "records.cloudevents", Flag: "cloudevents", Group: groupRecords, Global: true, Default: "false",
			Help: "send each event as a CloudEvent in Kafka's binary mode",
			at:   func(c *Config) any { return &c.Records.CloudEvents },
		},
		{
			Name: traceColumnKey, Flag: "trace-column", Group: groupRecords, Global: true,
			Help: "column of Java properties, such as " + UsualTraceColumn + ", to send as the headers traceparent and tracestate",
			at:   func(c *Config) any { return &c.Records.TraceColumn },
		},
	}
}

// Routing identifies the topic template together with topics.map.
func (c *Config) Routing() string { return stored.Routing(c.Topic, c.Topics.Map) }

// HeaderValuesOf returns a table's constant and template headers, and then those of records.headers that it does not replace.
func (c *Config) HeaderValuesOf(t Table) []HeaderValue {
	values, own := slices.Clone(t.HeaderValues), t.headerNames()
	for _, name := range slices.Sorted(maps.Keys(c.Records.Headers)) {
		if !slices.Contains(own, name) {
			values = append(values, HeaderValue{name, c.Records.Headers[name]})
		}
	}
	return values
}

func (t Table) headerNames() (names []string) {
	for _, h := range t.Headers {
		names = append(names, h.Name)
	}
	for _, h := range t.HeaderValues {
		names = append(names, h.Name)
	}
	return names
}

func (l *loader) checkRecords() {
	c := l.cfg
	if bad := checkName(c.Records.TraceColumn); c.Records.TraceColumn != "" && bad != nil {
		l.failAt(traceColumnKey, bad.Text, bad.Hint())
	}
	for _, o := range []struct {
		name string
		set  bool
	}{
		{"topics.map", len(c.Topics.Map) > 0}, {"records.headers", len(c.Records.Headers) > 0},
		{"records.time_format", c.Records.TimeFormat != ""}, {"records.cloudevents", c.Records.CloudEvents},
	} {
		if o.set && c.Debezium.Enabled() {
			l.failAt(o.name, "set together with a Debezium connector, whose keys determine the records", "remove one of the two")
		}
	}
	if len(c.Topics.Map) > 0 && !strings.Contains(c.Topic, "<") {
		l.failAt("topics.map", "the topic template has no placeholder whose values could be mapped", "set topic to a template such as shop.<aggregate_type>")
	}
	l.checkMapKeys()
	for _, value := range slices.Sorted(maps.Keys(c.Topics.Map)) {
		topic := c.Topics.Map[value]
		if strings.HasPrefix(topic, "<") && len(c.Topics.Allow) == 0 {
			l.failAt("topics.map", quote(topic)+" begins with a placeholder: anyone who can write events could publish to any topic", "give it a prefix, or list the topics in topics.allow")
		}
		parts, _ := template.ParseTopic(topic) // package route reports its faults
		l.checkMessageTemplate("topics.map", parts)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Records.Headers)) {
		parts, bad := template.ParseValue(c.Records.Headers[name])
		if bad != nil {
			l.failAt("records.headers", "header "+quote(name)+": "+bad.Text, bad.Hint())
		}
		if slices.Contains([]string{"", "id", "aggregate_type", "event_type"}, name) || strings.HasPrefix(name, "walpost-") {
			l.failAt("records.headers", "the header name "+quote(name)+" is reserved", "choose another name")
		}
		l.checkMessageTemplate("records.headers", parts)
		l.checkAttribute("records.headers", name)
	}
	for _, t := range c.Postgres.Tables {
		for _, name := range t.headerNames() {
			l.checkAttribute("postgres.tables", name)
		}
	}
}

// checkMapKeys refuses a key of topics.map whose placeholder the template lacks, and warns of keys that can match several.
func (l *loader) checkMapKeys() {
	parts, _ := template.ParseTopic(l.cfg.Topic) // package route reports its faults
	placeholders, warned := parts.Placeholders(), false
	for _, key := range slices.Sorted(maps.Keys(l.cfg.Topics.Map)) {
		switch named, _ := template.CutMapKey(key); {
		case named != "" && len(placeholders) > 0 && !slices.Contains(placeholders, named):
			l.failAt("topics.map", quote(key)+" names a placeholder that the topic template does not have", "use "+strings.Join(placeholders, " or "))
		case named == "" && len(placeholders) > 1 && !warned:
			warned = true
			l.warn("topics.map: "+quote(key)+" is compared with "+strings.Join(placeholders, " and ")+", so an event with that value in any of them reaches its topic",
				"begin each key with the placeholder that it is for, as in "+quote(placeholders[0]+":"+key))
		}
	}
}

func (l *loader) checkMessageTemplate(option string, parts template.Template) {
	if l.cfg.Messages() && parts.Uses(template.Schema, template.Table) {
		l.failAt(option, "with source message an event has no <schema> and no <table>", "remove the placeholder from "+quote(parts.String()))
	}
}

var attributeName = regexp.MustCompile(`^[a-z0-9]+$`)

// checkAttribute refuses a header name that would make the CloudEvents SDKs reject every record.
func (l *loader) checkAttribute(option, header string) {
	if name, ok := strings.CutPrefix(header, "ce_"); ok && l.cfg.Records.CloudEvents && !attributeName.MatchString(name) {
		l.failAt(option, "header "+quote(header)+" is not a valid CloudEvents attribute", "use only a-z and 0-9 after ce_, as in ce_tenantid")
	}
}
