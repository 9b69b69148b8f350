package config

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

const (
	maxStatusInterval = 10 * time.Second
	maxPollInterval   = 60 * time.Second
	minInFlight       = Size(1 << 20)
	minEvent          = Size(1 << 20)
	maxEvent          = Size(95 << 20)
)

// check looks at values one by one, then at what contradicts what.
func (l *loader) check(options []Option) {
	for i := range options {
		o := &options[i]
		if !l.bad[o.Name] {
			l.checkOne(o, o.at(l.cfg))
		}
	}
	l.checkPostgres()
	l.checkBrokers()
	l.checkKafka()
	l.checkTopics()
	l.checkRecords()
	l.checkRetention()
	l.checkRelay()
	l.checkMessages()
	l.checkDebezium()
	if l.cfg.Kafka.ClientID == "" {
		l.cfg.Kafka.ClientID = "walpost-" + l.cfg.Postgres.Slot
	}
	switch {
	case l.cfg.Source == SourcePoll:
		l.checkPoll()
	case l.cfg.Postgres.MarkColumn != "":
		l.failAt("postgres.mark_column", "only source poll marks rows", "remove it, or set source to poll")
	}
}

// checkOne knows the rules that follow from a value's kind alone.
func (l *loader) checkOne(o *Option, at any) {
	switch p := at.(type) {
	case *time.Duration:
		if *p < 0 || *p == 0 && l.set(o.Name) {
			l.failAt(o.Name, "must be more than zero, is "+FormatDuration(*p), durationHint)
		}
	case *walSize:
		l.checkOne(o, (*Size)(p))
	case *Size:
		if *p < 0 || *p == 0 && l.set(o.Name) {
			l.failAt(o.Name, "must be more than zero, is "+p.String(), sizeHint)
		}
	case *string:
		l.checkEnum(o, p)
	}
}

func (l *loader) checkEnum(o *Option, p *string) {
	if len(o.Enum) == 0 || *p == "" && o.Default == "" {
		return
	}
	if *p = o.enumValue(*p); slices.Contains(o.Enum, *p) {
		return
	}
	hint := "one of " + strings.Join(o.Enum, ", ")
	if near, ok := Closest(*p, o.Enum); ok {
		hint = fmt.Sprintf("did you mean %q?", near)
	}
	l.failAt(o.Name, "unknown value "+quote(*p), hint)
}

// set says whether an option has a value of its own, good or bad.
func (l *loader) set(name string) bool { return l.cfg.origins[name].Text != fromDefault }

func (l *loader) checkPostgres() {
	p := &l.cfg.Postgres
	l.checkDSN()
	l.checkDatabaseToken()
	switch {
	case l.bad["postgres.shares"]:
	case p.Shares < 1 || p.Shares > mostShares:
		l.failAt("postgres.shares", "is out of range", "use 1 to 16: each share is a relay with its own connections")
	case p.Shares > 1 && p.MarkColumn == "":
		l.failAt("postgres.shares", "shares require a mark column", "remove it, or set postgres.mark_column")
	}
	if !l.bad["postgres.slot"] && !validSlot(p.Slot) {
		l.failAt("postgres.slot", quote(p.Slot)+" is not a slot name", "use a-z, 0-9 and _, at most 63 characters")
	}
	if !l.bad["postgres.publication"] {
		if bad := checkName(p.Publication); bad != nil {
			l.failAt("postgres.publication", bad.Text, bad.Hint())
		}
	}
	if !l.bad["postgres.status_interval"] && p.StatusInterval > maxStatusInterval {
		l.failAt("postgres.status_interval", FormatDuration(p.StatusInterval)+" is more than 10s",
			"PostgreSQL closes a replication connection that sends no status updates; use 10s or less")
	}
	if !l.bad["postgres.poll_interval"] && p.PollInterval > maxPollInterval {
		l.failAt("postgres.poll_interval", FormatDuration(p.PollInterval)+" is more than 60s",
			"use 60s or less, so that a broken publication is detected promptly")
	}
	if !l.bad["postgres.tables"] {
		l.checkTables()
		l.checkPatterns()
	}
}

func validSlot(s string) bool {
	return s != "" && len(s) <= maxName && strings.IndexFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '_'
	}) < 0
}

