package start

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// TestWritesKeepWorking: neither creating nor extending a publication makes an update or a delete fail, and updates
// are left out only where PostgreSQL would reject them.
func TestWritesKeepWorking(t *testing.T) {
	t.Parallel()
	const (
		table     = `create table out (aggregatetype text, aggregateid text, type text, payload json, n int not null default 1, id int not null default 1`
		parted    = `) partition by list (n); create table part partition of out default`
		generated = `, g int not null generated always as (id + 1) stored`
		full      = `; alter table out replica identity full`
		byIndex   = `); create unique index key on out (id); alter table out replica identity using index key`
	)
	cases := []struct {
		name, create string
		why          string // empty: the identity is usable
		since        int    // older servers accept it
		later        string // runs once the publication exists
	}{
		{name: "primary key", create: `, primary key (id))`},
		{name: "full", create: `)` + full},
		{name: "index", create: byIndex},
		{name: "deferrable key, full", create: `, primary key (id) deferrable)` + full},
		{name: "generated column beside the key", create: generated + `, primary key (id) include (g))`},
		{name: "partitions with a key", create: `, primary key (id, n)` + parted, later: `create table next partition of out for values in (1)`},
		{name: "no key", create: `)`, why: "no primary key"},
		{name: "deferrable key", create: `, primary key (id) deferrable)`, why: "deferrable"},
		{name: "nothing", create: `, primary key (id)); alter table out replica identity nothing`, why: "NOTHING"},
		{name: "dropped index", create: `, primary key (n)` + byIndex + `; drop index key`, why: "index was dropped"},
		{name: "full parent", create: parted + full, why: "new partitions"},
		{name: "future partition", create: parted + full + `; alter table part replica identity full`, why: "new partitions", later: `create table next partition of out for values in (1)`},
		{name: "one partition", create: `, primary key (id, n)` + parted + `; alter table part replica identity nothing`, why: "public.part has no"},
		{name: "child table", create: `, primary key (id)); create table child () inherits (out)`, why: "public.child has no"},
		{name: "generated column, full", create: generated + `)` + full, why: "generated", since: 18},
		{name: "generated key", create: generated + `, primary key (g))`, why: "generated", since: 18},
	}
	for _, major := range testkit.Majors(t) {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			t.Parallel()
			conn := testkit.Connect(t, testkit.Postgres(t, major).NewDB(t))
			const writes = `update out set type = 'seen'; delete from out where id > 0; insert into out default values`
			for _, c := range cases {
				if major < c.since {
					c.why = ""
				}
				opt := Options{Spec: spec(nil), Slot: "none", Log: zap.NewNop()}
				opt.Select = selectorOf(opt.Spec)
				testkit.ExecOn(t, conn, `drop table if exists out cascade; drop publication if exists p; `+table+c.create)

				step, err := Plan(t.Context(), conn, opt)
				must.OK(t, err)
				if !strings.Contains(step.Note, c.why) || strings.Contains(step.Statement, "update") != (c.why == "") {
					t.Errorf("%s: %+v, want %q", c.name, step, c.why)
				}
				_, err = Run(t.Context(), conn, opt)
				must.OK(t, err)
				testkit.ExecOn(t, conn, c.later+`; insert into out default values`)
				if _, err := conn.Exec(t.Context(), writes); err != nil {
					t.Errorf("%s: in a new publication: %v", c.name, err)
				}

				testkit.ExecOn(t, conn, `drop publication p; create publication p with (publish = 'insert, delete')`)
				if c.why != "" {
					_, err = catalog.CheckPublication(t.Context(), conn, "p", []catalog.Table{{Schema: "public", Name: "out"}})
					if hint := problem.Hint(err); !strings.Contains(hint, c.why) {
						t.Errorf("%s: the hint to add the table does not warn: %s", c.name, hint)
					}
				}
				_, err = Run(t.Context(), conn, opt)
				if c.why == "" && err != nil || c.why != "" && (!errors.Is(err, catalog.ErrPublication) || !strings.Contains(err.Error(), c.why)) {
					t.Errorf("%s: extending a publication: %v, want %q", c.name, err, c.why)
				}
				if _, err := conn.Exec(t.Context(), writes); err != nil {
					t.Errorf("%s: in an extended publication: %v", c.name, err)
				}

				if c.why != "" {
					_, err = conn.Exec(t.Context(), `alter publication p add table out; `+writes)
					if state := pg.SQLState(err); state != pgerrcode.ObjectNotInPrerequisiteState && state != pgerrcode.InvalidColumnReference {
						t.Errorf("%s: PostgreSQL does not reject the writes: %v", c.name, err)
					}
				}
			}
		})
	}
}
