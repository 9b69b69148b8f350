package connectorconfig

import (
	"maps"
	"strings"
	"testing"
)

// decided is a row of the tests below: a key with its value, and what is decided.
type decided struct {
	key, value string
	decision   Decision
	severity   Severity
	text       string // a part of what is said
	also       map[string]string
}

// withOthers is a predicate with which other tables than the outbox are published.
var withOthers = map[string]string{
	"transforms.outbox.predicate": "p", "predicates": "p", "predicates.p.type": predicateClass, "predicates.p.pattern": `app\.public\.outbox`,
}

func testDecisions(t *testing.T, rows []decided, more ...func(*Options)) {
	t.Helper()
	for _, row := range rows {
		t.Run(row.key+"="+row.value, func(t *testing.T) {
			t.Parallel()
			keys := map[string]string{}
			for key, value := range row.also {
				keys[key] = value
			}
			keys[row.key] = row.value
			_, report, err := readMap(t, keys, more...)
			if report == nil {
				t.Fatal(err)
			}
			e := entry(t, report, row.key)
			if e.Decision != row.decision || e.Severity != row.severity {
				t.Errorf("got %s, %s, want %s, %s: %s", e.Decision, e.Severity, row.decision, row.severity, e.Does)
			}
			if all := e.Does + "; " + e.Difference + "; " + e.Hint.String(); !strings.Contains(all, row.text) {
				t.Errorf("got %q, want %q in it", all, row.text)
			}
			if e.Decision == Refused && (err == nil || e.Hint.String() == "") {
				t.Errorf("refused with error %v and hint %q", err, e.Hint.String())
			}
			if e.Severity == SeverityRefused != (e.Decision == Refused) {
				t.Errorf("decision %s and severity %s", e.Decision, e.Severity)
			}
			if e.Set != (row.value != absent) {
				t.Errorf("set is %v", e.Set)
			}
		})
	}
}

func TestIdentityAndDatabase(t *testing.T) {
	t.Parallel()
	testDecisions(t, []decided{
		{"name", "orders", Honoured, SeveritySame, "", nil},
		{"connector.class", "PostgresConnector", Honoured, SeveritySame, "", nil},
		{"connector.class", "io.debezium.connector.mysql.MySqlConnector", Refused, SeverityRefused, "PostgreSQL", nil},
		{"connector.class", "PostgresCdcSourceV2", Refused, SeverityRefused, "connector.class=" + connectorClasses[0], nil},
		{"connector.class", absent, Refused, SeverityRefused, "add connector.class", nil},
		{"topic.prefix", absent, Refused, SeverityRefused, "database.server.name", nil},
		{"topic.prefix", "a b", Refused, SeverityRefused, "letters", nil},
		{"database.hostname", absent, Refused, SeverityRefused, "add database.hostname", nil},
		{"database.hostname", "jdbc:postgresql://db:5432/shop", Refused, SeverityRefused, "only the host name", nil},
		{"database.hostname", "db:5432", Refused, SeverityRefused, "database.port", nil},
		{"database.hostname", "fd00::1", Honoured, SeveritySame, "", nil},
		{"database.dbname", "", Refused, SeverityRefused, "", nil},
		{"database.port", "5433", Honoured, SeveritySame, "", nil},
		{"database.port", "99999", Refused, SeverityRefused, "65535", nil},
		{"database.port", "x", Refused, SeverityRefused, "whole number", nil},
		{"database.sslmode", "verify-full", Honoured, SeveritySame, "", nil},
		{"database.sslmode", "on", Refused, SeverityRefused, "verify-ca", nil},
		{"database.sslmode", "require", Honoured, SeverityNote, "libpq", map[string]string{"database.sslrootcert": "/ca.pem"}},
		{"database.sslkey", "/k.pk8", Honoured, SeveritySame, "client key", nil},
		{"database.sslkey", "/k.pem", Honoured, SeveritySame, "", nil},
		{"database.sslfactory", "x.Y", Refused, SeverityRefused, "Java", nil},
		{"database.tcpKeepAlive", "false", Ignored, SeverityDiffers, "", nil},
		{"database.tcpKeepAlive", "yes", Refused, SeverityRefused, "true or false", nil},
		{"database.initial.statements", "SET statement_timeout = 0; set search_path = 'a;;b';", Ignored, SeverityNote, "", nil},
		{"database.initial.statements", "set x = y; set role other", Refused, SeverityRefused, "alter role", nil},
		{"database.initial.statements", "do $$begin create publication p;; end$$", Ignored, SeverityDiffers, "manually", nil},
		{"database.query.timeout.ms", "1", Ignored, SeverityNote, "", nil},
		{"database.server.name", "app", Ignored, SeverityNote, "topic.prefix", nil},
		{"database.whitelist", "app", Ignored, SeverityNote, "1.x", nil},
	})
}

func TestPEMIsLookedAt(t *testing.T) {
	t.Parallel()
	read := files{"/ca.der": "\x30\x82", "/ca.pem": "text\n-----BEGIN CERTIFICATE-----\n"}.read
	for file, want := range map[string]Decision{"/ca.der": Refused, "/ca.pem": Honoured} {
		_, report, _ := readMap(t, map[string]string{"database.sslrootcert": file}, func(o *Options) { o.ReadFile = read })
		if e := entry(t, report, "database.sslrootcert"); e.Decision != want {
			t.Errorf("%s: got %s, want %s", file, e.Decision, want)
		}
	}
}