func (l *loader) checkTables() {
	seen := map[string]bool{}
	for _, t := range l.cfg.Postgres.Tables {
		name := t.String()
		if seen[name] {
			l.failAt("postgres.tables", name+" is listed twice", "keep one of them")
		}
		seen[name] = true
		l.checkCondition("postgres.tables", name+": retention_condition: ", t.RetentionCondition)
		l.checkSnapshotCondition(t)
		headers := map[string]bool{}
		all := slices.Clone(t.Headers)
		for _, h := range t.HeaderValues {
			all = append(all, Header{Name: h.Name})
		}
		for _, h := range all {
			source := "column " + h.Column
			if h.Column == "" {
				source = "this value"
			}
			switch {
			case slices.Contains([]string{"id", "aggregate_type", "event_type"}, h.Name):
				l.failAt("postgres.tables", name+": header "+h.Name+" is reserved", "give the header of "+source+" another name")
			case headers[h.Name]:
				l.failAt("postgres.tables", name+": header "+h.Name+" is listed twice", "keep one of them")
			}
			headers[h.Name] = true
		}
	}
}

// checkDebezium finds what would contradict the connector's configuration.
func (l *loader) checkDebezium() {
	if !l.cfg.Debezium.Enabled() {
		return
	}
	if l.set("topic") {
		l.failAt("topic", "set together with a Debezium connector, whose route.* options name the topics", "remove one of the two")
	}
	for _, t := range l.cfg.Postgres.Tables {
		if t.Columns != (Columns{}) || len(t.Headers)+len(t.HeaderValues) > 0 {
			l.failAt("postgres.tables", t.String()+": columns and headers are mapped together with a Debezium connector, which maps them itself",
				"remove the mapping, or the connector")
			return
		}
	}
}

func (l *loader) checkKafka() {
	k := &l.cfg.Kafka
	if !l.set("kafka.max_request_bytes") { // larger batches also need larger requests
		k.MaxRequestBytes = max(k.MaxRequestBytes, k.MaxBatchBytes)
	}
	if !l.bad["kafka.max_batch_bytes"] && !l.bad["kafka.max_request_bytes"] && k.MaxBatchBytes > k.MaxRequestBytes {
		name := "kafka.max_batch_bytes"
		if !l.set(name) {
			name = "kafka.max_request_bytes"
		}
		l.failAt(name, fmt.Sprintf("a batch of %v does not fit into a request of %v", k.MaxBatchBytes, k.MaxRequestBytes),
			"raise kafka.max_request_bytes or lower kafka.max_batch_bytes")
	}
	if !l.bad["kafka.max_in_flight"] && (k.MaxInFlight < 1 || k.MaxInFlight > MaxInFlight) {
		l.failAt("kafka.max_in_flight", "is out of range", "use 1 to 5: a broker recognizes a retry only among the last five batches")
	}
	l.checkTLS()
	l.checkSASL()
}

func (l *loader) checkSASL() {
	s := &l.cfg.Kafka.SASL
	if l.bad["kafka.sasl.mechanism"] {
		return
	}
	if s.Mechanism == SASLOAuthBearer {
		l.checkOAuth()
		return
	}
	l.checkNoOAuth()
	if s.Mechanism == "" {
		for _, name := range []string{"kafka.sasl.username", "kafka.sasl.password"} {
			if l.set(name) {
				l.failAt(name, "set, but kafka.sasl.mechanism is not", "set it to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
				return
			}
		}
		return
	}
	if s.Username == "" && !l.bad["kafka.sasl.username"] {
		l.failAt("kafka.sasl.username", s.Mechanism+" needs a user name", "set --kafka-sasl-username or WALPOST_KAFKA_SASL_USERNAME")
	}
	if s.Password == "" && !l.bad["kafka.sasl.password"] {
		l.failAt("kafka.sasl.password", s.Mechanism+" needs a password", "set --kafka-sasl-password-file or WALPOST_KAFKA_SASL_PASSWORD")
	}
	if s.Mechanism == SASLPlain && !l.cfg.Kafka.TLS.Enabled && !l.bad["kafka.tls.enabled"] {
		if !s.AllowPlaintext {
			l.failAt("kafka.sasl.mechanism", "PLAIN without TLS sends the password in the clear",
				"set kafka.tls.enabled, or kafka.sasl.allow_plaintext if you accept that")
			return
		}
		l.warn("the SASL password is sent to the brokers in the clear", "set kafka.tls.enabled")
	}
}

func (l *loader) warn(text, hint string) {
	l.cfg.Warnings = append(l.cfg.Warnings, Warning{Text: text, Fix: problem.Plain(hint)})
}

func (l *loader) checkTopics() {
	t := &l.cfg.Topics
	if l.cfg.Topic == "" && !l.bad["topic"] {
		l.failAt("topic", "must not be empty", "write a name, such as outbox.event.<aggregate_type>")
	}
	if strings.HasPrefix(l.cfg.Topic, "<") && len(t.Allow) == 0 && !l.cfg.Debezium.Enabled() && !l.bad["topic"] && !l.bad["topics.allow"] {
		l.failAt("topic", quote(l.cfg.Topic)+" begins with a placeholder: anyone who can write events could publish to any topic",
			"give it a prefix, such as shop.<aggregate_type>, or list the topics in topics.allow")
	}
	for _, pattern := range t.Lossy {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			l.failAt("topics.lossy", quote(pattern)+" is not a pattern", "write a topic's name, or a pattern with *, ? and [a-z]")
		}
	}
	for _, pattern := range t.Allow {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			l.failAt("topics.allow", quote(pattern)+" is not a pattern", "write a topic's name, or a pattern with *, ? and [a-z]")
		}
	}
	for _, n := range []struct {
		name  string
		value int
		most  int
	}{
		{"topics.partitions", t.Partitions, 1<<31 - 1},
		{"topics.replication_factor", t.ReplicationFactor, 1<<15 - 1},
	} {
		if !l.bad[n.name] && (n.value == 0 || n.value < -1 || n.value > n.most) {
			l.failAt(n.name, fmt.Sprintf("%d is out of range", n.value), "use 1 or more, or -1 for the broker's default")
		}
	}
	if !l.bad["topics.create_limit"] && t.CreateLimit < 1 {
		l.failAt("topics.create_limit", fmt.Sprintf("%d is out of range", t.CreateLimit), "use 1 or more, or remove topics.create")
	}
	if t.Create || l.bad["topics.create"] {
		return
	}
	for _, name := range []string{"topics.create_limit", "topics.partitions", "topics.replication_factor", "topics.configs"} {
		if l.set(name) && !l.bad[name] {
			l.failAt(name, "set, but topics.create is not", "set topics.create, or remove this")
		}
	}
}

