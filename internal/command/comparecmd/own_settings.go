package comparecmd

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
)

// ownSettings names what governs each kind of difference, for when no proposed fix suits all its events.
var ownSettings = map[string]string{
	"topic":     "topic, topics.map",
	"partition": "columns.partition; kafka.partitioner cannot give these partitions",
	"key":       "columns.aggregate_id",
	"value":     "columns.payload; walpost sends that column as it was inserted",
	"header":    "records.headers, the table's headers",
	"timestamp": "columns.timestamp",
	"order":     "none: walpost publishes a transaction's events in the order of their inserts, so the application must insert them in the events' order",
	"absent":    "topic, kafka.brokers, and that the old relay has reached these events",
}

const wrappedFix = "the old relay wraps the payload, and walpost cannot: insert the whole value into a column, and name it in columns.payload"

const unpairedFix = "the key (columns.aggregate_id) and the payload (columns.payload): if the old relay builds them, the application must insert them instead; " +
	"if it is still sending older rows, increase --wait"

// ownSetting returns the first fix that suits all events with a difference.
func ownSetting(d *Difference, partitioners []codec.Partitioner) string {
	switch {
	case d.Kind == "partition" && len(partitioners) > 0:
		return "kafka.partitioner: " + string(partitioners[0])
	case d.unpaired:
		return unpairedFix
	case len(d.fixes) > 0:
		return d.fixes[0]
	}
	return ownSettings[d.Kind]
}

// misfitsOf returns the partitioners that would have put a record into another partition.
func misfitsOf(r *dedup.Record) []codec.Partitioner {
	return slices.DeleteFunc(slices.Clone(codec.Partitioners), func(p codec.Partitioner) bool {
		return r.Key == nil || p.Partition(r.Key, r.Partitions) == r.Partition
	})
}

// proposal finds the lines of walpost.yaml that would give one event a part of the old relay's record.
type proposal struct {
	*expected
	cfg *config.Config
}

// proposeFixes sets the fixes of the differences between an event and its record.
func proposeFixes(cfg *config.Config, e *expected, r *ownRecord) {
	p := proposal{e, cfg}
	for _, d := range e.pair.differences {
		switch d.Kind {
		case "topic":
			for _, text := range append(p.templates(r.Topic, "aggregate_type", "event_type"), r.Topic) {
				d.fixes = append(d.fixes, "topic: "+config.YAMLText(text))
			}
		case "key":
			d.fixes = p.columns(equalTo(r.Key), func(t *config.Table, column string) { t.Columns.AggregateID = column })
		case "value":
			d.fixes = p.columns(func(data []byte) bool { return fingerprint(data) == r.values[0] },
				func(t *config.Table, column string) { t.Columns.Payload = column })
			if slices.Contains(r.values, e.fingerprint) {
				d.fixes = append(d.fixes, wrappedFix)
			}
		case "header":
			d.fixes = p.header(d.Header, codec.HeaderValue(r.Headers, d.Header))
		}
	}
}

// header returns the settings that send a header: templates, then columns, then a constant.
func (p proposal) header(name string, value []byte) (fixes []string) {
	switch name { // these names are reserved
	case "id":
		return p.columns(equalTo(value), func(t *config.Table, column string) { t.Columns.ID = column })
	case "event_type":
		return p.columns(equalTo(value), func(t *config.Table, column string) { t.Columns.Type = column })
	case "aggregate_type":
		return p.columns(equalTo(value), func(t *config.Table, column string) { t.Columns.AggregateType = column })
	}
	if len(value) == 0 || !utf8.Valid(value) {
		return nil
	}
	addTemplate := func(text string) {
		fixes = append(fixes, "records.headers: "+config.YAMLMap(map[string]string{name: text}))
	}
	for _, text := range p.templates(string(value), "id", "aggregate_id", "event_type", "aggregate_type") {
		addTemplate(text)
	}
	for _, format := range []string{"", "rfc3339", "millis"} {
		matches := equalTo(value)
		if format != "" {
			matches = func(data []byte) bool { return event.FormatTime(data, format) == string(value) }
		}
		fixes = append(fixes, p.columns(matches, func(t *config.Table, column string) {
			t.Headers = slices.DeleteFunc(slices.Clone(t.Headers), func(h config.Header) bool { return h.Name == name })
			t.Headers = append(t.Headers, config.Header{Column: column, Name: name, Format: format})
		})...)
	}
	hasMember := func(data []byte) bool {
		n := parseJSON(data)
		return n != nil && n.member(name) != nil && n.member(name).token == string(value) && n.fingerprint() != p.fingerprint
	}
	fixes = append(fixes, p.columns(hasMember, func(t *config.Table, column string) { t.Columns.Headers = column })...)
	addTemplate(string(value))
	return fixes
}

// templates returns the templates with one of the placeholders that expand to text.
func (p proposal) templates(text string, placeholders ...string) (found []string) {
	for _, name := range placeholders {
		value := codec.HeaderValue(p.record.Headers, name)
		if name == "aggregate_id" {
			value = p.record.Key
		}
		for _, filters := range []string{"", "|lower", "|snake", "|kebab", "|last", "|last|snake", "|last|kebab"} {
			placeholder := "<" + name + filters + ">"
			parsed, _ := template.ParseValue(placeholder) // all of them are valid
			if part := string(parsed[0].Apply(slices.Clone(value), 0)); part != "" && strings.Contains(text, part) {
				found = append(found, strings.Replace(text, part, placeholder, 1))
			}
		}
	}
	return found
}

// columns returns postgres.tables with the event's entry changed, once for each column whose value matches.
func (p proposal) columns(matches func([]byte) bool, change func(*config.Table, string)) (fixes []string) {
	rel := p.row.Relation
	entry, _ := p.cfg.Postgres.Table(rel.Namespace, rel.Name)
	if entry.MatchedBy != nil {
		entry = *entry.MatchedBy
	}
	at := slices.IndexFunc(p.cfg.Postgres.Tables, func(t config.Table) bool { return t.String() == entry.String() })
	for i, value := range p.row.New {
		if column := rel.Columns[i].Name; at >= 0 && len(value.Data) > 0 && matches(value.Data) {
			tables := slices.Clone(p.cfg.Postgres.Tables)
			tables[at].Ignore = slices.DeleteFunc(slices.Clone(entry.Ignore), func(ignored string) bool { return ignored == column })
			change(&tables[at], column)
			fixes = append(fixes, "postgres.tables: "+config.YAMLList(tables, config.Table.YAML))
		}
	}
	return fixes
}

func equalTo(want []byte) func([]byte) bool {
	return func(data []byte) bool { return string(data) == string(want) }
}
