package retention

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// TestStrangeTrigger: the owner of a table decides what a deletion runs. It must not run with the rights of a
// superuser.
func TestStrangeTrigger(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.partitioned(2)
	role := testkit.Unique("owner")
	testkit.Exec(t, p.dsn, "create role "+role)
	defer testkit.Exec(t, p.dsn, "reassign owned by "+role+" to current_user", "drop owned by "+role, "drop role "+role)
	const hint = "with only SELECT and DELETE"
	for _, test := range []struct{ make, want, drop string }{
		{`create function own() returns trigger language plpgsql as $$ begin return old; end $$; create trigger own before delete on outbox_events for each row execute function own()`, "", ""},
		{"alter function own() owner to " + role, "own() belongs to role " + role, "drop function own() cascade"},
		{"create rule more as on delete to day_1 do also select 1; alter table day_1 owner to " + role, "day_1 belongs to role " + role, "drop rule more on day_1"},
	} {
		p.exec(test.make)
		_, err := p.sweeper(false).Sweep(t.Context(), p.tables())
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(problem.Hint(err), hint)) {
			t.Errorf("%s: %v", test.make, err)
		}
		if test.drop != "" {
			p.exec(test.drop)
		}
	}
}

// TestOnlyPlainTables: whatever the owner attaches to the table, it does not run with the rights of a superuser.
// Also not when it comes while a sweep is under way.
func TestOnlyPlainTables(t *testing.T) {
	t.Parallel()
	const when = `create trigger x before delete on outbox_events for each row when (public.f()) execute function suppress_redundant_updates_trigger()`
	const kind = `create type kind as enum ('acme'); `
	// The server's own function evaluates the partition key of another table. A number leaves no trace in pg_depend.
	beside := func(sql string) string {
		return `create table side (x text) partition by hash ((x || public.constant())); do $$ begin execute format($sql$` +
			strings.Replace(sql, "HIDDEN", `satisfies_hash_partition(%s, 1, 0, ''::text)`, 1) + `$sql$, 'side'::regclass::oid); end $$`
	}
	tenant := func(typ string) string {
		return `alter table outbox_events drop tenant_id, add tenant_id ` + typ + `; `
	}
	cast := func(typ string) string {
		return `create function said(` + typ + `) returns text language sql as 'select public.f()::text'; create cast (` + typ + ` as text) with function said; `
	}
	for name, test := range map[string]struct {
		sql                      string
		plain, late, partitioned bool
	}{
		"plain": {plain: true, sql: `alter table outbox_events alter tenant_id set default public.f()::text; create index on outbox_events (lower(event_type));
			create trigger x before insert on outbox_events for each row execute function public.tf()`},
		"plain partitions": {plain: true, partitioned: true, sql: `create index on outbox_events (lower(event_type))`},
		"when":             {sql: when},
		"late":             {sql: when, late: true},
		"no owner":         {sql: `reset role; alter table outbox_events owner to current_user; grant trigger on outbox_events to public; ` + strings.Replace(when, "public.f()", "query_to_xml('select public.f()', true, true, '') is null", 1)},
		"cascade": {sql: `create table kid (e uuid references outbox_events (event_id) on delete cascade); insert into kid select event_id from outbox_events;
			create constraint trigger x after delete on kid initially deferred for each row execute function public.tf()`},
		"index":         {sql: `create index on outbox_events ((event_type || public.constant()))`},
		"statistics":    {sql: `create statistics x on (event_type || public.constant()) from outbox_events`, late: true},
		"new partition": {sql: `create index on outbox_events ((event_type || public.constant()))`, partitioned: true},
		"cast": {sql: `create type kind as enum ('acme'); create function said(kind) returns text language sql as 'select public.f()::text'; create cast (kind as text) with function said;
			alter table outbox_events drop tenant_id, add tenant_id kind default 'acme'`},
		"array":      {sql: kind + cast("kind[]") + tenant("kind[]")},
		"row":        {sql: `create table pair (a int); ` + cast("pair") + tenant("pair")},
		"multirange": {sql: `create type span as range (subtype = int); ` + cast("span_multirange") + tenant("span_multirange")},
		// What follows "reset role" belongs to the superuser.
		"in a domain":       {sql: kind + cast("kind[]") + `reset role; create domain kinds as kind[]; ` + tenant("kinds")},
		"in a row":          {sql: kind + `reset role; create type pair as (k kind); create table pairs (p pair[]); ` + tenant("pairs")},
		"in a range":        {sql: kind + `reset role; create type span as range (subtype = kind); ` + tenant("span")},
		"check of a domain": {sql: `reset role; create domain word as text; ` + tenant("word") + `alter domain word add check (value <> public.constant()) not valid`},
		"function of a cast": {sql: `reset role; ` + kind + cast("kind") + tenant("kind") +
			`alter function said owner to OWNER`},
		"predefined owner":          {sql: `create index on outbox_events ((event_type || public.constant())); reset role; alter function constant owner to pg_monitor`},
		"hidden in a predicate":     {sql: beside(`create index on outbox_events (event_type) where HIDDEN`)},
		"hidden in an index":        {sql: beside(`create index on outbox_events ((HIDDEN and event_type is null))`)},
		"hidden in a check":         {sql: beside(`alter table outbox_events add check (HIDDEN)`), partitioned: true},
		"hidden in statistics":      {sql: beside(`create statistics x on (HIDDEN and event_type is null) from outbox_events`)},
		"hidden in a column":        {sql: beside(`alter table outbox_events add g boolean generated always as (HIDDEN) stored`)},
		"hidden in a partition key": {sql: beside(`create table later partition of outbox_events for values from ('2200-01-01') to (maxvalue) partition by list ((HIDDEN and event_type is null))`), partitioned: true},
		"unknown operator":          {sql: `alter table outbox_events add check (event_type || 1 <> '')`},
		"unknown cast":              {sql: `alter table outbox_events add check (event_type::inet is not null) not valid`},
		"unknown kind":              {sql: `alter table outbox_events add check (greatest(event_type, 'a') <> '')`},
		"plain expressions": {plain: true, sql: `alter table outbox_events add v varchar(255) check (v in ('a', 'b') or v like 'c%'), add n int check (n::bigint % 2 = 0),
			add g text generated always as (coalesce(payload->>'a', case when tenant_id is null then '{FUNCEXPR :funcid 1}' end)) stored;
			create index on outbox_events (((payload->>'none')::uuid)) where v is distinct from 'a'`},
		"plain types": {plain: true, sql: `create type own as (a int); create function own(text) returns own language sql as 'select 1'; create cast (text as own) with function own(text);
			reset role; ` + kind + `create domain word as text check (value <> ''); create type pair as (k kind[], w word); alter table outbox_events add p pair[]`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			if test.partitioned {
				p.partitioned(2)
			}
			p.old("order", 5)
			role := testkit.Unique("owner")
			p.exec("create role " + role + "; grant create on schema public to " + role + "; alter table outbox_events owner to " + role)
			defer testkit.Exec(t, p.dsn, "reassign owned by "+role+" to current_user", "drop owned by "+role, "drop role "+role)
			if test.partitioned {
				p.exec(`do $$ declare t regclass; begin for t in select relid from pg_partition_tree('outbox_events') loop execute format('alter table %s owner to ` + role + `', t); end loop; end $$`)
			}
			asOwner := func(sql string) {
				testkit.Exec(t, p.dsn, "set role "+role+"; "+strings.ReplaceAll(sql, "OWNER", role)+"; reset role")
			}
			asOwner(`create function f() returns boolean language plpgsql as $$ begin if current_setting('is_superuser')::boolean then raise 'the code has run'; end if; return false; end $$;
				create function constant() returns text immutable language plpgsql as $$ begin return public.f(); end $$;
				create function tf() returns trigger language plpgsql as $$ begin perform public.f(); return old; end $$`)
			if !test.late {
				asOwner(test.sql)
			}
			_, err := checkpoint.AddRetentionHold(t.Context(), p.conn, checkpoint.RetentionHold{Tenant: "other"})
			must.OK(t, err)
			p.published()
			s := p.sweeper(false)
			s.Ahead = 3
			if test.late {
				attach := sync.OnceFunc(func() { asOwner(test.sql) })
				s.now = func() time.Time { attach(); return time.Now() }
			}
			results, err := s.Sweep(t.Context(), p.tables())
			switch {
			case test.plain:
				if err != nil || results[0].Deleted.Rows != 5 || test.partitioned && len(results[0].Made) == 0 {
					t.Errorf("%v, %+v", err, results[0])
				}
				// The owner can add an index later, and PostgreSQL builds it on each partition with the rights of that partition's owner.
				var others string
				must.OK(t, p.conn.QueryRow(t.Context(), `select coalesce(string_agg(relname, ', '), '') from pg_partition_tree('outbox_events') join pg_class c on c.oid = relid
					where relowner <> $1::text::regrole`, role).Scan(&others))
				if others != "" {
					t.Errorf("partitions that do not belong to the table's owner: %s", others)
				}
			case err == nil || strings.Contains(err.Error(), "the code has run") || !strings.Contains(err.Error(), "could run code") || !strings.Contains(problem.Hint(err), "owner"):
				t.Errorf("not refused: %v", err)
			}
		})
	}
}

