package checkpoint_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// withTables gives a database with walpost's tables.
func withTables(t *testing.T) (dsn string) {
	t.Helper()
	dsn = testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	return dsn
}

func newStore(t *testing.T, dsn, slot string) *checkpoint.Store {
	t.Helper()
	config, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	s := checkpoint.NewStore(config, slot, "walpost/test")
	t.Cleanup(func() { s.Close(t.Context()) })
	return s
}

func load(t *testing.T, s *checkpoint.Store) *checkpoint.Checkpoint {
	t.Helper()
	c, err := s.Load(t.Context())
	must.OK(t, err)
	return plain(c)
}

// plain leaves out what is another one each time, and the older offsets.
func plain(c *checkpoint.Checkpoint) *checkpoint.Checkpoint {
	if c != nil {
		c.Older, c.Snapshot = nil, ""
		c.ExactEpoch = 0
		c.SavedAt, c.Owner, c.Epoch, c.Tables, c.Original, c.Role, c.InVain, c.Unpublished = time.Time{}, "", 0, nil, false, "", nil, nil
	}
	return c
}

// claim takes the checkpoint for a database cluster 7000 and a Kafka cluster k.
func claim(t *testing.T, s *checkpoint.Store, owner string) *checkpoint.Checkpoint {
	t.Helper()
	c, err := s.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, KafkaCluster: "k"}, owner)
	must.OK(t, err)
	return plain(c)
}

func TestStoreKeepsTheNewest(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s, other := newStore(t, dsn, "orders"), newStore(t, dsn, "other")
	if c := load(t, s); c != nil {
		t.Fatalf("before the first Save: %+v", c)
	}
	a, b := checkpoint.Partition{Topic: "t", Number: 0}, checkpoint.Partition{Topic: "t", Number: 7}
	empty := &checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{}}
	if diff := cmp.Diff(empty, claim(t, s, "first")); diff != "" {
		t.Errorf("claimed (-want +got):\n%s", diff)
	}
	first := checkpoint.Checkpoint{
		SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{a: 10, b: 20},
	}
	for _, save := range []struct {
		name  string
		c     checkpoint.Checkpoint
		fresh bool
		want  checkpoint.Checkpoint
	}{
		{"first", first, false, first},
		{
			"older", checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x100, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{a: 5}},
			false, first,
		},
		{
			"newer", checkpoint.Checkpoint{SystemID: "7000", Timeline: 2, LSN: 0x300, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{b: 25}}, false,
			checkpoint.Checkpoint{SystemID: "7000", Timeline: 2, LSN: 0x300, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{a: 10, b: 25}},
		},
		{
			"foreign", checkpoint.Checkpoint{SystemID: "7000", Timeline: 2, LSN: 0x300, KafkaCluster: "k", Foreign: []checkpoint.Partition{a}}, false,
			checkpoint.Checkpoint{SystemID: "7000", Timeline: 2, LSN: 0x300, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{b: 25}},
		},
		{
			"another history", checkpoint.Checkpoint{SystemID: "8000", Timeline: 1, LSN: 0x50, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{a: 1}}, true,
			checkpoint.Checkpoint{SystemID: "8000", Timeline: 1, LSN: 0x50, KafkaCluster: "k", Offsets: map[checkpoint.Partition]int64{a: 1}},
		},
	} {
		if err := s.Save(t.Context(), save.c, save.fresh); err != nil {
			t.Fatalf("%s: %v", save.name, err)
		}
		if diff := cmp.Diff(&save.want, load(t, s)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", save.name, diff)
		}
	}
	if c, err := s.Load(t.Context()); err != nil || c.SavedAt.IsZero() || c.Owner != "first" || c.Epoch == 0 || !c.Original {
		t.Errorf("it does not say when it was saved, under which claim, and that it was here: %+v, %v", c, err)
	}
	if c := load(t, other); c != nil {
		t.Errorf("another slot's checkpoint: %+v", c)
	}
}

// What the oldest event may be that is not published stays, until a relay knows more.
func TestStoreKeepsTheAge(t *testing.T) {
	t.Parallel()
	s := newStore(t, withTables(t), "orders")
	claim(t, s, "first")
	for _, age := range []*time.Duration{new(time.Hour), nil, new(time.Minute)} {
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k", Unpublished: age}, false))
		c, err := s.Load(t.Context())
		if err != nil || c.Unpublished == nil {
			t.Fatalf("%+v, %v", c, err)
		}
		if last := age != nil && *age == time.Minute; last == (*c.Unpublished >= time.Hour) {
			t.Errorf("after %v: %s", age, c.Unpublished)
		}
	}
}

