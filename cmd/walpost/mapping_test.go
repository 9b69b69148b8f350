package main

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// checkMappings: init and validate tell of a mapping with which consumers lose events or stop, and of no other.
func checkMappings(t *testing.T, conn *pgx.Conn, env []string) {
	const (
		byTime = " partition by range (at); create table mapped_1 partition of mapped for values from (minvalue) to (maxvalue)"
		twice  = "uid of table public.mapped has no unique index"
	)
	for _, c := range []struct {
		name, columns, after, key, headers, topic string
		code                                      int
		want                                      string // empty: no warning
	}{
		{name: "primary key", columns: "uid uuid primary key"},
		{name: "index with more columns in it", columns: "uid uuid, unique (uid) include (at)"},
		{name: "no index", columns: "uid uuid", want: twice},
		{name: "index that is not unique", columns: "uid uuid", after: "; create index on mapped (uid)", want: twice},
		{name: "index of two columns", columns: "uid uuid, unique (uid, at)", want: twice},
		{name: "index of some rows", columns: "uid uuid", after: "; create unique index on mapped (uid) where kind = 'a'", want: twice},
		{name: "partitioned", columns: "uid uuid, primary key (uid, at)", after: byTime},
		{name: "index in each partition", columns: "uid uuid", after: byTime + "; create unique index on mapped_1 (uid)"},
		{name: "partitioned, with a wider index", columns: "uid uuid, primary key (uid, at, ref)", after: byTime, want: twice},
		{name: "id is the key", columns: "uid uuid", key: "uid", code: 2, want: "uid is both the event's id and the aggregate's id"},
		{name: "id is the key, and unique", columns: "uid uuid primary key", key: "uid", want: "uid of table public.mapped is unique"},
		{name: "unique key", columns: "uid uuid primary key, unique (ref)", want: "ref of table public.mapped is unique"},
		{name: "key that is unique unless NULL", columns: "uid uuid primary key", after: "; create unique index on mapped (ref) where ref is not null",
			want: "ref of table public.mapped is unique"},
		{name: "key in a wider unique index", columns: "uid uuid primary key, unique (ref, at)"},
		{name: "id is the key, partitioned", columns: "uid uuid, primary key (uid, at)", after: byTime, key: "uid", want: "uid is both"},
		{name: "numbers", columns: "uid bigint primary key", want: "are not UUIDs"},
		{name: "other text", columns: "uid text primary key", after: "; insert into mapped (uid) values ('e-1')", want: "are not UUIDs"},
		{name: "UUIDs as text", columns: "uid text primary key", after: "; insert into mapped (uid) values (gen_random_uuid())"},
		{name: "header of the topic", columns: "uid uuid primary key", headers: "{column: ref, name: tenant}", topic: "<header:tenant>.<header:aggregate_type>"},
		{name: "typo in the topic", columns: "uid uuid primary key", headers: "{column: ref, name: tenant}", topic: "<header:tennant>", want: "provides no header tennant"},
		{name: "typo in a header", columns: "uid uuid primary key", headers: "{column: ref, name: aggregate_verison}", want: "consumers read aggregate_version"},
		{name: "key that may be NULL", columns: "uid uuid primary key, rkey text", key: "rkey", want: "aggregate_id: {column: rkey, optional: true}"},
		{name: "optional key", columns: "uid uuid primary key, rkey text", key: "{column: rkey, optional: true}", want: "have no key and no order"},
		{name: "columns that are not sent", columns: `uid uuid primary key, "tenantId" text, id int, headers text`,
			want: "payload: body, headers: headers}, headers: [at, tenantId, {column: id, name: column_id}], ignore: [at, ref]}; to leave them out without this warning, add ignore: [at, ref, tenantId, id, headers]"},
		{name: "generated key", columns: "uid uuid primary key, rkey text generated always as (ref) stored", key: "rkey", code: 2, want: "column rkey is a generated column"},
		{name: "similar headers", columns: "uid uuid primary key", headers: "{column: ref, name: aggregate_id}, {column: ref, name: aggregateVersion}"},
	} {
		testkit.ExecOn(t, conn, "drop table if exists mapped; create table mapped (kind text, ref text not null default 'r', body jsonb, at date default current_date, "+c.columns+")"+c.after)
		c.key, c.headers = cmp.Or(c.key, "ref"), cmp.Or(c.headers, "at")
		file := filepath.Join(t.TempDir(), "mapped.yaml")
		must.OK(t, os.WriteFile(file, []byte("topic: t"+c.topic+"\npostgres: {slot: mapped, publication: mapped, tables: [{name: mapped, "+
			"columns: {id: uid, aggregate_type: kind, aggregate_id: "+c.key+", payload: body}, headers: ["+c.headers+"], ignore: [at, ref]}]}\n"), 0o600))
		for _, args := range [][]string{{"config", "validate", "--connect", "--brokers=k"}, {"init", "--snapshot=initial", "--checkpoint=false"}} {
			got := execute(t, env, append(args, "--config="+file)...)
			if got.code != c.code || !strings.Contains(got.stderr, c.want) || strings.Count(got.stderr, "hint:") != min(len(c.want), 1) {
				t.Errorf("%s: %s: exit code %d, want %d and %q:\n%s", c.name, args[0], got.code, c.code, c.want, got.stderr)
			}
		}
		testkit.ExecOn(t, conn, "drop publication if exists mapped")
	}
}
