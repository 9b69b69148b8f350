package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestDefaultPublication checks that the commands agree on the publication of a connector whose file names none, also
// after another connector has created Debezium's default one.
func TestDefaultPublication(t *testing.T) {
	t.Parallel()
	const debeziums = "create publication dbz_publication for all tables"
	for name, c := range map[string]struct {
		suffix           string
		existing, script bool
	}{
		"new":                   {},
		"long slot name":        {suffix: strings.Repeat("x", 63)},
		"existing":              {existing: true},
		"new, by a script":      {script: true},
		"existing, by a script": {existing: true, script: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn, slot := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("default")+c.suffix
			slot = slot[:min(len(slot), 63)]
			db, want := testkit.Connect(t, dsn), start.OwnPublication(slot)
			testkit.ExecOn(t, db, "create table outbox (id uuid primary key, aggregatetype text, aggregateid text, type text, payload jsonb)")
			if c.existing {
				testkit.ExecOn(t, db, debeziums)
				want = "dbz_publication"
			}
			const converter = "org.apache.kafka.connect.storage.StringConverter"
			file := takeoverFile(t, "publication.autocreate.mode", "all_tables", "slot.name", slot, "key.converter", converter, "value.converter", converter)
			walpost := func(args ...string) result {
				return execute(t, []string{"WALPOST_DSN=" + dsn, "WALPOST_ADMIN_LISTEN=off"}, append(args, "--debezium", file)...)
			}
			if c.script {
				beforeSlot, _, _ := strings.Cut(walpost("init", "--print").stdout, "\ncommit;\n")
				testkit.ExecOn(t, db, beforeSlot+"\ncommit")
			}
			created := !c.existing && !c.script
			if got := walpost("init"); got.code != 0 || strings.Contains(got.stderr, "publication.name="+want) != created {
				t.Fatalf("init: %+v", got)
			}
			var all string
			must.OK(t, db.QueryRow(t.Context(), "select string_agg(pubname, ' ') from pg_publication").Scan(&all))
			if all != want {
				t.Fatalf("the publications are %q, want %q", all, want)
			}
			if !c.existing {
				testkit.ExecOn(t, db, debeziums)
			}
			var status struct{ Publication struct{ Name string } }
			must.OK(t, json.Unmarshal([]byte(walpost("status", "-o", "json").stdout), &status))
			if status.Publication.Name != want {
				t.Errorf("status uses %q, want %q", status.Publication.Name, want)
			}
			if got := walpost("config", "print"); !strings.Contains(got.stdout+got.stderr, want) {
				t.Errorf("config print does not name %q: %+v", want, got)
			}
			if !c.existing {
				testkit.ExecOn(t, db, "drop publication dbz_publication")
			}
			if got := walpost("peek"); got.code != 0 {
				t.Errorf("peek: %+v", got)
			}
		})
	}
}

func TestLongSlotNamesGetDistinctPublications(t *testing.T) {
	t.Parallel()
	common := strings.Repeat("x", 62)
	if a, b := start.OwnPublication(common+"a"), start.OwnPublication(common+"b"); a == b || len(a) != 63 {
		t.Errorf("got %s and %s", a, b)
	}
}
