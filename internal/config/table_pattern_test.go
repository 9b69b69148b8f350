package config

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestTablePatterns(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`postgres.tables: [tenant_*.outbox, tenant_7.outbox, '*.a*b*b', '"x*".y', 'Shop*."Out.box"']`)
	must.OK(t, err)
	for _, c := range []struct{ schema, name, entry string }{
		{"tenant_1", "outbox", "tenant_*.outbox"},
		{"tenant_", "outbox", "tenant_*.outbox"},
		{"tenant_7", "outbox", "tenant_7.outbox"},
		{"Tenant_1", "outbox", ""},
		{"old_tenant_1", "outbox", ""},
		{"tenant_1", "outbox_archive", ""},
		{"public", "abb", "*.a*b*b"},
		{"public", "a.b.b", "*.a*b*b"},
		{"public", "ab", ""},
		{"walpost", "abb", ""},
		{"walpost_drill_0123456789ab", "abb", ""},
		{"walpost_drill_results", "abb", "*.a*b*b"},
		{"x*", "y", `"x*".y`},
		{"x1", "y", ""},
		{"Shop 1", "Out.box", `Shop*."Out.box"`},
	} {
		got, ok := cfg.Postgres.Table(c.schema, c.name)
		if ok != (c.entry != "") || ok && (got.EntryName() != c.entry || got.Schema != c.schema || got.Name != c.name || got.Pattern) {
			t.Errorf("%s.%s has the entry %q (%+v), want %q", c.schema, c.name, got.EntryName(), got, c.entry)
		}
	}
}

func TestHeaderValueReadsBack(t *testing.T) {
	t.Parallel()
	const entry = `{name: 'tenant_*.outbox', headers: [trace, {name: tenant_id, value: 'eu-<schema>'}]}`
	cfg, err := loadText("postgres.tables: [" + entry + "]")
	must.OK(t, err)
	if got := cfg.Postgres.Tables[0].YAML(); got != entry {
		t.Errorf("got %s, want %s", got, entry)
	}
}

func TestPatternsAndHeaderValuesRefused(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		`postgres.tables: ['tenant_.*\.outbox']`:                                  "is not a table name",
		"postgres.tables: [t_*.outbox]\nsource: poll":                             "takes no pattern",
		`postgres.tables: [{name: a, headers: [{name: t, value: <tenant>}]}]`:     `unknown placeholder "<tenant>"`,
		`postgres.tables: [{name: a, headers: [{value: x}]}]`:                     "the header has no name",
		`postgres.tables: [{name: a, headers: [{name: t, value: x, column: c}]}]`: "takes only a name",
		`postgres.tables: [{name: a, headers: [t, {name: t, value: x}]}]`:         "header t is listed twice",
		`postgres.tables: [{name: a, headers: [{name: id, value: x}]}]`:           "header id is reserved",
	} {
		if _, err := loadText(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
	}
}