// The producers are replaced as a whole.
func TestStoreKeepsProducers(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	for _, want := range [][]checkpoint.Producer{{{ID: 7, Epoch: 0}, {ID: math.MaxInt64, Epoch: math.MaxInt16}}, {{ID: 8, Epoch: 3}}, nil} {
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", LSN: 1, Producers: want}, false))
		if diff := cmp.Diff(want, load(t, s).Producers); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

func TestStoreSaysThatItIsNotThere(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	dsn := server.NewDB(t)
	s := newStore(t, dsn, "orders")
	if _, err := s.Load(t.Context()); !errors.Is(err, checkpoint.ErrNoStore) {
		t.Errorf("without the tables: %v", err)
	}
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	role := testkit.Unique("relay")
	testkit.Exec(t, dsn, "create role "+role+" login password 'x'",
		"alter role "+role+" set default_transaction_read_only = on")
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	config, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	denied := newStore(t, server.DSNAs(config.Database, role, "x"), "orders")
	if _, err := denied.Load(t.Context()); !errors.Is(err, checkpoint.ErrNoStore) {
		t.Errorf("without the right: %v", err)
	}
	testkit.Exec(t, dsn, checkpoint.Grants(role)...)
	if _, err := denied.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "1"}, "relay"); err != nil {
		t.Errorf("with the grants: %v", err)
	}
	p := checkpoint.Partition{Topic: "t"}
	for _, fresh := range []bool{false, true} {
		if err := denied.Save(t.Context(), checkpoint.Checkpoint{SystemID: "1", LSN: 1, Offsets: map[checkpoint.Partition]int64{p: 1}}, fresh); err != nil {
			t.Errorf("with the grants, fresh %v: %v", fresh, err)
		}
	}
}

// TestStoreWaitsForNoLock: a statement that another session's lock holds up ends by itself,
// so that goroutines that only read can use the connection.
func TestStoreWaitsForNoLock(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	lock, err := testkit.Connect(t, dsn).Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, lock, `lock table walpost.checkpoint in share mode`)
	if err := s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k"}, false); !pg.IsPassing(err) {
		t.Errorf("saved under a lock: %v", err)
	}
	if c := load(t, s); c == nil {
		t.Error("no checkpoint")
	}
}

// TestPolledWithoutWAL: a server that can only be polled may refuse to tell where its WAL ends. Checkpoints are written there, too.
func TestPolledWithoutWAL(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	dsn, role := server.NewDB(t), testkit.Unique("relay")
	testkit.Exec(t, dsn, append([]string{
		"revoke execute on function pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn(), pg_current_wal_lsn(), pg_walfile_name(pg_lsn) from public",
		"create schema walpost", "create role " + role + " login password 'x'", checkpoint.CreateCursor, "grant select on walpost.poll_cursor to " + role,
		"insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot) values ('orders', 'o', '7000', 1, pg_current_snapshot())",
	}, append(checkpoint.Statements(), checkpoint.Grants(role)...)...)...)
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	s := newStore(t, server.DSNAs(testkit.Connect(t, dsn).Config().Database, role, "x"), "orders")
	s.FollowCursor()
	claim(t, s, "first")
	for _, fresh := range []bool{true, false} {
		must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k"}, fresh))
	}
	if c, err := s.Load(t.Context()); err != nil || c.LSN != 0x200 || c.PublishedBefore == "" {
		t.Errorf("got %+v, %v", c, err)
	}
}

// TestClaimBehindAPoolerIsOriginal checks that a claim inside a transaction leaves a checkpoint that does not
// look like one restored from a dump.
func TestClaimBehindAPoolerIsOriginal(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	s := newStore(t, pg.Pooled(dsn), "orders")
	claim(t, s, "first")
	must.OK(t, s.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, LSN: 0x200, KafkaCluster: "k"}, false))
	claim(t, s, "second")
	c, err := s.Load(t.Context())
	must.OK(t, err)
	if !c.Original {
		t.Errorf("the checkpoint counts as restored from a dump: %+v", c)
	}
}
