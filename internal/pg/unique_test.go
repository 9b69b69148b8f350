package pg_test

import (
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestFindUniqueness(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 18).NewDB(t)
	conn := testkit.Connect(t, dsn)
	const row = "; insert into o (id) values (gen_random_uuid())"
	for definition, want := range map[string]pg.Uniqueness{
		"(id uuid primary key)":                                                         {Alone: true, Indexed: true},
		"(id uuid primary key)" + row:                                                   {Alone: true, Indexed: true, KeepsRows: true},
		"(id uuid primary key)" + row + "; delete from o":                               {Alone: true, Indexed: true},
		"(id uuid default gen_random_uuid())":                                           {},
		"(id uuid, at timestamptz default now())":                                       {},
		"(id uuid default gen_random_uuid(), at timestamptz default current_timestamp)": {Random: true},
		"(id uuid, at date, primary key (id, at)) partition by range (at)":              {Indexed: true},
	} {
		_, err := conn.Exec(t.Context(), "drop table if exists o; create table o "+definition+"; select pg_stat_force_next_flush()")
		must.OK(t, err)
		var oid uint32
		must.OK(t, conn.QueryRow(t.Context(), "select 'o'::regclass::oid").Scan(&oid))
		got, err := pg.FindUniqueness(t.Context(), conn, []uint32{oid}, []string{"id"})
		must.OK(t, err)
		if got[0] != want {
			t.Errorf("%s: got %+v, want %+v", definition, got[0], want)
		}
	}
}
