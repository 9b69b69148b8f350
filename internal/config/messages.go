package config

import "github.com/walpost/walpost/internal/config/template"

// Messages says that events are logical messages, which no table has.
func (c *Config) Messages() bool { return c.Source == SourceMessage }

// checkMessages refuses what needs a table, where there is none.
func (l *loader) checkMessages() {
	c := l.cfg
	if !c.Messages() || l.bad["source"] {
		return
	}
	if c.Debezium.Enabled() {
		l.failAt("source", "set together with a Debezium connector, which determines the source", "remove one of the two")
		return
	}
	topic, _ := template.ParseTopic(c.Topic) // package route reports its faults
	const hint = "remove it, or use source slot, which reads a table"
	for _, it := range []struct {
		name string
		set  bool
		why  string
	}{
		{"postgres.tables", l.set("postgres.tables"), "source message reads no table"},
		{"postgres.snapshot", c.Postgres.Snapshot == SnapshotInitial, "with source message there is no table to snapshot"},
		{"postgres.snapshot_order", c.Postgres.SnapshotOrder != "", "with source message there are no rows to order"},
		{"retention.published", c.Retention.Published > 0, "with source message there are no rows to delete"},
		{"retention.partitions_ahead", c.Retention.PartitionsAhead > 0, "with source message there is no table with partitions"},
		{traceColumnKey, c.Records.TraceColumn != "", "with source message there are no columns; each message carries its own traceparent and tracestate"},
		{"guard.on_critical", c.Guard.OnCritical == GuardRelease, "with source message releasing WAL would lose events, because there is no table to backfill from"},
		{"topic", topic.Uses(template.Table), "with source message an event has no <table>"},
		{"topic", topic.Uses(template.Schema), "with source message an event has no <schema>"},
	} {
		if it.set && !l.bad[it.name] {
			l.failAt(it.name, it.why, hint)
		}
	}
	c.Postgres.Tables = nil
}
