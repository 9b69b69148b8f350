package retention

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
)

// newStranger creates a less trusted role with a trigger function, public.tf, that fails if it runs.
func (p *place) newStranger() (role string) {
	p.t.Helper()
	role = testkit.Unique("stranger")
	p.exec("create role " + role + "; grant create on schema public to " + role)
	p.exec("create function tf() returns trigger language plpgsql as $$ begin raise 'the code has run'; end $$; alter function tf owner to " + role)
	return role
}

func (p *place) dropRole(role string) {
	testkit.Exec(p.t, p.dsn, "reassign owned by "+role+" to current_user", "drop owned by "+role, "drop role "+role)
}

// TestCodeAttachedAfterTheCheck: a role that does not own the table attaches code after the sweep's only full check.
func TestCodeAttachedAfterTheCheck(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"trigger": "set role ROLE; create trigger x before delete on outbox_events for each row execute function tf()",
		"foreign key": `set role ROLE; create table kid (e uuid references outbox_events (event_id) on delete cascade);
			insert into kid select event_id from outbox_events; create trigger x before delete on kid for each row execute function tf()`,
		"new owner": `alter table outbox_events owner to ROLE; set role ROLE; create type kind as enum (); alter table outbox_events add k kind`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			role := p.newStranger()
			defer p.dropRole(role)
			p.exec("grant select, trigger, references on outbox_events to " + role)
			p.old("order", 5)
			p.published()
			s := p.sweeper(false)
			attach := sync.OnceFunc(func() { testkit.Exec(t, p.dsn, strings.ReplaceAll(sql, "ROLE", role)) })
			s.now = func() time.Time {
				attach()
				return time.Now()
			}
			if _, err := s.Sweep(t.Context(), p.tables()); !pg.IsNotPlain(err) {
				t.Errorf("not refused: %v", err)
			}
		})
	}
}

// TestRefusedTableAmongOthers: the common check of all tables fails, and only the table at fault is refused.
func TestRefusedTableAmongOthers(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	defer p.dropRole(p.newStranger())
	p.exec("create table other (like outbox_events); create trigger x before delete on other for each row execute function tf()")
	p.old("order", 5)
	p.published()
	other := p.tables()[0]
	var err error
	other.Def, err = catalog.FindTable(t.Context(), p.conn, catalog.Table{Schema: "public", Name: "other"})
	must.OK(t, err)
	results, err := p.sweeper(false).Sweep(t.Context(), append(p.tables(), other))
	if !pg.IsNotPlain(err) || results[0].Deleted.Rows != 5 {
		t.Errorf("%v, %+v", err, results[0])
	}
}

// TestOwnersAreCheckedOnce: an administrator's erasure from many partitions reads about as much of the catalog as one check.
func TestOwnersAreCheckedOnce(t *testing.T) {
	t.Parallel()
	const days = 20
	p := newPlace(t, pgserver.Default) // older versions cannot flush their statistics
	p.partitioned(days)
	p.exec("insert into outbox_events (event_id, aggregate_type, aggregate_id, created_at) select gen_random_uuid(), 'order', '1', now() - n * interval '1 day' from generate_series(1, $1::int) n", days)
	p.published()
	readDependencies := func() (rows int64) {
		p.exec("select pg_stat_force_next_flush()")
		must.OK(t, p.conn.QueryRow(t.Context(), "select seq_tup_read + idx_tup_fetch from pg_stat_all_tables where relname = 'pg_depend'").Scan(&rows))
		return rows
	}
	tables := p.tables()
	tables[0].LimitToAggregate("order", "1")
	start := readDependencies()
	must.OK(t, tables[0].work(true).Check(t.Context(), p.conn))
	checked := readDependencies()
	results, err := p.sweeper(false).Sweep(t.Context(), tables)
	must.OK(t, err)
	if oneCheck, sweep := checked-start, readDependencies()-checked; results[0].Deleted.Rows != days || sweep > 3*oneCheck {
		t.Errorf("%d rows deleted; the sweep read %d rows of pg_depend, and one check %d", results[0].Deleted.Rows, sweep, oneCheck)
	}
}

// TestChangedTableAmongOthers: the common check of the publication spares no table its own unless all are unchanged.
func TestChangedTableAmongOthers(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	publication, name := pg.QuoteIdent(p.slot), catalog.Table{Schema: "public", Name: "other"}
	p.exec("create table other (like outbox_events); alter publication " + publication + " add table other")
	p.old("order", 5)
	p.published()
	other := p.tables()[0]
	var err error
	other.Def, err = catalog.FindTable(t.Context(), p.conn, name)
	must.OK(t, err)
	now, err := catalog.CheckPublication(t.Context(), p.conn, p.slot, []catalog.Table{outboxTable, name})
	must.OK(t, err)
	p.exec("update walpost.checkpoint set publication = $1, tables = tables || ('other'::regclass::oid || ' public.other')", now.Mark())
	for _, changed := range []bool{false, true} {
		if changed {
			p.exec("alter publication " + publication + " drop table outbox_events; alter publication " + publication + " add table outbox_events")
		}
		results, err := p.sweeper(true).Sweep(t.Context(), []Table{other, p.tables()[0]})
		must.OK(t, err)
		if results[0].Blocked != "" || (results[1].Blocked != "") != changed || (results[1].Deleted.Rows == 0) != changed {
			t.Errorf("changed: %t; %+v, %+v", changed, results[0], results[1])
		}
	}
}
