package snapshot

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestChoose: what happens before the stream, by the mode, by whether the slot is
// there, and by what a relay of ours has left.
func TestChoose(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t)) // its statistics show no read of the slot
	const missing, there = false, true
	const whenNeeded = "when_needed"
	const gap, question = "a gap", "a question"
	nothing := left{snapshot: checkpoint.SnapshotNone}
	noTables := left{snapshot: checkpoint.SnapshotUnknown}
	with := func(lsn pglogrepl.LSN, note checkpoint.Snapshot) left {
		return left{Checkpoint: &checkpoint.Checkpoint{LSN: lsn, Epoch: 1}, snapshot: note}
	}
	claimed, streamed := with(0, checkpoint.SnapshotNone), with(1, checkpoint.SnapshotNone)
	begun, begunLater := with(0, checkpoint.SnapshotBegun), with(1, checkpoint.SnapshotBegun)
	noted := left{Checkpoint: &checkpoint.Checkpoint{}, snapshot: checkpoint.SnapshotBegun} // and killed before the slot was created
	owed := left{Checkpoint: &checkpoint.Checkpoint{PublishedBefore: "7", Began: 1}, snapshot: checkpoint.SnapshotBegun}
	printed := left{Checkpoint: &checkpoint.Checkpoint{PublishedBefore: "7"}, snapshot: checkpoint.SnapshotBegun} // the script could not create the slot
	temporary := left{Checkpoint: &checkpoint.Checkpoint{Epoch: 1, Began: 1}, snapshot: checkpoint.SnapshotBegun} // an earlier release, in its snapshot
	deliveredLast := with(0, checkpoint.SnapshotDelivered)                                                        // and killed then
	delivered, older := with(1, checkpoint.SnapshotDelivered), with(1, checkpoint.SnapshotUnknown)
	published := func(yes, known bool) func(context.Context) (bool, bool, string) {
		return func(context.Context) (bool, bool, string) { return yes, known, "why" }
	}
	for _, test := range []struct {
		mode      string
		connector bool
		slot      bool
		left      left
		published func(context.Context) (bool, bool, string)
		want      any
	}{
		{modeAsked, false, missing, nothing, nil, planSnapshot},
		{modeAsked, false, missing, begun, nil, planSnapshot},
		{modeAsked, false, missing, delivered, nil, gap},
		{modeAsked, false, there, nothing, nil, planSnapshot}, // init made the slot
		{modeAsked, false, there, streamed, nil, planSnapshot},
		{modeAsked, false, there, begunLater, nil, planSnapshot},
		{modeAsked, false, there, delivered, nil, planNothing},
		{modeAsked, false, there, older, nil, planNothing},
		{modeAsked, false, there, noTables, nil, planNothing},
		{modeAsked, true, there, older, nil, planSnapshot},
		{modeAsked, true, there, noTables, nil, planSnapshot},
		{modeAsked, true, there, streamed, nil, planSnapshot}, // only a takeover
		{modeAsked, true, there, delivered, nil, planNothing},

		{modeNone, true, missing, nothing, nil, planSlot},
		{modeNone, true, there, nothing, nil, planNothing},
		{modeNone, true, there, begun, nil, planNothing},
		{modeNoData, true, missing, nothing, nil, planSlot},
		{modeNoData, true, missing, streamed, nil, gap},
		{modeNoData, true, there, nothing, published(true, true), planNothing},
		{modeNoData, true, there, nothing, published(false, true), question}, // an incremental snapshot
		{modeNoData, true, there, streamed, published(false, true), planNothing},
		{modeNoData, true, there, deliveredLast, published(false, true), planNothing},
		{modeNoData, true, there, begun, nil, planSnapshot},

		{modeInitial, true, missing, nothing, nil, planSnapshot},
		{modeInitial, true, missing, streamed, nil, gap},
		{modeInitial, true, there, claimed, nil, question}, // the first relay may have been told --snapshot none
		{modeInitial, true, there, claimed, published(true, true), planNothing},
		{modeInitial, true, there, begun, published(true, true), planSnapshot},
		{modeInitial, true, there, deliveredLast, nil, planNothing},
		{modeInitial, true, there, streamed, nil, planNothing},
		{modeInitial, true, there, begunLater, nil, planSnapshot},
		{modeInitial, true, there, nothing, nil, question},
		{modeInitial, true, there, nothing, published(true, true), planNothing},
		{modeInitial, true, there, nothing, published(false, true), question},
		{modeInitial, true, there, nothing, published(false, false), question},
		{modeInitial, true, there, noTables, published(false, true), question},

		{modeAsked, false, missing, noted, nil, planSnapshot},
		{modeAsked, false, missing, printed, nil, planSnapshot},
		{modeAsked, false, missing, owed, nil, gap},
		{modeInitial, true, missing, temporary, nil, planSnapshot},
		{modeInitial, true, there, owed, nil, planSnapshot},
		{modeInitial, true, missing, owed, nil, gap},
		{whenNeeded, true, there, owed, nil, planSnapshot},
		{whenNeeded, true, missing, owed, nil, gap},
		{modeNone, true, there, owed, nil, planNothing},
		{modeNoData, true, there, owed, published(true, true), planNothing}, // the mode was changed after init
		{modeNoData, true, missing, noted, nil, planSlot},

		{whenNeeded, true, missing, streamed, nil, gap},
		{modeAlways, true, missing, streamed, nil, gap},
		{whenNeeded, true, there, nothing, nil, question},
		{modeAlways, true, there, delivered, nil, planSnapshot},
		{ModeInitialOnly, true, missing, nothing, nil, planSnapshot},
		{ModeInitialOnly, true, missing, delivered, nil, planNothing},
	} {
		cfg := &config.Config{}
		cfg.Postgres.Slot = "s"
		r := &Reader{Config: cfg, Log: zap.NewNop(), Outbox: &tables.Outbox{}}
		if test.published != nil {
			r.Outbox.Predecessor = predecessor{published: test.published}
		}
		if test.connector {
			r.Outbox.SnapshotMode = modeInitial
		}
		what, err := r.choose(t.Context(), conn, test.mode, &slot.Info{Exists: test.slot}, test.left)
		var got any = what
		switch {
		case errors.Is(err, slot.ErrNotFound):
			got = gap
		case errors.Is(err, catalog.ErrUnfit):
			got = question
		case err != nil:
			got = err
		}
		if got != test.want {
			t.Errorf("%s, slot %v, %v: got %v, want %v", test.mode, test.slot, fmt.Sprint(test.left.snapshot, test.left.Checkpoint), got, test.want)
		}
	}
}

