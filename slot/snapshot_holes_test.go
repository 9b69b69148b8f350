package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestI9Holes: the numbers of a sequence tell which rows are gone, also after the server has crashed.
func TestI9Holes(t *testing.T) {
	t.Parallel()
	srv := startServer(t, 0, nil)
	conn := connect(t, srv.DSN("postgres"))
	tests := []struct {
		name   string
		gone   string // a condition; rows 1 to 10 were published, and 11 to 30 were not
		quiet  bool   // a checkpoint comes after them: the sequence skips nothing
		after  int    // rows that are written after the crash
		tables string // of the table
		want   string
	}{
		{name: "nothing"},
		{name: "nothing_and_more", after: 3},
		{name: "nothing_and_quiet", quiet: true, after: 3},
		{name: "a_few", gone: "n between 15 and 17", want: "numbers 15 to 17:"},
		{name: "a_few_and_more", gone: "n = 15", after: 3, want: "numbers 15 to 15:"},
		{name: "a_few_and_quiet", gone: "n = 15", quiet: true, after: 3, want: "numbers 15 to 15:"},
		{name: "after_the_crash", after: 3, gone: "n = 65", want: "numbers 65 to 65:"},
		{name: "published_before", gone: "n < 8"},
		{name: "no_numbers", tables: "(n int)", want: "no column with numbers"},
		{name: "no_time", tables: "(n serial)"},
		{name: "no_time_and_more", tables: "(n serial)", after: 3, want: "numbers 32 to 63:"},
	}
	recent := make([]string, len(tests))
	for i, test := range tests {
		if test.tables == "" {
			test.tables = "(n int generated always as identity, at timestamptz default now())"
		}
		exec(t, conn, "create table "+test.name+test.tables)
		insert := "insert into " + test.name + " select from generate_series(1, %d)"
		exec(t, conn, fmt.Sprintf(insert, 10))
		recent[i] = value[string](t, conn, "select max(xmin::text::bigint)::text from "+test.name) + " public." + test.name
		exec(t, conn, fmt.Sprintf(insert, 20))
		if test.gone != "" {
			exec(t, conn, "delete from "+test.name+" where "+test.gone)
		}
	}
	exec(t, conn, "checkpoint")
	for _, test := range tests {
		if !test.quiet && test.tables != "(n int)" { // the number is written to the WAL again
			exec(t, conn, "insert into "+test.name+" select")
		}
	}
	must.OK(t, srv.Kill9(t.Context()))
	must.OK(t, srv.StartAgain(t.Context()))
	conn = connect(t, srv.DSN("postgres"))
	for i, test := range tests {
		exec(t, conn, fmt.Sprintf("insert into %s select from generate_series(1, %d)", test.name, test.after))
		if test.gone != "" {
			exec(t, conn, "delete from "+test.name+" where "+test.gone)
		}
		s, err := snapshotOf(t, srv.DSN("postgres"), nil, test.name)
		must.OK(t, err)
		err = s.Holes(t.Context(), s.opt.Tables[0], recent[i:i+1], false)
		if (err != nil) != (test.want != "") || err != nil && (!errors.Is(err, ErrTable) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: %s; want %q", test.name, twoLines(err), test.want)
		}
		s.Close(t.Context())
	}
	exec(t, conn, "create role reader login replication", "grant select on nothing to reader")
	s, err := snapshotOf(t, srv.DSNAs("postgres", "reader", ""), nil, "nothing")
	must.OK(t, err)
	if err := s.Holes(t.Context(), s.opt.Tables[0], recent[:1], false); !strings.Contains(twoLines(err), "grant select on sequence public.nothing_n_seq to \"reader\"") {
		t.Error(twoLines(err))
	}
}

