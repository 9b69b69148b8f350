package checkpoint_test

import (
	"strings"
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestI9DeletedRowsOfAnotherLife: where the server has begun to count again, the number of
// deleted rows is not known; it is not zero.
func TestI9DeletedRowsOfAnotherLife(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		server := testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true})
		dsn := server.DSN("postgres")
		testkit.Exec(t, dsn, append([]string{"create schema walpost", "create table outbox (n int)", "insert into outbox select generate_series(1, 100)"}, checkpoint.Statements()...)...)
		s := newStore(t, dsn, "orders")
		claim(t, s, "first")
		count := func(at *pgserver.Server) checkpoint.Deletions {
			t.Helper()
			conn := testkit.Connect(t, at.DSN("postgres"))
			var oid uint32
			must.OK(t, conn.QueryRow(t.Context(), "select 'outbox'::regclass::oid").Scan(&oid))
			d, err := newStore(t, at.DSN("postgres"), "orders").Deleted(t.Context(), []uint32{oid})
			must.OK(t, err)
			return d
		}
		for _, tc := range []struct {
			after string
			known bool
			do    func() error
		}{
			{"nothing", true, func() error { return nil }},
			{"a restart", true, func() error { return server.Restart(t.Context(), pgserver.Fast) }},
			{"a crash", false, func() error {
				if err := server.Kill9(t.Context()); err != nil {
					return err
				}
				return server.StartAgain(t.Context())
			}},
			{"pg_stat_reset", false, func() error {
				testkit.Exec(t, dsn, "select pg_stat_reset()")
				testkit.Await(t, "the server to have forgotten", func() bool { return count(server).Rows == 0 })
				return nil
			}},
		} {
			if tc.after == "pg_stat_reset" && major == 14 { // PostgreSQL 14 begins to count with the first message
				testkit.Await(t, "the server to count", func() bool { return strings.Count(count(server).In, " ") == 3 })
			}
			before := count(server)
			must.OK(t, s.KeepDeleted(t.Context(), before))
			must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMissing, Detail: tc.after}))
			if deletes := gaps(t, s)[0].Deletes; deletes != (tc.after != "nothing") {
				t.Errorf("%d, before %s: deletes %t", major, tc.after, deletes)
			}
			testkit.Exec(t, dsn, "delete from outbox where n in (select n from outbox limit 1)")
			testkit.Await(t, "the server to have counted", func() bool { return count(server).Rows == before.Rows+1 })
			must.OK(t, tc.do())
			testkit.Await(t, "the server", func() bool { _, err := s.Gaps(t.Context()); return err == nil })
			gap := gaps(t, s)[0]
			rows, known := gap.DeletedSince(count(server))
			if known != tc.known || known && rows != 1 || !gap.Deletes { // the gap keeps what was counted
				t.Errorf("%d, after %s: %d rows were deleted, known %t, deletes %t", major, tc.after, rows, known, gap.Deletes)
			}
			if _, err := checkpoint.CloseGap(t.Context(), testkit.Connect(t, dsn), "orders", gap.ID, checkpoint.ClosedGivenUp, "done"); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestI9ResetHidesADeletion: a later gap knows that rows may have been deleted between the last count and a reset.
func TestI9ResetHidesADeletion(t *testing.T) {
	t.Parallel()
	for _, steps := range []string{"count count", "begin count", "count reset count", "reset count", "reset begin count"} {
		t.Run(steps, func(t *testing.T) {
			t.Parallel()
			dsn := withTables(t)
			// On PostgreSQL 14 a collector process starts and resets the statistics of a database, with a delay.
			conn := testkit.Connect(t, dsn)
			lastReset := func() (at string) {
				const sql = `select coalesce(stats_reset::text, case when current_setting('server_version_num')::int >= 150000 then 'never' else '' end)
					from pg_stat_database where datname = current_database()`
				must.OK(t, conn.QueryRow(t.Context(), sql).Scan(&at))
				return at
			}
			testkit.Await(t, "the statistics to start", func() bool { return lastReset() != "" })
			s := newStore(t, dsn, "orders")
			claim(t, s, "first")
			for step := range strings.FieldsSeq(steps) {
				switch step {
				case "reset":
					before := lastReset()
					testkit.Exec(t, dsn, "select pg_stat_reset()")
					testkit.Await(t, "the reset", func() bool { return lastReset() != before })
				case "begin":
					_, err := checkpoint.Begin(t.Context(), testkit.Connect(t, dsn), "orders", "7000", func() (pglogrepl.LSN, error) { return 0x100, nil })
					must.OK(t, err)
				case "count":
					d, err := s.Deleted(t.Context(), nil)
					must.OK(t, err)
					must.OK(t, s.KeepDeleted(t.Context(), d))
				}
			}
			must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.KafkaLost}))
			if got, want := gaps(t, s)[0].Deletes, strings.Contains(steps, "reset"); got != want {
				t.Errorf("deletes is %t, want %t", got, want)
			}
		})
	}
}