func TestSelection(t *testing.T) {
	t.Parallel()
	testDecisions(t, []decided{
		{"table.include.list", "public.outbox,sales\\.outbox", Honoured, SeveritySame, "the outbox tables", nil},
		{"table.include.list", ".*outbox", Honoured, SeveritySame, "regular expressions", nil},
		{"table.include.list", absent, Honoured, SeverityNote, "every table", nil},
		{"table.include.list", absent, Honoured, SeveritySame, "router's columns", map[string]string{"schema.include.list": "public"}},
		{"table.include.list", "shop.public.outbox", Honoured, SeverityDiffers, "leave shop. out", nil},
		{"table.include.list", `public\.outbox_[0-9]{1\,3}`, Honoured, SeveritySame, "", nil},
		{"table.include.list", "public.outbox_[0-9]{1,3}", Refused, SeverityRefused, `as \,`, nil},
		{"table.include.list", "(", Refused, SeverityRefused, "", nil},
		{"table.include.list", `public.outbox\`, Refused, SeverityRefused, "", nil},
		{"table.include.list", `a\b`, Refused, SeverityRefused, "", nil},
		{"table.exclude.list", "public.x", Refused, SeverityRefused, "together with table.include.list", nil},
		{"schema.exclude.list", "x", Refused, SeverityRefused, "together with", map[string]string{"schema.include.list": "y"}},
		{"column.exclude.list", "public.outbox.secret", Honoured, SeveritySame, "", nil},
		{"column.exclude.list", `public\.outbox\.pay.*`, Refused, SeverityRefused, "column payload", nil},
		{"column.exclude.list", "public.outbox.kind", Refused, SeverityRefused, "column kind", map[string]string{"transforms.outbox.table.fields.additional.placement": "kind:header"}},
		{"column.exclude.list", "a.b.c", Honoured, SeveritySame, "", map[string]string{"table.include.list": ".*"}},
		{"column.include.list", "public.outbox.(id|payload|aggregateid|aggregatetype)", Honoured, SeveritySame, "", nil},
		{"column.mask.with.3.chars", "public.customer.name", Ignored, SeverityNote, "none of these", nil},
		{"column.truncate.to.3.chars", "public.outbox.payload", Refused, SeverityRefused, "alters", nil},
		{"message.key.columns", "public.outbox:id", Ignored, SeverityNote, "replaces", nil},
		{"message.key.columns", "public.outbox", Refused, SeverityRefused, "schema.table:column", nil},
		{"column.include.list", "public.outbox.(id|payload)", Refused, SeverityRefused, "column aggregateid", nil},
		{"column.mask.hash.SHA-256.with.salt.x", "public.outbox.payload", Refused, SeverityRefused, "alters the row", nil},
		{"column.truncate.to.20.chars", "public.outbox.payload", Refused, SeverityRefused, "alters the row", nil},
		{"message.key.columns", "public.outbox:id", Ignored, SeverityNote, "", nil},
	})
}

func TestReplication(t *testing.T) {
	t.Parallel()
	testDecisions(t, []decided{
		{"plugin.name", absent, Honoured, SeverityDiffers, "decoderbufs", nil},
		{"plugin.name", "decoderbufs", Honoured, SeverityDiffers, "takeover --plan", nil},
		{"plugin.name", "wal2json", Refused, SeverityRefused, "pgoutput", nil},
		{"plugin.name", "pgouput", Refused, SeverityRefused, "pgoutput", nil},
		{"slot.name", absent, Honoured, SeveritySame, "", nil},
		{"slot.name", "Slot", Refused, SeverityRefused, "a-z", nil},
		{"slot.drop.on.stop", "true", Ignored, SeverityDiffers, "slot drop", nil},
		{"slot.drop.on.stop", "1", Refused, SeverityRefused, "true or false", nil},
		{"slot.failover", "TRUE", Honoured, SeveritySame, "", nil},
		{"slot.stream.params", "a=b", Refused, SeverityRefused, "", nil},
		{"slot.max.retries", "3", Ignored, SeverityNote, "retries", nil},
		{"slot.max.retries", "-1", Refused, SeverityRefused, "", nil},
		{"slot.retry.delay.ms", "5", Ignored, SeverityNote, "retries", nil},
		{"publication.name", "Mixed", Honoured, SeverityNote, "lower case", nil},
		{"publication.autocreate.mode", absent, Honoured, SeverityNote, "inserts into all tables", nil},
		{"publication.autocreate.mode", "filtered", Honoured, SeverityNote, "", nil},
		{"publication.autocreate.mode", "disabled", Honoured, SeverityNote, "--checkpoint=false", nil},
		{"publication.autocreate.mode", "some", Refused, SeverityRefused, "all_tables", nil},
		{"publish.via.partition.root", "true", Honoured, SeveritySame, "", nil},
		{"status.update.interval.ms", "5000", Honoured, SeveritySame, "", nil},
		{"status.update.interval.ms", "60000", Ignored, SeverityNote, "10 s", nil},
		{"status.update.interval.ms", "0", Refused, SeverityRefused, "", nil},
		{"lsn.flush.mode", "connector", Honoured, SeveritySame, "", nil},
		{"lsn.flush.mode", "manual", Honoured, SeverityNote, "confirms no LSN", nil},
		{"lsn.flush.mode", "connector_and_driver", Honoured, SeverityNote, "10-minute", nil},
		{"lsn.flush.mode", "driver", Refused, SeverityRefused, "", nil},
		{"flush.lsn.source", "false", Honoured, SeverityNote, "confirms no LSN", nil},
		{"flush.lsn.source", "true", Honoured, SeveritySame, "", nil},
		{"flush.lsn.source", "false", Ignored, SeverityNote, "lsn.flush.mode", map[string]string{"lsn.flush.mode": "connector"}},
		{"lsn.flush.timeout.ms", "1", Ignored, SeverityNote, "", nil},
		{"xmin.fetch.interval.ms", "1", Ignored, SeverityNote, "", nil},
		{"xmin.fetch.interval.ms", "1", Ignored, SeverityDiffers, "source.xmin is null", withOthers},
		{"xmin.fetch.interval.ms", "0", Ignored, SeverityNote, "", withOthers},
		{"xmin.fetch.interval.ms", "x", Refused, SeverityRefused, "", nil},
		{"skip.messages.without.change", "true", Honoured, SeveritySame, "replica identity", withOthers},
		{"skip.messages.without.change", "1", Refused, SeverityRefused, "", nil},
		{"offset.mismatch.strategy", "trust_slot", Ignored, SeverityNote, "", nil},
		{"skipped.operations", "u,d,t", Honoured, SeveritySame, "", nil},
		{"skipped.operations", "none", Honoured, SeverityNote, "TRUNCATE", nil},
		{"skipped.operations", "none", Honoured, SeverityDiffers, "TRUNCATE of a non-outbox table", withOthers},
		{"skipped.operations", "c", Refused, SeverityRefused, "no event", nil},
		{"skipped.operations", "r,t", Refused, SeverityRefused, "snapshot", map[string]string{"snapshot.mode": "initial"}},
		{"skipped.operations", "r,t", Honoured, SeveritySame, "", nil},
		{"skipped.operations", "x", Refused, SeverityRefused, "", nil},
		{"skipped.operations", "none,t", Refused, SeverityRefused, "do not combine", nil},
		{"replica.identity.autoset.values", "public.outbox:FULL", Ignored, SeverityDiffers, "does not alter the replica identity", nil},
	})
}

func TestSnapshot(t *testing.T) {
	t.Parallel()
	testDecisions(t, []decided{
		{"snapshot.mode", absent, Honoured, SeveritySame, "then streams", nil},
		{"snapshot.mode", "initial", Honoured, SeveritySame, "", nil},
		{"snapshot.mode", "NO_DATA", Honoured, SeveritySame, "", nil},
		{"snapshot.mode", "never", Honoured, SeveritySame, "without a snapshot", nil},
		{"snapshot.mode", "always", Honoured, SeveritySame, "", nil},
		{"snapshot.mode", "initial_only", Honoured, SeveritySame, "", nil},
		{"snapshot.mode", "when_needed", Honoured, SeveritySame, "", nil},
		{"snapshot.mode", "exported", Refused, SeverityRefused, "initial", nil},
		{"snapshot.mode", "custom", Refused, SeverityRefused, "", nil},
		{"snapshot.mode", "configuration_based", Refused, SeverityRefused, "neither reads rows nor streams", nil},
		{"snapshot.mode", "configuration_based", Honoured, SeveritySame, "equivalent to no_data", map[string]string{"snapshot.mode.configuration.based.start.stream": "true"}},
		{"snapshot.mode", "configuration_based", Honoured, SeveritySame, "equivalent to initial", map[string]string{"snapshot.mode.configuration.based.start.stream": "true", "snapshot.mode.configuration.based.snapshot.data": "true"}},
		{"snapshot.mode.configuration.based.snapshot.data", "true", Ignored, SeverityNote, "applies to", nil},
		{"snapshot.mode", "sometimes", Refused, SeverityRefused, "", nil},
		{"snapshot.select.statement.overrides", "public.outbox", Ignored, SeverityNote, "all rows", nil},
		{"snapshot.select.statement.overrides", "public.outbox", Honoured, SeveritySame, "", map[string]string{"snapshot.select.statement.overrides.public.outbox": "select 1"}},
		{"snapshot.select.statement.overrides.public.outbox", "select 1", Ignored, SeverityNote, "not in", nil},
		{"snapshot.include.collection.list", "x", Ignored, SeverityNote, "no snapshot", nil},
		{"snapshot.include.collection.list", "x", Refused, SeverityRefused, "excludes every captured table", map[string]string{"snapshot.mode": "initial"}},
		{"snapshot.include.collection.list", `public\.out.*`, Ignored, SeveritySame, "", map[string]string{"snapshot.mode": "initial"}},
		{"snapshot.include.collection.list", "public.outbox", Honoured, SeveritySame, "all outbox tables", map[string]string{"snapshot.mode": "initial", "table.include.list": "public.outbox,public.debezium_heartbeat"}},
		{"snapshot.mode", "initial", Honoured, SeveritySame, "", with2(with2(withOthers, "table.include.list", "public.outbox,public.users"), "snapshot.include.collection.list", "public.outbox")},
		{"snapshot.include.collection.list", "public.outbox", Ignored, SeveritySame, "", map[string]string{"snapshot.mode": "initial"}},
		{"snapshot.query.mode", "custom", Refused, SeverityRefused, "", nil},
		{"snapshot.isolation.mode", "serializable", Ignored, SeverityNote, "", nil},
		{"snapshot.locking.mode", "none", Ignored, SeveritySame, "", nil},
		{"snapshot.locking.mode", "shared", Ignored, SeverityNote, "", nil},
		{"snapshot.fetch.size", "1", Ignored, SeverityNote, "", nil},
		{"signal.data.collection", "public.signals", Honoured, SeverityDiffers, "no effect", nil},
		{"signal.enabled.channels", "source", Ignored, SeverityNote, "", nil},
		{"signal.enabled.channels", "source,kafka", Honoured, SeverityDiffers, "", nil},
		{"read.only", "true", Ignored, SeverityNote, "", nil},
		{"incremental.snapshot.chunk.size", "1", Ignored, SeverityNote, "", nil},
	})
}

func TestValues(t *testing.T) {
	t.Parallel()
	json := map[string]string{"value.converter": classJSON}
	plain := map[string]string{"value.converter": classJSON, "value.converter.schemas.enable": "false"}
	testDecisions(t, []decided{
		{"binary.handling.mode", "base64-url-safe", Honoured, SeveritySame, "", nil},
		{"binary.handling.mode", "octal", Refused, SeverityRefused, "hex", nil},
		{"decimal.handling.mode", "String", Honoured, SeveritySame, "", nil},
		{"time.precision.mode", "isostring", Honoured, SeveritySame, "", nil},
		{"time.precision.mode", "structured", Honoured, SeverityDiffers, "", nil},
		{"time.precision.mode", "connect", Honoured, SeverityNote, "zone", nil},
		{"hstore.handling.mode", "map", Honoured, SeveritySame, "", nil},
		{"interval.handling.mode", "string", Honoured, SeveritySame, "", nil},
		{"money.fraction.digits", "3", Honoured, SeveritySame, "", nil},
		{"include.unknown.datatypes", "true", Honoured, SeveritySame, "", nil},
		{"event.converting.failure.handling.mode", "fail", Honoured, SeveritySame, "", nil},
		{"event.processing.failure.handling.mode", "skip", Ignored, SeverityDiffers, "drops", nil},
		{"unavailable.value.placeholder", "x", Honoured, SeveritySame, "", nil},
		{"unavailable.value.placeholder", "hex:0x", Refused, SeverityRefused, "two digits", nil},
		{"schema.name.adjustment.mode", "avro", Honoured, SeveritySame, "", json},
		{"schema.name.adjustment.mode", "avri", Refused, SeverityRefused, "avro_unicode", nil},
		{"column.propagate.source.type", ".*", Ignored, SeverityNote, "records do not include schemas", plain},
		{"include.schema.comments", "true", Refused, SeverityRefused, "", json},
		{"column.propagate.source.type", ".*", Ignored, SeverityNote, "", nil},
		{"field.name.adjustment.mode", "avro", Honoured, SeveritySame, "Avro-compatible", nil},
		{"field.name.adjustment.mode", "avro", Refused, SeverityRefused, "event-id", map[string]string{"transforms.outbox.table.field.event.id": "event-id"}},
		{"field.name.adjustment.mode", absent, Refused, SeverityRefused, "column event-type", map[string]string{
			"value.converter": classConfluentAvro, "value.converter.schema.registry.url": "http://r", "transforms.outbox.table.fields.additional.placement": "event-type:header",
		}},
		{"field.name.adjustment.mode", "upper", Refused, SeverityRefused, "", nil},
		{"converters", "isbn", Refused, SeverityRefused, "Java", nil},
		{"post.processors", "x", Refused, SeverityRefused, "Java", nil},
		{"sourceinfo.struct.maker", "x.Y", Refused, SeverityRefused, "", nil},
	})
}

func TestRouter(t *testing.T) {
	t.Parallel()
	const p = "transforms.outbox."
	json := map[string]string{"value.converter": classJSON}
	predicate := map[string]string{
		"predicates": "isOutbox", "predicates.isOutbox.type": predicateClass, "predicates.isOutbox.pattern": ".*outbox",
	}
	testDecisions(t, []decided{
		{p + "table.op.invalid.behavior", " FATAL ", Honoured, SeveritySame, "", nil},
		{p + "table.op.invalid.behavior", "explode", Refused, SeverityRefused, "warn, error, fatal", nil},
		{p + "table.field.event.id", "event_id", Honoured, SeveritySame, "", nil},
		{p + "table.field.event.id", "", Refused, SeverityRefused, "", nil},
		{p + "table.field.event.type", "kind", Ignored, SeverityNote, "never reads", nil},
		{p + "table.field.event.timestamp", "at", Honoured, SeveritySame, "", nil},
		{p + "table.fields.additional.placement", "type:header:eventType,part:partition", Honoured, SeveritySame, "", nil},
		{p + "table.fields.additional.placement", " type : HEADER : et ", Honoured, SeveritySame, "", nil},
		{p + "table.fields.additional.placement", "type:header,", Honoured, SeveritySame, "", nil},
		{p + "table.fields.additional.placement", "type:header:", Honoured, SeveritySame, "", nil},
		{p + "table.fields.additional.placement", "", Refused, SeverityRefused, "is not column:placement", nil},
		{p + "table.fields.additional.placement", "type", Refused, SeverityRefused, "is not column:placement", nil},
		{p + "table.fields.additional.placement", "a:header:b:c", Refused, SeverityRefused, "is not column:placement", nil},
		{p + "table.fields.additional.placement", "type:heder", Refused, SeverityRefused, "fails on every row", nil},
		{p + "table.fields.additional.placement", "a:envelope:x,b:envelope:x", Refused, SeverityRefused, "two fields", json},
		{p + "table.fields.additional.placement", "a:envelope:payload", Refused, SeverityRefused, "two fields", json},
		{p + "table.fields.additional.placement", "a:envelope", Honoured, SeveritySame, "", json},
		{p + "table.fields.additional.placement", "a:envelope", Refused, SeverityRefused, "debug text", nil},
		{p + "table.field.additional.missing", "ignore", Honoured, SeveritySame, "", nil},
		{p + "table.field.additional.missing", "maybe", Refused, SeverityRefused, "", nil},
		{p + "table.fields.additional.error.on.missing", "true", Ignored, SeverityNote, "", nil},
		{p + "table.fields.additional.error.on.missing", "false", Ignored, SeverityNote, "table.field.additional.missing=ignore", nil},
		{p + "table.expand.json.payload", "true", Honoured, SeverityNote, "by hash", json},
		{p + "table.expand.json.payload", "true", Refused, SeverityRefused, "debug text", nil},
		{p + "table.expand.json.payload", "yes", Refused, SeverityRefused, "", nil},
		{p + "table.json.payload.null.behavior", "optional_bytes", Honoured, SeveritySame, "", nil},
		{p + "table.json.payload.empty.array.behavior", "optional_string", Ignored, SeverityNote, "3.7", nil},
		{p + "table.json.payload.empty.array.behavior", "ignore", Ignored, SeverityNote, "", nil},
		{p + "route.topic.regex", "(.*)-(.*)", Honoured, SeveritySame, "", map[string]string{p + "route.topic.replacement": "$2.$1"}},
		{p + "route.topic.regex", " [[a-z]", Refused, SeverityRefused, "", nil},
		{p + "route.topic.regex", `\b.*`, Refused, SeverityRefused, "", nil},
		{p + "route.topic.regex", `(.*)\R`, Refused, SeverityRefused, "", nil},
		{p + "route.topic.replacement", "${nope}", Refused, SeverityRefused, "fails on every row", nil},
		{p + "route.topic.replacement", "a.${routedByValue}", Honoured, SeveritySame, "", nil},
		{p + "route.topic.replacement", `\${routedByValue}.events`, Refused, SeverityRefused, "remove the backslash", nil},
		{p + "route.topic.replacement", "events of $1", Refused, SeverityRefused, "rejects a topic with", nil},
		{p + "route.tombstone.on.empty.payload", "true", Honoured, SeveritySame, "", nil},
		{p + "tracing.span.context.field", "x", Ignored, SeverityDiffers, "OpenTelemetry", nil},
		{p + "route.topic.replacement", "a.$${routedByValue}", Honoured, SeverityNote, "the topic is a.${routedByValue}: $${…} is read as ${…}", nil},
		{p + "field.name.adjustment.mode", "avro", Ignored, SeverityNote, "", nil},
		{p + "field.name.adjustment.mode", "avro", Refused, SeverityRefused, "", map[string]string{"value.converter": classJSON, p + "table.expand.json.payload": "true"}},
		{p + "route.topic.regexp", "x", Ignored, SeverityNote, `did you mean "transforms.outbox.route.topic.regex"?`, nil},
		{p + "colour", "x", Ignored, SeverityNote, "no effect", nil},
		{p + "_comment", "x", Ignored, SeverityNote, "a comment", nil},
		{p + "debezium.op.invalid.behavior", "fatal", Ignored, SeverityNote, "table.op.invalid.behavior", nil},
		{p + "predicate", "isOutbox", Honoured, SeveritySame, "", predicate},
		{p + "predicate", "isOutbox", Honoured, SeverityNote, "match app.public.outbox in full", with2(predicate, "predicates.isOutbox.pattern", "shop.public.outbox")},
		{p + "predicate", "isOutbox", Refused, SeverityRefused, "not listed in predicates", nil},
		{p + "negate", "true", Refused, SeverityRefused, "without a predicate", nil},
	})
}

// beside is a transform after the router, with options.
func beside(class string, options ...string) map[string]string {
	keys := map[string]string{"transforms": "outbox,route", "transforms.route.type": "org.apache.kafka.connect.transforms." + class}
	for i := 0; i < len(options); i += 2 {
		keys["transforms.route."+options[i]] = options[i+1]
	}
	return keys
}

// with2 adds a key to a copy.
func with2(keys map[string]string, key, value string) map[string]string {
	keys = maps.Clone(keys)
	keys[key] = value
	return keys
}

// TestSnapshotOfOtherTables: a snapshot has no rows of tables that the router's predicate leaves out.
func TestSnapshotOfOtherTables(t *testing.T) {
	t.Parallel()
	keys := func(tables string) map[string]string {
		return map[string]string{
			"table.include.list": tables, "transforms.outbox.predicate": "p",
			"predicates": "p", "predicates.p.type": predicateClass, "predicates.p.pattern": `app\.public\.outbox`,
		}
	}
	const both = "public.orders,public.outbox"
	testDecisions(t, []decided{
		{"snapshot.mode", "initial", Honoured, SeverityDiffers, "also publishes the rows of public.orders", keys(both)},
		{"snapshot.mode", absent, Honoured, SeverityDiffers, "also publishes the rows of public.orders", keys(both)},
		{"snapshot.mode", "initial", Honoured, SeverityDiffers, "predicate excludes", keys(`public\..*`)},
		{"snapshot.mode", "initial", Honoured, SeveritySame, "", keys("public.outbox")},
		{"snapshot.mode", "no_data", Honoured, SeveritySame, "", keys(both)},
		{"table.include.list", both, Honoured, SeveritySame, "captured tables", keys(both)},
	})
}

// TestPredicateIsReadLater: a reference that cannot be resolved here is no fault of a predicate, and the converted
// file keeps the connector's list of tables.
func TestPredicateIsReadLater(t *testing.T) {
	t.Parallel()
	keys := map[string]string{
		"table.include.list": "public.orders,public.outbox", "snapshot.mode": "initial",
		"transforms": "outbox,route", "transforms.route.type": "Filter", "transforms.route.predicate": "p", "transforms.outbox.predicate": "p",
		"predicates": "p", "predicates.p.type": predicateClass, "predicates.p.pattern": `app\.${env:DB}\.outbox`,
	}
	spec, report, err := readMap(t, keys, func(o *Options) { o.Lenient = true })
	if err != nil {
		t.Fatal(texts(err))
	}
	if e := entry(t, report, "predicates.p.pattern"); e.Severity != SeverityNote || e.Hint.String() != "set DB where walpost runs" {
		t.Errorf("got %+v", e)
	}
	if e := entry(t, report, "snapshot.mode"); e.Severity != SeverityDiffers {
		t.Errorf("got %+v", e)
	}
	var b strings.Builder
	if err := Convert(&b, spec, "c"); err != nil || !strings.Contains(b.String(), "table.include.list") {
		t.Errorf("got %v, %s", err, b.String())
	}
}

// TestCommentBehindValue: Debezium would look for a column, or a table, with the comment in its name.
func TestCommentBehindValue(t *testing.T) {
	t.Parallel()
	const why = "the trailing comment is read as part of the value"
	testDecisions(t, []decided{
		{"transforms.outbox.route.by.field", "kind   # the topic", Refused, SeverityRefused, why, nil},
		{"transforms.outbox.table.field.event.key", "id # the key", Refused, SeverityRefused, why, nil},
		{"table.include.list", "public.outbox  # only this", Refused, SeverityRefused, why, nil},
		{"table.include.list", `public\.(a\,b)?outbox # only this`, Refused, SeverityRefused, why, nil},
		{"table.include.list", "public.outbox # this, and no other", Refused, SeverityRefused, why, nil},
		{"table.include.list", "public.outbox,public.archive # both", Honoured, SeverityNote, why, nil},
		{"column.exclude.list", "public.outbox.trace # not needed", Honoured, SeverityNote, why, nil},
		{"database.dbname", "shop # of orders", Refused, SeverityRefused, why, nil},
		{"heartbeat.interval.ms", "0 # none", Refused, SeverityRefused, why, nil},
		{"transforms.outbox.table.field.event.type", "kind # a header", Ignored, SeverityNote, "never reads", nil},
		{"heartbeat.action.query", "select 5 # 3", Honoured, SeveritySame, "", nil},
	})
}

// Other tables have their events unwrapped in front of the router, as long as it still gets
// the outbox whole.
func TestUnwrapInFront(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]Severity{`app\.public\.outbox`: SeveritySame, `app\.public\.customers`: SeverityRefused} {
		_, report, err := readMap(t, map[string]string{
			"table.include.list": "public.outbox,public.customers", "transforms": "unwrap,outbox",
			"transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState", "transforms.unwrap.predicate": "p", "transforms.unwrap.negate": "true",
			"predicates": "p,q", "predicates.p.type": predicateClass, "predicates.p.pattern": pattern,
			"transforms.outbox.predicate": "q", "predicates.q.type": predicateClass, "predicates.q.pattern": "app.public.outbox",
		})
		if report == nil {
			t.Fatal(err)
		}
		if e := entry(t, report, "transforms"); e.Severity != want || want == SeverityRefused && !strings.Contains(e.Does, "rows of public.outbox") {
			t.Errorf("%s: got %+v, want %s", pattern, e, want)
		}
	}
}

