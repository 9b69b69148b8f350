package connectorconfig

import (
	"strings"
	"testing"
)

// early is a connector that only Debezium 1.x can run.
func early(more map[string]string) map[string]string {
	keys := map[string]string{
		"topic.prefix": absent, "database.server.name": "app", "table.include.list": absent, "table.whitelist": "public.outbox",
	}
	for key, value := range more {
		keys[key] = value
	}
	return keys
}

func TestConnectorOfDebezium1(t *testing.T) {
	t.Parallel()
	const p = "transforms.outbox."
	spec, report, err := readMap(t, early(map[string]string{
		"heartbeat.topics.prefix": "beat", "heartbeat.interval.ms": "1000", "snapshot.mode": "exported", "sanitize.field.names": "true",
		p + "debezium.op.invalid.behavior": "fatal", p + payloadID: "aggregate_id", "value.converter": classBuffer,
		"value.converter.delegate.converter.type": classJSON,
	}))
	if err != nil {
		t.Fatal(texts(err))
	}
	r := spec.Router
	if spec.Version != "1.9" || !r.Early || r.TopicPrefix != "app" || spec.TableInclude[0] != "public.outbox" || r.HeartbeatTopic != "beat.app" ||
		r.OpInvalid != "fatal" || r.FieldEventKey != "" || r.FieldEventPayloadID != "aggregate_id" || r.ContextHeaders != 0 ||
		spec.SnapshotMode != "initial" || spec.Value.Class != classBinary || !spec.Modes.ShortTime || r.NameAdjustment != "avro" || r.FieldAdjustment != "avro" {
		t.Errorf("got %+v", spec)
	}
	if e := entry(t, report, "debezium.version"); e.Value != "1.9" || e.Severity != SeverityNote || !strings.Contains(e.Does, "database.server.name") {
		t.Errorf("the version that was chosen is not told: %+v", e)
	}
}

// The old name beside the new one is left from an upgrade; alone, it has no effect
// any more since 2.0, and that matters.
func TestOldNamesSinceDebezium2(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys    map[string]string
		version string
		key     string
		near    bool
		text    string
	}{
		"beside the new name": {map[string]string{"database.server.name": "x"}, "", "database.server.name", false, "topic.prefix"},
		"alone":               {map[string]string{"table.include.list": absent, "table.whitelist": "public.outbox"}, "", "table.whitelist", true, "use table.include.list"},
		"of the router":       {map[string]string{"transforms.outbox.debezium.op.invalid.behavior": "fatal"}, "", "transforms.outbox.debezium.op.invalid.behavior", true, "use transforms.outbox.table.op.invalid.behavior"},
		"the other key":       {map[string]string{"transforms.outbox." + payloadID: "other"}, "", "transforms.outbox." + payloadID, true, "table.field.event.key=other"},
		"the same key":        {map[string]string{"transforms.outbox." + payloadID: "aggregateid"}, "", "transforms.outbox." + payloadID, false, ""},
		"in 1.9":              {map[string]string{"database.server.name": "x"}, "1.9", "topic.prefix", false, "uses database.server.name"},
	} {
		_, report, err := readMap(t, test.keys, func(o *Options) { o.Version = test.version })
		if err != nil {
			t.Fatal(name, texts(err))
		}
		e := entry(t, report, test.key)
		if e.Decision != Ignored || e.near != test.near || !strings.Contains(e.Does+e.Hint.String(), test.text) {
			t.Errorf("%s: got %+v", name, e)
		}
	}
	_, _, err := readMap(t, early(nil), func(o *Options) { o.Version = "3.6" })
	if err == nil || !strings.Contains(texts(err), "topic.prefix") {
		t.Errorf("Debezium 3.6 does not start without topic.prefix: got %v", err)
	}
}

// No version since 3.3 takes snapshot.mode=never, and none before 3.2 adds context headers.
func TestVersionOfSnapshotNever(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]struct {
		version  string
		headers  int
		severity Severity
	}{"": {"3.1", 0, SeveritySame}, "3.2": {"3.2", 3, SeveritySame}, "3.6": {"3.6", 4, SeverityNote}} {
		spec, report, err := readMap(t, map[string]string{"snapshot.mode": " Never"}, func(o *Options) { o.Version = version })
		if err != nil {
			t.Fatal(texts(err))
		}
		if e := entry(t, report, "snapshot.mode"); spec.Version != want.version || spec.Router.ContextHeaders != want.headers || e.Severity != want.severity {
			t.Errorf("%q: got %s, %d headers, %+v", version, spec.Version, spec.Router.ContextHeaders, e)
		}
		if told := entriesOf(report, "debezium.version"); len(told) > 0 != (version == "") {
			t.Errorf("%q: got %+v", version, told)
		}
	}
}

// Publications that Debezium makes lack skipped operations since 3.6; before, an update of
// the primary key makes an event although updates are skipped.
func TestSkippedOperationsByVersion(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{"3.5": false, "3.6": true} {
		spec, _, err := readMap(t, map[string]string{"skipped.operations": "u,d,t"}, func(o *Options) { o.Version = version })
		if err != nil {
			t.Fatal(texts(err))
		}
		if spec.HasSkipped != want {
			t.Errorf("%s: got %t", version, spec.HasSkipped)
		}
	}
}