// minRetention leaves time to notice that a slot is lost: the table then has what is missing.
const minRetention = time.Hour

func (l *loader) checkRetention() {
	r := &l.cfg.Retention
	if !l.bad["retention.published"] && r.Published > 0 && r.Published < minRetention {
		l.failAt("retention.published", FormatDuration(r.Published)+" is less than 1h", "use 1h or more: a backfill needs the rows if the slot is lost")
	}
	if !l.bad["retention.partitions_ahead"] && r.PartitionsAhead < 0 {
		l.failAt("retention.partitions_ahead", fmt.Sprintf("%d is out of range", r.PartitionsAhead), "use 0 or more")
	}
	l.checkCondition("retention.condition", "", r.Condition)
	if r.TimeZone != "" && !l.bad["retention.time_zone"] && !isZoneName(r.TimeZone) {
		l.failAt("retention.time_zone", fmt.Sprintf("%q is not the name of a time zone", r.TimeZone), "use UTC or a name such as Europe/Berlin")
	}
	if r.TimeColumn != "" && !l.bad["retention.time_column"] {
		if bad := checkName(r.TimeColumn); bad != nil {
			l.failAt("retention.time_column", bad.Text, bad.Hint())
		}
	}
}

func (l *loader) checkRelay() {
	r := &l.cfg.Relay
	if !l.bad["relay.in_flight_bytes"] && r.InFlightBytes < minInFlight {
		l.failAt("relay.in_flight_bytes", r.InFlightBytes.String()+" is less than 1MiB", "use 1MiB or more; 8MiB is the default")
	}
	if !l.bad["relay.max_event_bytes"] && (r.MaxEventBytes < minEvent || r.MaxEventBytes > maxEvent) {
		l.failAt("relay.max_event_bytes", r.MaxEventBytes.String()+" is out of range", "use 1MiB to 95MiB: larger events exceed Kafka's default request limit")
	}
	l.checkListen()
}

// mostShares bounds the connections of an instance that has all shares.
const mostShares = 16

// PollSuffix ends the name of a cursor: what is kept for it is not that of a slot, which can have
// no dot in its name.
const PollSuffix = ".poll"

// checkPoll refuses what only a slot can do.
func (l *loader) checkPoll() {
	p := &l.cfg.Postgres
	if len(p.Tables) > 1 {
		l.failAt("postgres.tables", "source poll reads one table", "run one relay for each table, each with its own --slot, which names the cursor")
	}
	if l.cfg.Debezium.Enabled() {
		l.failAt("source", "poll does not read a Debezium connector's configuration", "remove the connector, and map the columns in postgres.tables")
	}
	if p.SnapshotOrder != "" {
		l.failAt("postgres.snapshot_order", "source poll always reads rows in sequence order", "remove it")
	}
	if p.MarkColumn != "" && l.cfg.Retention.Published > 0 {
		l.failAt("retention.published", "walpost does not delete rows when a mark column is set", "remove it, and let a job delete rows whose "+p.MarkColumn+" is old")
	}
	if p.MarkColumn != "" && l.cfg.Sink == SinkStdout {
		l.failAt("postgres.mark_column", "sink stdout does not mark rows, so it would print them repeatedly", "read the rows with SQL")
	}
	p.Slot += PollSuffix
	p.DSN = pg.Pooled(p.DSN)
}