func TestTransforms(t *testing.T) {
	t.Parallel()
	predicate := func(kind string) map[string]string {
		return map[string]string{
			"transforms.outbox.predicate": "p", "predicates": "p", "predicates.p.type": kind, "predicates.p.pattern": "x",
		}
	}
	unwrap := map[string]string{"transforms": "outbox,route", "transforms.route.type": "io.debezium.transforms.ExtractNewRecordState"}
	testDecisions(t, []decided{
		{"transforms", absent, Refused, SeverityRefused, "no outbox router", nil},
		{"transforms", "other", Refused, SeverityRefused, "no outbox router", nil},
		{"transforms", "outbox,second", Refused, SeverityRefused, "two outbox routers", map[string]string{"transforms.second.type": routerClass}},
		{
			"transforms", "outbox,second", Refused, SeverityRefused, "one relay for each router",
			map[string]string{"transforms.second.type": routerClass, "transforms.second.predicate": "p", "predicates": "p", "predicates.p.type": predicateClass, "predicates.p.pattern": "a"},
		},
		{"transforms", "outbox,second", Refused, SeverityRefused, "no type", nil},
		{
			"transforms.route.type", "org.apache.kafka.connect.transforms.RegexRouter", Refused, SeverityRefused, "add regex",
			map[string]string{"transforms": "outbox,route"},
		},
		{"transforms.route.regex", `\ba`, Refused, SeverityRefused, "", beside("RegexRouter", "replacement", "x")},
		{"transforms.route.regex", "a.*", Honoured, SeveritySame, "", beside("RegexRouter", "replacement", "x")},
		{"transforms.route.type", "io.debezium.transforms.ByLogicalTableRouter", Refused, SeverityRefused, "route.topic.regex", map[string]string{"transforms": "outbox,route"}},
		{"transforms.route.type", "Cast$Value", Refused, SeverityRefused, "after the router", map[string]string{"transforms": "route,outbox", "transforms.route.spec": "a:string"}},
		{"transforms.route.type", "io.debezium.transforms.tracing.ActivateTracingSpan", Honoured, SeveritySame, "", map[string]string{"transforms": "outbox,route"}},
		{"transforms.route.type", "io.debezium.transforms.tracing.ActivateTracingSpan", Ignored, SeverityDiffers, "OpenTelemetry", map[string]string{"transforms": "route,outbox"}},
		{"transforms.route.type", "io.debezium.transforms.TimezoneConverter", Honoured, SeveritySame, "", map[string]string{"transforms": "outbox,route"}},
		{"transforms.route.type", "io.debezium.transforms.partitions.PartitionRouting", Refused, SeverityRefused, "non-outbox tables", with2(predicate(predicateClass), "transforms", "outbox,route")},
		{"transforms.route.negate", "true", Refused, SeverityRefused, "without a predicate", beside("DropHeaders", "headers", "x")},
		{"transforms.route.predicate", "nope", Refused, SeverityRefused, "not listed in predicates", beside("Filter")},
		{"transforms.route.regex", "x", Ignored, SeverityNote, "no transform in transforms", nil},
		{"predicates.p.type", predicateClass, Honoured, SeveritySame, "", predicate(predicateClass)},
		{"predicates.p.type", "x.HasHeaderKey", Refused, SeverityRefused, "", predicate("")},
		{"predicates.p.pattern", `\ba`, Refused, SeverityRefused, "", predicate(predicateClass)},
		{"predicates.p.type", "x.HasHeaderKey", Ignored, SeverityNote, "no transform uses", nil},
		{"predicates.p.type", "org.apache.kafka.connect.transforms.predicates.ValueMatches", Refused, SeverityRefused, "Kafka Connect has no such predicate", predicate("")},
		{"predicates.p.name", "x", Ignored, SeverityNote, "the predicate has no such option", predicate(predicateClass)},
		{"transforms.route.regexp", "x", Ignored, SeverityNote, `did you mean "transforms.route.regex"?`, beside("RegexRouter", "replacement", "x", "regex", "x")},
		{"transforms.route.colour", "x", Ignored, SeverityNote, "the transform has no such option", beside("DropHeaders", "headers", "x")},
		{"transforms.route._comment", "x", Ignored, SeverityNote, "a comment", beside("DropHeaders", "headers", "x")},
		{"transforms.route.drop.tombstones", "true", Ignored, SeverityNote, "set debezium.version to 3.1", unwrap},
		{"transforms.route.delete.handling.mode", "drop", Ignored, SeverityNote, "controls how deletes are handled", with2(unwrap, "transforms.route.delete.tombstone.handling.mode", "drop")},
		{"transforms.route.add.fields", "op", Honoured, SeveritySame, "", unwrap},
	})
	testDecisions(t, []decided{{"transforms.route.drop.tombstones", "true", Honoured, SeveritySame, "", unwrap}}, func(o *Options) { o.Version = "3.1" })
}