// TestWhoIsPowerful: the owner's code can say "set role", so a login counts as each role that it can become.
func TestWhoIsPowerful(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	owner, group, between, login := testkit.Unique("owner"), testkit.Unique("group"), testkit.Unique("between"), testkit.Unique("login")
	all := strings.Join([]string{owner, group, between, login}, ", ")
	p.exec("create role " + owner + "; create role " + group + "; create role " + between + " noinherit in role " + group + "; create role " + login + " in role pg_read_all_data, " + between)
	defer testkit.Exec(t, p.dsn, "reassign owned by "+owner+" to current_user", "drop role "+all)
	p.exec("create type kind as enum (); alter type kind owner to " + owner + "; alter table outbox_events add k kind")
	for sql, refused := range map[string]bool{
		"grant pg_monitor to ROLE":                false,
		"alter role ROLE superuser":               true,
		"alter role ROLE createrole":              true,
		"grant pg_execute_server_program to ROLE": true,
		"grant pg_write_server_files to ROLE":     true,
		"grant pg_read_server_files to ROLE":      true,
	} {
		p.exec("begin; " + strings.Replace(sql, "ROLE", group, 1) + "; set local session authorization " + login)
		checkOwners(t, p.conn)
		err := pg.MayRead(t.Context(), p.conn, "public.outbox_events")
		p.exec("rollback")
		if pg.IsNotPlain(err) != refused || !refused && err != nil {
			t.Errorf("%s: want refused %t: %v", sql, refused, err)
		}
	}
}

