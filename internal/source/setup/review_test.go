package setup

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
)

// review returns the note of the first table, and the warnings with their hints.
func review(t *testing.T, conn *pgx.Conn, opt Desired, state Outcome) (note string, warnings []*problem.Error) {
	t.Helper()
	result := &Report{}
	for _, table := range opt.Tables {
		result.Items = append(result.Items, Item{Name: "table", Object: table.String(), State: state})
	}
	warnings, err := Review(t.Context(), conn, opt, result)
	must.OK(t, err)
	return result.Items[0].Note, warnings
}

// TestRowMovement: an update of the partition key and the emptying of a default partition both publish rows again.
func TestRowMovement(t *testing.T) {
	t.Parallel()
	const (
		table = `drop table if exists box; create table box (seq bigserial, id uuid, done boolean default false, sent_at timestamptz,
			created_at timestamptz, at timestamptz default now(), updated_at timestamptz default now()) partition by `
		byTime = `range (at); create table rest partition of box default`
		byDone = `list (done); create table fresh partition of box for values in (false); create table old partition of box for values in (true)`
	)
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			conn := testkit.Connect(t, testkit.Postgres(t, major).NewDB(t))
			for _, c := range []struct {
				by, tables, want string
				source           Source
			}{
				{by: byDone, tables: "box", want: "public.box is partitioned by done"},
				{by: byDone, tables: "fresh old", want: "public.box is partitioned by done"},
				{by: byDone, tables: "fresh"},
				{by: byDone, tables: "box", source: Window},
				{by: `list ((sent_at is null))`, tables: "box", want: "by sent_at"},
				{by: `range (updated_at)`, tables: "box", want: "by updated_at"},
				{by: `range (at); create table day partition of box for values from (minvalue) to (maxvalue) partition by list (done)`, tables: "box", want: "public.day is partitioned by done"},
				{by: `range (created_at, at, seq)`, tables: "box"},
				{by: byTime, tables: "box", want: "default partition public.rest:"},
				{by: byTime, tables: "rest", want: "default partition public.rest:"},
				{by: byTime, tables: "box", source: Window},
				{by: `hash (id); create table half partition of box for values with (modulus 2, remainder 0) partition by range (at);
					create table rest partition of half default`, tables: "box", want: "default partition public.rest:"},
				{by: `hash (id)`, tables: "box"},
			} {
				testkit.ExecOn(t, conn, table+c.by)
				opt := Desired{Source: c.source}
				for name := range strings.FieldsSeq(c.tables) {
					opt.Tables = append(opt.Tables, catalog.Table{Schema: "public", Name: name})
				}
				_, got := review(t, conn, opt, Unchanged)
				if len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
					t.Errorf("%+v: %v", c, got)
				}
			}
		})
	}
}

// TestDefaultPrivileges simulates Supabase. Roles belong to the whole server, so it has its own.
func TestDefaultPrivileges(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.exec(t, "postgres", `create role anon; create role authenticated; create role "Shop";
			alter default privileges in schema public grant all on tables to anon, authenticated, "Shop", public;
			alter default privileges in schema public grant all on sequences to anon`)
		cfg := s.config(t, "postgres", pgserver.Superuser)
		conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
		must.OK(t, err)
		defer func() { _ = conn.Close(t.Context()) }()

		for _, name := range []string{"created", "polled", "printed"} {
			opt := Desired{Slot: name, Publication: name, Tables: []catalog.Table{{Schema: "public", Name: name}}, CreateTables: true, OlderRows: SnapshotFirst}
			switch name {
			case "created":
				_, err = Install(t.Context(), cfg, opt)
			case "polled":
				opt.Source = Window
				_, err = Install(t.Context(), cfg, opt)
			case "printed":
				var sql string
				sql, _, err = Script(opt)
				s.exec(t, "postgres", sql)
			}
			must.OK(t, err)
			var open, kept bool
			must.OK(t, conn.QueryRow(t.Context(), `select has_table_privilege('anon', $1::text, 'select, insert') or has_table_privilege('authenticated', $1, 'select, insert')
				or has_sequence_privilege('anon', $1 || '_seq_seq', 'update'), has_table_privilege('Shop', $1, 'insert')`, "public."+name).Scan(&open, &kept))
			note, warnings := review(t, conn, opt, Created)
			if open || !kept || warnings != nil || !strings.Contains(note, "privileges of PUBLIC, anon, authenticated") || !strings.Contains(note, `access to "Shop"`) {
				t.Errorf("%s: open %t, kept %t, note %q, warnings %v", name, open, kept, note, warnings)
			}
		}

		s.exec(t, "postgres", `create table own (id int) partition by hash (id);
			create table own_0 partition of own for values with (modulus 1, remainder 0); grant select on walpost.checkpoint to anon`)
		opt := Desired{Tables: []catalog.Table{{Schema: "public", Name: "own"}}, Source: Window} // no warnings about partitions
		note, warnings := review(t, conn, opt, Unchanged)
		const want = "public.own, public.own_0 and the tables of schema walpost are granted to PUBLIC, anon, authenticated"
		if note != `default privileges give access to "Shop"` || len(warnings) != 1 || !strings.Contains(warnings[0].Text, want) {
			t.Fatalf("an existing table: note %q, warnings %v", note, warnings)
		}
		_, cure, _ := strings.Cut(warnings[0].Hint(), ": ")
		s.exec(t, "postgres", cure, "grant insert on own to authenticated")
		opt.Writers = []string{"Shop", "authenticated"}
		if note, warnings := review(t, conn, opt, Unchanged); note != "" || warnings != nil {
			t.Errorf("after %s: note %q, warnings %v", cure, note, warnings)
		}
	})
}
