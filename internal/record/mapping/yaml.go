package mapping

import (
	"strings"

	"github.com/walpost/walpost/internal/config"
)

// File returns a walpost.yaml with the proposed tables and a topic template. Comments explain the guesses.
// allow is the configured topics.allow, which a template without a prefix requires. order is a result of GuessOrder.
func File(tables []*Proposal, topic Topic, allow []string, order string) string {
	var b strings.Builder
	line := func(indent int, text, comment string) {
		b.WriteString(strings.Repeat(" ", indent) + text)
		if comment != "" {
			b.WriteString("  # " + comment)
		}
		b.WriteByte('\n')
	}
	line(0, "# Proposed by walpost init from the names and types of the columns. Check the guesses.", "")
	line(0, "postgres:", "")
	if order != "" {
		line(2, "snapshot_order: "+config.YAMLText(order), "guessed, so that retried rows are not sent last; "+OrderCaveat)
	}
	line(2, "tables:", "")
	for _, p := range tables {
		t := p.Table
		line(4, "- name: "+config.YAMLText(t.EntryName()), "")
		if t.Columns != (config.Columns{}) {
			line(6, "columns:", "")
		}
		for _, f := range t.Columns.YAML() {
			if f.Value != "" {
				line(8, f.Key+": "+f.Value, p.Why[f.Key])
			} else if why := p.Why[f.Key]; why != "" {
				line(8, "# "+f.Key+": "+why, "")
			}
		}
		if len(t.Headers)+len(t.HeaderValues) > 0 {
			line(6, "headers:", "")
		}
		if why := p.Why["listener"]; why != "" {
			line(8, "# "+why, "")
		}
		for _, h := range t.HeadersYAML() {
			line(8, "- "+h, "")
		}
		if len(t.Ignore) > 0 {
			line(6, "ignore: "+config.YAMLList(t.Ignore, config.YAMLText), "not sent; list a column under headers to send it")
		}
		if t.RetentionCondition != "" {
			line(6, "retention_condition: "+config.YAMLText(t.RetentionCondition), "")
		} else if why := p.Why["retention_condition"]; why != "" {
			line(6, "# retention_condition: "+why, "")
		}
		if t.SnapshotCondition != "" {
			line(6, "snapshot_condition: "+config.YAMLText(t.SnapshotCondition), p.Why["snapshot_condition"])
		} else if why := p.Why["snapshot_condition"]; why != "" {
			line(6, "# snapshot_condition: "+why, "")
		}
		if why := p.Why["generated"]; why != "" {
			line(6, "# "+why, "")
		}
	}
	for _, comment := range topic.Comments {
		line(0, "# "+comment, "")
	}
	line(0, "topic: "+config.YAMLText(topic.Template), topic.Why)
	why := "as configured"
	if len(allow) == 0 && strings.HasPrefix(topic.Template, "<") {
		allow, why = []string{"*"}, "list your topics here: with '*', whoever writes a row can publish to any topic"
	}
	if len(allow)+len(topic.Map) > 0 {
		line(0, "topics:", "")
	}
	if len(topic.Map) > 0 {
		line(2, "map: "+config.YAMLMap(topic.Map), "")
	}
	if len(allow) > 0 {
		line(2, "allow: "+config.YAMLList(allow, config.YAMLText), why)
	}
	for _, p := range tables {
		if p.TraceColumn != "" {
			line(0, "records:", "")
			line(2, "trace_column: "+config.YAMLText(p.TraceColumn), "guessed from its name; sent as traceparent and tracestate")
			break
		}
	}
	for _, p := range tables {
		if why := p.Why["time_zone"]; why != "" {
			line(0, "# retention:", "")
			line(0, "#   time_zone: UTC", why)
			break
		}
	}
	return b.String()
}
