package retention

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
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
	const hint = "has no more rights"
	for _, test := range []struct{ make, want, drop string }{
		{`create function own() returns trigger language plpgsql as $$ begin return old; end $$; create trigger own before delete on outbox_events for each row execute function own()`, "", ""},
		{"alter function own() owner to " + role, "own() belongs to role " + role, "drop function own() cascade"},
		{"create rule more as on delete to day_1 do also select 1; alter table day_1 owner to " + role, "day_1 belongs to role " + role, "drop rule more on day_1"},
	} {
		p.exec(test.make)
		_, err := p.sweeper(false).Sweep(t.Context(), p.tables())
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(pg.Hint(err, ""), hint)) {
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
			asOwner := func(sql string) { testkit.Exec(t, p.dsn, "set role "+role+"; "+sql+"; reset role") }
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
			case err == nil || strings.Contains(err.Error(), "the code has run") || !strings.Contains(err.Error(), "could run code") || !strings.Contains(pg.Hint(err, ""), "owner"):
				t.Errorf("not refused: %v", err)
			}
		})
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
	if kept, ok := errors.AsType[*slot.Error](err); !ok || !strings.Contains(kept.Text, "keep_all") || kept.HintText == "" {
		t.Errorf("%v", err)
	}
}
