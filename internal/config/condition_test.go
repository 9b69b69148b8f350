package config

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestParseCondition(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`true`:                            `(true)`,
		`Completion_Date IS NOT NULL`:     `(t."completion_date" IS NOT NULL)`,
		`"Is ""Sent""" or not (n<>-1)`:    `(t."Is ""Sent""" or not ( t."n" <> -1 ))`,
		`state in ('it''s', '$1); -- x')`: `(t."state" in ( 'it''s' , '$1); -- x' ))`,
		`true) or (true`:                  "",
		`(true`:                           "",
		`true; select 1`:                  "",
		`true -- comment`:                 "",
		`lower (state) = 'a'`:             "",
		`state = $1`:                      "",
		`state = 'a`:                      "",
		`other.state`:                     "",
		` `:                               "",
	} {
		if got, bad := parseCondition(text); (bad != nil) != (want == "") || bad == nil && got.SQL != want {
			t.Errorf("%s: got %+v and %v, want %q", text, got, bad, want)
		}
	}
}

func loadText(file string, environ ...string) (*Config, error) {
	return Load(Sources{Environ: environ, ReadFile: func(path string) ([]byte, error) {
		if path != DefaultFile {
			return nil, fs.ErrNotExist
		}
		return []byte(file), nil
	}})
}

func TestRetentionConditionOfATable(t *testing.T) {
	t.Parallel()
	const file = "retention.condition: done\npostgres.tables: [a, {name: b*, retention_condition: sent}]"
	for _, environ := range [][]string{nil, {"WALPOST_TABLE=a,b*"}} {
		cfg, err := loadText(file, environ...)
		must.OK(t, err)
		for table, want := range map[string]string{"a": `(t."done")`, "b1": `(t."sent")`} {
			if got, err := cfg.RetentionCondition("public", table); err != nil || got.SQL != want {
				t.Errorf("%v: table %s has %+v, %v; want %s", environ, table, got, err, want)
			}
		}
	}
	for _, word := range []string{"done", "sent"} {
		if _, err := loadText(strings.Replace(file, word, "f()", 1)); err == nil || !strings.Contains(err.Error(), `unexpected "()"`) {
			t.Errorf("a function in place of %s: %v", word, err)
		}
	}
}

func TestSnapshotConditionIsNeverIgnored(t *testing.T) {
	t.Parallel()
	const file = "postgres.tables: [{name: a, snapshot_condition: not sent}]\n"
	cfg, err := loadText(file, "WALPOST_TABLE=a")
	if err != nil {
		t.Fatal(err)
	}
	if c, err := cfg.SnapshotCondition("public", "a"); err != nil || c == nil || c.Unqualified != `(not "sent")` {
		t.Errorf("got %+v and %v", c, err)
	}
	for _, text := range []string{file + "source: poll\npostgres.snapshot: initial", file + "debezium.config: c.json", strings.Replace(file, "not", ";", 1)} {
		if _, err := loadText(text); err == nil || !strings.Contains(err.Error(), "snapshot_condition") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