// TestOneOfManyTablesIsNotPlain: the common check of many tables spares no table its own unless all are plain.
func TestOneOfManyTablesIsNotPlain(t *testing.T) {
	t.Parallel()
	p, owner := newPlace(t, 0), testkit.Unique("owner")
	p.exec("create role " + owner)
	defer testkit.Exec(t, p.dsn, "reassign owned by "+owner+" to current_user", "drop role "+owner)
	var tables []string
	for _, letter := range "abcdefghijkl" {
		tables = append(tables, "public."+string(letter))
		p.exec("create table " + string(letter) + " (n int)")
	}
	p.exec("create type kind as enum (); alter type kind owner to " + owner + "; alter table l add k kind")
	ctx := t.Context()
	checkOwners(t, p.conn)
	pg.CheckMany(ctx, p.conn, tables[:11])
	pg.CheckMany(ctx, p.conn, tables)
	if err := pg.MayRead(ctx, p.conn, "public.l"); !pg.IsNotPlain(err) {
		t.Errorf("the last table: %v", err)
	}
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := pg.MayRead(canceled, p.conn, "public.k"); err != nil { // it needs no statement
		t.Errorf("a plain table: %v", err)
	}
}

// TestTriggerKeepsRows: a trigger can keep rows from being deleted. The sweep ends, and names it.
func TestTriggerKeepsRows(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	p.exec(`create function keep() returns trigger language plpgsql as $$ begin return null; end $$`)
	p.exec(`create trigger keep_all before delete on outbox_events for each row execute function keep()`)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := p.sweeper(false).Sweep(ctx, p.tables())
	if kept, ok := catalog.Definite(err); !ok || !strings.Contains(kept.Text, "keep_all") || kept.Hint() == "" {
		t.Errorf("%v", err)
	}
}

// checkOwners gives an open connection the owner check of a command whose tables are named in full.
func checkOwners(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	cfg := conn.Config()
	pg.SetOwnerCheck(cfg, pg.OwnerCheck{Passed: new(sync.Map)}, func(string, string) bool { return false })
	must.OK(t, cfg.AfterConnect(t.Context(), conn.PgConn()))
}
