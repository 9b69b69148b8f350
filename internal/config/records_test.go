package config

import (
	"strings"
	"testing"
)

func TestRecordOptionsRefused(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		`records.headers: {id: x}`:                                             "is reserved",
		`records.headers: {a: <event_type|camel>}`:                             `unknown filter "camel"`,
		`records: {cloudevents: true, headers: {ce_tenant_id: x}}`:             "not a valid CloudEvents attribute",
		`{records.cloudevents: true, debezium.config: c.json}`:                 "together with a Debezium connector",
		`{topic: orders, topics.map: {a: b}}`:                                  "no placeholder",
		`topics.map: {a: <event_type>}`:                                        "begins with a placeholder",
		`{source: message, topic: a.<table|snake>}`:                            "has no <table>",
		`{source: message, records.headers: {a: <schema>}}`:                    "has no <schema>",
		`postgres.tables: [{name: a, headers: [{column: at, format: epoch}]}]`: "unknown time format",
	} {
		if _, err := (world{files: map[string]string{"walpost.yaml": file}}).load(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", file, err, want)
		}
	}
}

func TestTopicMapKeys(t *testing.T) {
	t.Parallel()
	for file, warnings := range map[string]int{
		`{topic: t.<schema>.<aggregate_type>, topics.map: {a: x, b: y}}`:             1,
		`{topic: t.<schema|lower>.<aggregate_type>, topics.map: {"<schema>:a": x}}`:  0,
		`{topic: t.<aggregate_type|last>.<aggregate_type>, topics.map: {"A::B": x}}`: 0,
	} {
		if cfg, err := loadText(file); err != nil {
			t.Errorf("%s: %v", file, err)
		} else if len(cfg.Warnings) != warnings {
			t.Errorf("%s: warnings %v", file, cfg.Warnings)
		}
	}
	if _, err := loadText(`{topic: t.<aggregate_type>, topics.map: {"<schema>:a": x}}`); err == nil {
		t.Error("a key may name a placeholder that the template lacks")
	}
}
