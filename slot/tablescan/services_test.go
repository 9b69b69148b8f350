package tablescan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestRefusedInformation: the server refuses every function and view that is only informative. Work
// goes on, and nothing that is unknown counts as proof.
func TestRefusedInformation(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, map[string]string{"track_commit_timestamp": "on"}, func(t *testing.T, srv *pgserver.Server) {
		ctx, admin := t.Context(), slottest.Database(t, srv, "app")
		slottest.Exec(t, admin, "create role relay login replication",
			"begin; create table out (id text, n bigint generated always as identity); create publication p for table out; commit",
			"create table unnumbered (id text)", "insert into out values ('a'), ('b')", "grant select on out, out_n_seq, unnumbered to relay",
			`revoke execute on function pg_last_xact_replay_timestamp, pg_last_wal_replay_lsn, pg_postmaster_start_time, pg_is_wal_replay_paused, pg_control_system,
			   pg_relation_size(regclass), pg_stat_get_tuples_inserted, pg_stat_get_tuples_deleted, pg_sequence_last_value, pg_xact_commit_timestamp from public`,
			"revoke select on pg_stat_archiver, pg_stat_bgwriter, pg_stat_replication_slots, pg_stat_replication, pg_stat_activity, pg_prepared_xacts from public")
		dsn := srv.DSNAs("app", "relay", "")
		conn := slottest.Connect(t, dsn)
		_, err := slot.Create(ctx, conn, slot.CreateOptions{Name: "orders"})
		must.OK(t, err)
		info, err := slot.Inspect(ctx, conn, "orders")
		if err != nil || !info.Exists || info.CurrentLSN == 0 || info.SystemID != "" {
			t.Fatalf("Inspect() = %+v, %v", info, err)
		}
		published, err := catalog.CheckPublication(ctx, conn, "p", []catalog.Table{{Schema: "public", Name: "out"}})
		if err != nil || published.Tables[0].Always || published.Tables[0].Unwritten {
			t.Errorf("CheckPublication() = %+v, %v", published, err)
		}
		found := slot.FoundOn(ctx, conn, info, 1)
		if is, err := found.Unused(time.Now()); err != nil || is {
			t.Errorf("Unused() = %t, %v", is, err)
		}
		if is, err := found.Started(time.Now()); err != nil || !is {
			t.Errorf("Started() = %t, %v", is, err)
		}
		if is, err := slot.Used(ctx, conn, "orders"); err != nil || !is {
			t.Errorf("Used() = %t, %v", is, err)
		}
		if list, err := slot.KnownUsers(ctx, conn, "orders"); err != nil || len(list) > 0 {
			t.Errorf("KnownUsers() = %v, %v", list, err)
		}
		s, err := snapshotOf(t, dsn, nil, "out", "unnumbered")
		must.OK(t, err)
		if anchor, err := s.Anchor(ctx, s.opt.Tables[0], nil); err != nil || anchor.Kept {
			t.Errorf("Anchor() = %+v, %v", anchor, err)
		}
		if rows := append(s.rows(t, 0), s.rows(t, 1)...); !slices.Equal(rows, []string{"a", "b"}) {
			t.Errorf("the snapshot has %q", rows)
		}

		// A service whose insert position is far from what it flushes.
		slottest.Exec(t, admin, "alter function pg_catalog.pg_current_wal_insert_lsn rename to renamed",
			"create function pg_catalog.pg_current_wal_insert_lsn() returns pg_lsn language sql as $$ select 'B0234/7C794C04'::pg_lsn $$")
		if _, _, err := slot.EndedWithin(ctx, conn, time.Millisecond); err == nil || !pg.IsPassing(err) || !strings.Contains(err.Error(), "B0234/7C794C04") {
			t.Errorf("EndedWithin() = %v", err)
		}
	})
}