// TestHolesOnAStandby: the numbers that the primary has skipped after a crash are no deleted rows on its
// standby either.
func TestHolesOnAStandby(t *testing.T) {
	t.Parallel()
	srv := startServer(t, 0, nil)
	standby, err := srv.Standby(t.Context(), pgserver.StandbyOptions{})
	must.OK(t, err)
	t.Cleanup(func() {
		if err := standby.Close(); err != nil {
			t.Error(err)
		}
	})
	conn := connect(t, srv.DSN("postgres"))
	exec(t, conn, "create table events (n int generated always as identity, at timestamptz default now())", "insert into events select")
	recent := value[string](t, conn, "select max(xmin::text::bigint)::text from events") + " public.events"
	exec(t, conn, "insert into events select", "checkpoint", "insert into events select")
	must.OK(t, srv.Kill9(t.Context()))
	must.OK(t, srv.StartAgain(t.Context()))
	conn = connect(t, srv.DSN("postgres"))
	exec(t, conn, "insert into events select")
	there, tick := connect(t, standby.DSN("postgres")), time.NewTicker(10*time.Millisecond)
	defer tick.Stop()
	for value[int](t, there, "select count(*)::int from events") < 4 {
		<-tick.C
	}
	for _, named := range []bool{true, false} {
		telling, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { // a standby makes no slot before
			defer close(done)
			for telling.Err() == nil {
				_, _ = conn.Exec(t.Context(), "select pg_log_standby_snapshot(), pg_sleep(0.1)")
			}
		}()
		s, err := snapshotOf(t, standby.DSN("postgres"), func(o *SnapshotOptions) {
			if named {
				o.Primary = conn.Config()
			}
		}, "events")
		stop()
		<-done
		must.OK(t, err)
		if err := s.Holes(t.Context(), s.opt.Tables[0], []string{recent}, false); (err == nil) != named {
			t.Errorf("the primary is named: %t; %s", named, twoLines(err))
		}
		s.Close(t.Context())
	}
}

// TestRollbacksAreUsual: an application whose inserts are rolled back now and then has holes of before,
// too. Many more than usual are no such ones.
func TestRollbacksAreUsual(t *testing.T) {
	t.Parallel()
	srv := startServer(t, 0, nil)
	conn := connect(t, srv.DSN("postgres"))
	for name, test := range map[string]struct {
		gone string // rows 1 to 400 were published, and 401 to 500 were not
		want string
	}{
		"as_before": {"n % 20 = 7", ""},
		"many":      {"n % 20 = 7 or n between 420 and 450", "numbers 407 to 407, 420 to 450"},
		"one_crash": {"n between 100 and 131 or n between 420 and 440", "numbers 420 to 440"},
		"in_a_row":  {"n % 20 = 7 or n between 410 and 420", "410 to 420"},
		"first":     {"n = 450 or n between 460 and 470", "numbers 450 to 450, 460 to 470"},
	} {
		exec(t, conn, "create table "+name+"(n int generated always as identity, at timestamptz default now())", "insert into "+name+" select from generate_series(1, 399)", "insert into "+name+" select")
		recent := value[string](t, conn, "select max(xmin::text::bigint)::text from "+name) + " public." + name
		exec(t, conn, "insert into "+name+" select from generate_series(1, 100)", "delete from "+name+" where "+test.gone)
		s, err := snapshotOf(t, srv.DSN("postgres"), nil, name)
		must.OK(t, err)
		err = s.Holes(t.Context(), s.opt.Tables[0], []string{recent}, false)
		if (err != nil) != (test.want != "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v; want %q", name, err, test.want)
		}
		s.Close(t.Context())
	}
}

// TestSnapshotWithNoHoles: a snapshot with NoHoles, or a preview, reads a table whose sequence the role cannot look up.
func TestSnapshotWithNoHoles(t *testing.T) {
	t.Parallel()
	srv := startServer(t, 0, nil)
	exec(t, connect(t, srv.DSN("postgres")), "create schema private", "create sequence private.numbers",
		"create table events (n bigint default nextval('private.numbers'))", "insert into events select",
		"create role reader login replication", "grant select on events to reader")
	dsn := srv.DSNAs("postgres", "reader", "")
	if _, err := snapshotOf(t, dsn, nil, "events"); !strings.Contains(twoLines(err), "sequence of public.events") {
		t.Fatalf("without NoHoles: %v; want a denied query", err)
	}
	s, err := snapshotOf(t, dsn, func(o *SnapshotOptions) { o.Slot, o.Order, o.NoHoles = "other", "n", true }, "events")
	must.OK(t, err)
	preview, err := PreviewSnapshot(t.Context(), SnapshotOptions{Config: s.opt.Config, Tables: s.opt.Tables, Order: "n"})
	must.OK(t, err)
	defer preview.Close(t.Context())
	for _, s := range []*Snapshot{s, preview} {
		if rows := s.rows(t, 0); len(rows) != 1 {
			t.Errorf("rows: %q", rows)
		}
		if err := s.Holes(t.Context(), s.opt.Tables[0], nil, true); !strings.Contains(twoLines(err), "NoHoles") {
			t.Errorf("Holes() = %v", err)
		}
	}
}