// TestI6AnotherSlotWaits: a connector whose slot was taken over under another name gets no new slot without a word.
func TestI6AnotherSlotWaits(t *testing.T) {
	t.Parallel()
	dsn, taken := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("taken")
	conn := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, append([]string{"create table outbox (id int primary key)", "create schema walpost"}, checkpoint.Statements()...)...)
	cfg := &config.Config{}
	cfg.Postgres.Slot = testkit.Unique("new")
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	cfg.Postgres.Tables = []config.Table{{Schema: "public", Name: "outbox"}}
	r := &Reader{Config: cfg, Log: zap.NewNop(), Hosts: pg.NewHosts(at, cfg.Postgres.Slot, "walpost/test"), Outbox: tables.Own(cfg)}
	r.Outbox.SnapshotMode = modeNoData
	check := func(mode string, refused bool) {
		t.Helper()
		if err := r.checkOthers(t.Context(), conn, mode); errors.Is(err, catalog.ErrUnfit) != refused || err != nil && !refused {
			t.Errorf("%s: got %v", mode, err)
		}
	}
	check(modeNoData, false)
	testkit.Exec(t, dsn, "insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables) values ('"+taken+"', '7', 1, '0/1', 'k', array['1 public.outbox'])")
	check(modeNoData, false) // that slot is gone
	testkit.Exec(t, dsn, "select pg_create_logical_replication_slot('"+taken+"', 'pgoutput')")
	defer testkit.ExecOn(t, conn, "select pg_drop_replication_slot('"+taken+"')")
	check(modeNoData, true)
	check(modeInitial, true)
	check(modeNone, false) // --snapshot none
	copied := at.Copy()
	copied.Database = "copy"
	r.Hosts = pg.NewHosts(copied, cfg.Postgres.Slot, "walpost/test")
	check(modeNoData, false) // the slot is that of the original
}

// TestSnapshotBeforeAnUpgrade: after pg_upgrade it is still known that the snapshot was delivered. After a dump it is not.
func TestSnapshotBeforeAnUpgrade(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		original bool
		systemID string
		want     bool
	}{
		{true, "7000", false},
		{true, "8000", false},
		{false, "8000", true},
		{false, "7000", false},
		{false, "", false},
	} {
		if got := fromDump(&checkpoint.Checkpoint{SystemID: "7000", Original: test.original}, test.systemID); got != test.want {
			t.Errorf("%+v: %t", test, got)
		}
	}
}

// TestOwedSnapshotThatTheRoleCannotRead: init has created the slot, and the relay's role has no privilege on the note.
func TestOwedSnapshotThatTheRoleCannotRead(t *testing.T) {
	t.Parallel()
	server, name := testkit.Postgres(t, 0), testkit.Unique("owed")
	dsn := server.NewDB(t)
	conn := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, append([]string{"create role " + name + " login", "create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "select pg_create_logical_replication_slot('"+name+"', 'pgoutput')", "create publication p", "create table t (n int)")
	defer testkit.ExecOn(t, conn, "select pg_drop_replication_slot('"+name+"')")
	at, err := pg.ParseDSN(server.DSNAs(conn.Config().Database, name, ""))
	must.OK(t, err)
	cfg := &config.Config{}
	cfg.Postgres.Slot, cfg.Postgres.Snapshot = name, config.SnapshotInitial
	r := &Reader{Config: cfg, Log: zap.NewNop(), Store: checkpoint.NewStore(at, name, "walpost/test"), Outbox: tables.Own(cfg)}
	defer r.Store.Close(t.Context())
	info := &slot.Info{Exists: true}
	left, err := r.left(t.Context(), info)
	must.OK(t, err)
	if what, err := r.choose(t.Context(), conn, modeAsked, info, left); what != planSnapshot || err != nil {
		t.Errorf("with an unused slot: %v, %v", what, err)
	}
	testkit.ExecOn(t, conn, "select pg_logical_slot_get_binary_changes('"+name+"', null, null, 'proto_version', '1', 'publication_names', 'p')")
	if what, err := r.choose(t.Context(), conn, modeAsked, info, left); what != planNothing || err != nil {
		t.Errorf("with a used slot: %v, %v", what, err)
	}
}
