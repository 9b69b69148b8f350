package config

import (
	"io/fs"
	"testing"

	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/testkit/must"
)

func loadWithTable(t *testing.T, file, table string) (*Config, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(flags, func(*Option) bool { return true })
	must.OK(t, flags.Parse([]string{"--table", table}))
	return Load(Sources{
		Flags:   flags,
		Foreign: func(Debezium) ([]Value, []Warning, error) { return nil, nil, nil },
		ReadFile: func(path string) ([]byte, error) {
			if path != DefaultFile {
				return nil, fs.ErrNotExist
			}
			return []byte(file), nil
		},
	})
}

func TestTableFlagKeepsTheEntry(t *testing.T) {
	t.Parallel()
	const file = `postgres.tables:
  - {name: shop_*.outbox, retention_condition: archived, headers: [region]}
  - {name: shop_7.outbox, retention_condition: sent, headers: [seven]}`
	for _, flag := range []string{"shop_a.outbox,shop_7.outbox", "shop_*.outbox", "shop_a*.outbox,shop_7*.outbox", "*.outbox"} {
		cfg, err := loadWithTable(t, file, flag)
		must.OK(t, err)
		for schema, want := range map[string]struct {
			header, condition string
			selected          bool
		}{"shop_a": {"region", `(t."archived")`, true}, "shop_7": {"seven", `(t."sent")`, false}} {
			entry, ok := cfg.Postgres.Table(schema, "outbox")
			if !ok || entry.Schema != schema || entry.Pattern || len(entry.Headers) != 1 || entry.Headers[0].Name != want.header {
				t.Errorf("--table %s: %s has the entry %+v", flag, schema, entry)
			}
			if got, err := cfg.RetentionCondition(schema, "outbox"); err != nil || got == nil || got.SQL != want.condition {
				t.Errorf("--table %s: %s has the condition %+v, %v", flag, schema, got, err)
			}
			if got := cfg.Postgres.IsSelected(schema, "outbox"); got != want.selected {
				t.Errorf("--table %s: %s is selected: %t", flag, schema, got)
			}
		}
	}

	cfg, err := loadWithTable(t, file, "shop_a.outbox")
	must.OK(t, err)
	if _, ok := cfg.Postgres.Table("shop_b", "outbox"); ok {
		t.Error("the file's pattern selects a table that the flag leaves out")
	}
	cfg, err = loadText(file, "WALPOST_TABLE=shop_a.outbox")
	must.OK(t, err)
	if got := cfg.Postgres.Tables; len(got) != 1 || len(got[0].Headers) != 1 {
		t.Errorf("the variable gives the entries %+v", got)
	}
	if _, err := loadWithTable(t, "postgres.tables: [{name: shop_*.outbox, retention_conditon: archived}]", "shop_a.outbox"); err == nil {
		t.Error("the flag hides a misspelled key of the table's entry")
	}
}

// A connector's lists select the tables whatever the flag names, so every entry must stay.
func TestTableFlagKeepsConditionsBesideAConnector(t *testing.T) {
	t.Parallel()
	cfg, err := loadWithTable(t, "debezium.config: c.json\npostgres.tables: [{name: a, retention_condition: sent}, {name: b, retention_condition: sent}]", "a")
	must.OK(t, err)
	for _, table := range []string{"a", "b"} {
		if got, err := cfg.RetentionCondition("public", table); err != nil || got == nil {
			t.Errorf("%s has the condition %+v, %v", table, got, err)
		}
	}
}