// Heartbeats and records of transactions that a transform drops reach no converter.
func TestDroppedBeforeTheConverter(t *testing.T) {
	t.Parallel()
	without := func(pattern string) map[string]string {
		return map[string]string{
			"value.converter": classBytes, "transforms": "no,outbox", "transforms.no.type": "Filter", "transforms.no.predicate": "own",
			"predicates": "own", "predicates.own.type": predicateClass, "predicates.own.pattern": pattern,
		}
	}
	testDecisions(t, []decided{
		{"heartbeat.interval.ms", "10000", Honoured, SeveritySame, "a transform drops it", without(`__debezium-heartbeat\..*`)},
		{"heartbeat.interval.ms", "10000", Honoured, SeveritySame, "a transform drops it", with2(without("beats-app"), "topic.heartbeat.name", "beats-app")},
		{"heartbeat.interval.ms", "10000", Refused, SeverityRefused, "bytes only", without(`app\.public\.heartbeat`)},
		{"provide.transaction.metadata", "true", Honoured, SeveritySame, "a transform drops it", without(`app\.transaction`)},
		{"provide.transaction.metadata", "true", Refused, SeverityRefused, "bytes only", without(`app\.public\.outbox`)},
	})
}

// With errors.tolerance=all Kafka Connect passes over what a converter does not take. The query of a
// heartbeat runs all the same.
func TestHeartbeatsThatConnectLeavesOut(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, map[string]string{
		"value.converter": classBytes, "errors.tolerance": "all", "heartbeat.interval.ms": "1000", "heartbeat.action.query": "select 1",
		"provide.transaction.metadata": "true",
	})
	if err != nil {
		t.Fatal(texts(err))
	}
	var b strings.Builder
	if err := Convert(&b, spec, "c"); err != nil || !strings.Contains(b.String(), "errors.tolerance: all") {
		t.Errorf("converted: got %v, %s", err, b.String())
	}
	if r := &spec.Router; r.HeartbeatTopic != "" || r.TransactionTopic != "" || !spec.Tolerant || spec.HeartbeatInterval == 0 || spec.HeartbeatQuery == "" {
		t.Errorf("got topics %q and %q, tolerant %v, every %s %q", r.HeartbeatTopic, r.TransactionTopic, spec.Tolerant, spec.HeartbeatInterval, spec.HeartbeatQuery)
	}
}

