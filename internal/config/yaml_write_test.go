package config

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestPrintedSettingsReadBack: what "config print" shows is the same value when it is put into a file.
func TestPrintedSettingsReadBack(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"plain", "${HOME}", "$${HOME:-x}", "${$}", "true", "3.6", "*", "a: b # c", "a,b=c", "'a'", `a"b\`, "{a}", "a\u2028b"} {
		for key, set := range map[string]func(*Config){
			"kafka.client_id":     func(c *Config) { c.Kafka.ClientID = text },
			"topics.allow":        func(c *Config) { c.Topics.Allow = []string{text + "a", "b"} },
			"topics.configs":      func(c *Config) { c.Topics.Configs = map[string]string{"a": text} },
			"debezium.properties": func(c *Config) { c.Debezium.Properties = map[string]string{"a": text} },
			"postgres.tables":     func(c *Config) { c.Postgres.Tables = []Table{{Schema: "s", Name: text}} },
		} {
			var printed Config
			set(&printed)
			for i, want := range printed.Settings() {
				if want.Name != key {
					continue
				}
				read, err := loadText("topics.create: true\n"+key+": "+want.Text(), "HOME=/root")
				must.OK(t, err)
				if diff := cmp.Diff(want.Value, read.Settings()[i].Value); diff != "" {
					t.Errorf("%s: %s (-printed +read):\n%s", key, want.Text(), diff)
				}
			}
		}
	}
}