func TestOtherTopics(t *testing.T) {
	t.Parallel()
	binary := map[string]string{"value.converter": classBinary}
	testDecisions(t, []decided{
		{"heartbeat.interval.ms", "0", Honoured, SeveritySame, "", nil},
		{"heartbeat.interval.ms", "10000", Honoured, SeverityNote, "Struct", nil},
		{"heartbeat.interval.ms", "10000", Refused, SeverityRefused, "bytes only", binary},
		{"heartbeat.interval.ms", "10000", Honoured, SeverityNote, "also drops them", with2(binary, "errors.tolerance", "all")},
		{"heartbeat.interval.ms", "-1", Refused, SeverityRefused, "", nil},
		{"heartbeat.action.query", "select 1", Honoured, SeveritySame, "", nil},
		{"topic.heartbeat.prefix", "hb", Honoured, SeveritySame, "", nil},
		{"topic.heartbeat.name", "hb", Honoured, SeveritySame, "", nil},
		{"topic.naming.strategy", "x.Y", Refused, SeverityRefused, "", nil},
		{"topic.naming.strategy", schemaNaming, Ignored, SeveritySame, "", nil},
		{"topic.naming.strategy", defaultNaming, Honoured, SeveritySame, "omit the table's schema", nil},
		{"provide.transaction.metadata", "true", Honoured, SeverityNote, "Struct", nil},
		{"provide.transaction.metadata", "true", Refused, SeverityRefused, "accepts bytes only", map[string]string{"value.converter": classBytes}},
		{"provide.transaction.metadata", "yes", Refused, SeverityRefused, "", nil},
		{"provide.transaction.metadata", "false", Honoured, SeveritySame, "", nil},
		{"message.prefix.include.list", "x", Honoured, SeveritySame, "", nil},
		{"message.prefix.include.list", "", Ignored, SeveritySame, "", nil},
		{"message.prefix.include.list", "(", Refused, SeverityRefused, "", nil},
		{"message.prefix.exclude.list", "x", Honoured, SeveritySame, "", nil},
		{"message.prefix.exclude.list", "x", Refused, SeverityRefused, "together", map[string]string{"message.prefix.include.list": "y"}},
		{"message.prefix.exclude.list", ".*", Honoured, SeveritySame, "", nil},
		{"extended.headers.enabled", "false", Honoured, SeveritySame, "no context headers", nil},
		{"notification.enabled.channels", "log,sink", Ignored, SeverityDiffers, "", nil},
		{"notification.enabled.channels", "log,jmx", Ignored, SeverityNote, "", nil},
	})
}

func TestConnectAndInside(t *testing.T) {
	t.Parallel()
	rows := []decided{
		{"errors.tolerance", "none", Honoured, SeveritySame, "", nil},
		{"errors.tolerance", "all", Ignored, SeverityDiffers, "Debezium drops", nil},
		{"errors.tolerance", "some", Refused, SeverityRefused, "none or all", nil},
		{"errors.max.retries", "-1", Ignored, SeveritySame, "", nil},
		{"errors.max.retries", "5", Ignored, SeverityDiffers, "stops", nil},
		{"exactly.once.support", "requested", Ignored, SeverityNote, "", nil},
		{"exactly.once.support", "required", Ignored, SeverityDiffers, "", nil},
		{"transaction.boundary", "interval", Ignored, SeverityNote, "", nil},
		{"topic.creation.groups", "a", Honoured, SeveritySame, "", nil},
		{"topic.creation.a.partitions", "3", Ignored, SeverityNote, "", nil},
		{"topic.creation.a.partitions", "0", Refused, SeverityRefused, "", map[string]string{topicGroups: "a"}},
		{"topic.creation.a.include", "(", Refused, SeverityRefused, "", map[string]string{topicGroups: "a"}},
		{"internal.something.new", "1", Ignored, SeverityDiffers, "", nil},
		{"driver.options", "-c TimeZone=CET", Ignored, SeverityDiffers, "", nil},
		{"databse.port", "5432", Ignored, SeverityNote, `did you mean "database.port"?`, nil},
		{"colour.of.the.sky", "blue", Ignored, SeverityNote, "no effect", nil},
		{"//", "which tables", Ignored, SeverityNote, "a comment", nil},
		{"_comment_smt", "the router", Ignored, SeverityNote, "a comment", nil},
	}
	for _, key := range []string{
		"tasks.max", "poll.interval.ms", "max.queue.size", "max.batch.size",
		"max.queue.size.in.bytes", "query.fetch.size", "snapshot.max.threads", "schema.refresh.mode", "retriable.restart.connector.wait.ms",
		"errors.log.enable", "offset.flush.interval.ms", "offset.storage", "offset.storage.topic", "schema.history.internal.kafka.topic",
		"custom.metric.tags", "advanced.metrics.enable", "statistics.metrics.enabled", "log.position.check.enable",
		"connection.validation.timeout.ms", "executor.shutdown.timeout.ms", "topic.cache.size", "openlineage.integration.enabled",
		"guardrail.collections.max", "internal.log.position.check.enable", "config.action.reload", "snapshot.lock.timeout.ms",
	} {
		rows = append(rows, decided{key, "1", Ignored, SeverityNote, "", nil})
	}
	testDecisions(t, rows)
}

const predicateClass = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"
