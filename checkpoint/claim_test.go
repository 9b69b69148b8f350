package checkpoint_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// twoStores are an instance and its successor, of the same slot.
func twoStores(t *testing.T) (dsn string, old, successor *checkpoint.Store) {
	t.Helper()
	dsn = withTables(t)
	return dsn, newStore(t, dsn, "orders"), newStore(t, dsn, "orders")
}

// at is a checkpoint with one partition of topic t.
func at(lsn, partition, offset int) checkpoint.Checkpoint {
	return checkpoint.Checkpoint{
		SystemID: "7000", Timeline: 1, LSN: pglogrepl.LSN(lsn), KafkaCluster: "k",
		Offsets: map[checkpoint.Partition]int64{{Topic: "t", Number: int32(partition)}: int64(offset)},
	}
}

// A predecessor that does not know yet that it is one changes nothing, neither
// what was there nor what was not.
func TestClaimEndsTheSavesOfThePredecessor(t *testing.T) {
	t.Parallel()
	dsn, old, successor := twoStores(t)
	claim(t, old, "old-1")
	must.OK(t, old.Save(t.Context(), at(0x100, 0, 10), false))
	want := at(0x100, 0, 10)
	if diff := cmp.Diff(&want, claim(t, successor, "new-1")); diff != "" {
		t.Errorf("the successor claims (-want +got):\n%s", diff)
	}
	for _, c := range []checkpoint.Checkpoint{at(0x200, 1, 5), at(0x200, 0, 11), {SystemID: "7000", LSN: 0x200}} {
		for _, fresh := range []bool{false, true} {
			err := old.Save(t.Context(), c, fresh)
			if !errors.Is(err, checkpoint.ErrTakenOver) || !strings.Contains(err.Error(), "new-1 has claimed it with epoch 2, after this relay's epoch 1") {
				t.Errorf("the predecessor saves %+v: %v", c, err)
			}
		}
	}
	if diff := cmp.Diff(&want, load(t, successor)); diff != "" {
		t.Errorf("afterwards (-want +got):\n%s", diff)
	}
	if err := successor.Save(t.Context(), at(0x300, 1, 7), false); err != nil {
		t.Errorf("the successor saves: %v", err)
	}
	if err := newStore(t, dsn, "orders").Save(t.Context(), at(0x400, 2, 7), false); !errors.Is(err, checkpoint.ErrTakenOver) {
		t.Errorf("a store that has claimed nothing saves: %v", err)
	}
	testkit.Exec(t, dsn, "delete from walpost.checkpoint")
	if err := successor.Save(t.Context(), at(0x400, 1, 9), false); !errors.Is(err, checkpoint.ErrGone) || errors.Is(err, checkpoint.ErrTakenOver) {
		t.Errorf("without the row: %v", err)
	}
}

// TestLateClaim checks that a claim with an outdated epoch does not stop the checkpoint's owner.
func TestLateClaim(t *testing.T) {
	t.Parallel()
	_, active, late := twoStores(t)
	ctx := t.Context()
	for read := range int64(2) { // at first there is no checkpoint
		_, err := active.ClaimAfter(ctx, read, at(0, 0, 0), "active")
		must.OK(t, err)
		if _, err := late.ClaimAfter(ctx, read, at(0, 0, 0), "late"); !errors.Is(err, checkpoint.ErrTakenOver) {
			t.Errorf("a second claim after epoch %d: got %v, want ErrTakenOver", read, err)
		}
		must.OK(t, active.Save(ctx, at(0x100, 0, 10), false))
	}
	_, err := late.ClaimAfter(ctx, 2, checkpoint.Checkpoint{SystemID: "8000"}, "on another cluster")
	must.OK(t, err)
}

// TestSaveAgainstClaim: whatever a predecessor could save, its successor has
// read; nothing slips in between. Both orders of every pair are possible, and
// each has to come.
func TestSaveAgainstClaim(t *testing.T) {
	t.Parallel()
	_, one, two := twoStores(t)
	claim(t, one, "one")
	saved, refused := 0, 0
	for n := 1; n <= 2000 && (saved < 20 || refused < 20); n++ {
		old, successor := one, two
		if n%2 == 0 {
			old, successor = two, one
		}
		var race sync.WaitGroup
		var err error
		race.Go(func() { err = old.Save(t.Context(), at(n, n, n), false) })
		c, claimErr := successor.Claim(t.Context(), checkpoint.Checkpoint{}, fmt.Sprint(n))
		race.Wait()
		must.OK(t, claimErr)
		_, known := c.Offsets[checkpoint.Partition{Topic: "t", Number: int32(n)}]
		switch {
		case err == nil:
			saved++
		case errors.Is(err, checkpoint.ErrTakenOver):
			refused++
		default:
			t.Fatal(err)
		}
		if known != (err == nil) {
			t.Fatalf("the predecessor's save ended with %v, and the successor knows of it: %v", err, known)
		}
		if after := load(t, successor); len(after.Offsets) != saved {
			t.Fatalf("%d partitions are stored, %d were saved", len(after.Offsets), saved)
		}
	}
	if saved < 20 || refused < 20 {
		t.Errorf("%d saves came before the claim, %d behind it", saved, refused)
	}
}

// TestSaveWaitsForAClaim is the narrowest order: the save has begun, and seen the
// old epoch, when the claim is committed. The applications of the database have another isolation level.
func TestSaveWaitsForAClaim(t *testing.T) {
	t.Parallel()
	dsn, old, _ := twoStores(t)
	testkit.Exec(t, dsn, "do $$ begin execute format('alter database %I set default_transaction_isolation = %L', current_database(), 'repeatable read'); end $$")
	claim(t, old, "old")
	successor := testkit.Connect(t, dsn)
	tx, err := successor.Begin(t.Context())
	must.OK(t, err)
	testkit.ExecOn(t, tx, "update walpost.checkpoint set epoch = epoch + 1, owner = 'new'")
	saved := make(chan error, 1)
	go func() { saved <- old.Save(t.Context(), at(0x100, 3, 1), false) }()
	watch := testkit.Connect(t, dsn)
	testkit.Await(t, "a save that waits for the row", func() bool {
		var n int
		err := watch.QueryRow(t.Context(), `select count(*) from pg_stat_activity
			where datname = current_database() and wait_event_type = 'Lock' and query like '%update walpost.checkpoint set%'`).Scan(&n)
		return err == nil && n == 1
	})
	must.OK(t, tx.Commit(t.Context()))
	if err := testkit.Receive(t, "the end of the save", saved); !errors.Is(err, checkpoint.ErrTakenOver) {
		t.Errorf("saved: %v", err)
	}
	if c := load(t, old); len(c.Offsets) != 0 || c.LSN != 0 {
		t.Errorf("it wrote %+v", c)
	}
}

// TestSaveOnAnotherServer: a pooler keeps a save during a failover, and gives it to the new server. That one may lack what was published.
func TestSaveOnAnotherServer(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, pg.Pooled(dsn), "orders")
	claim(t, s, "one")
	must.OK(t, s.Save(t.Context(), at(0x100, 0, 10), false))
	must.OK(t, s.KeepPart(t.Context(), checkpoint.Position{Commit: 0x200, Ordinal: 1}, 0, []byte("row")))
	s.Stay("the one before")
	for doing, err := range map[string]error{
		"save":       s.Save(t.Context(), at(0x200, 0, 11), false),
		"quarantine": s.Keep(t.Context(), []checkpoint.Quarantined{{Commit: 0x200, Ordinal: 1}}),
	} {
		if !pg.IsPassing(err) || errors.Is(err, checkpoint.ErrTakenOver) {
			t.Errorf("%s: %v", doing, err)
		}
	}
	if _, err := s.Claim(t.Context(), checkpoint.Checkpoint{}, "one"); !pg.IsPassing(err) {
		t.Errorf("claim: %v", err)
	}
	if c := load(t, s); c.LSN != 0x100 {
		t.Errorf("the other server has %+v", c)
	}
	conn := testkit.Connect(t, dsn)
	keepUnplaced(t, s, conn)
	var server string
	must.OK(t, conn.QueryRow(t.Context(), "select "+pg.ServerSQL).Scan(&server))
	s.Stay(server)
	must.OK(t, s.Save(t.Context(), at(0x200, 0, 11), false))
}

// keepUnplaced keeps events on a server that may lack them, and gives their positions to others.
func keepUnplaced(t *testing.T, s *checkpoint.Store, conn *pgx.Conn) {
	t.Helper()
	large := checkpoint.Quarantined{State: checkpoint.StateRefused, Topic: "t", Commit: 0x200, Ordinal: 1, Row: true, Unplaced: true}
	next := large // it says the same, and has no id
	next.Commit++
	for range 2 { // the answer was lost
		must.OK(t, s.Keep(t.Context(), []checkpoint.Quarantined{large, next}))
	}
	in, err := s.InQuarantine(t.Context(), 0)
	must.OK(t, err)
	list, err := checkpoint.OpenQuarantined(t.Context(), conn, "orders", 10)
	must.OK(t, err)
	if len(in.Known) > 0 || len(list) != 2 {
		t.Fatalf("%d events are kept, and others count as dealt with at %v", len(list), in.Known)
	}
	row, err := s.Parts(t.Context(), checkpoint.Position{Commit: list[0].Commit, Ordinal: list[0].Ordinal})
	if must.OK(t, err); string(row) != "row" {
		t.Errorf("the large row is %q", row)
	}
	if err := s.Save(t.Context(), at(0x200, 0, 11), false); !pg.IsPassing(err) {
		t.Errorf("save afterwards: %v", err)
	}
}

// Tables of version 1 are as good as none, until they are upgraded; what
// is in them stays.
func TestStoreOfVersion1(t *testing.T) {
	t.Parallel()
	dsn, s, _ := twoStores(t)
	testkit.Exec(t, dsn, "alter table walpost.checkpoint drop column owner, drop column epoch, drop column producers",
		"insert into walpost.checkpoint values ('orders', '7000', 1, '0/100', 'k')",
		"insert into walpost.checkpoint_offset values ('orders', 't', 0, 10)")
	if _, err := s.Claim(t.Context(), checkpoint.Checkpoint{}, "new"); !errors.Is(err, checkpoint.ErrNoStore) || !strings.Contains(err.Error(), "owner") {
		t.Errorf("claim: %v", err)
	}
	want := at(0x100, 0, 10)
	if _, err := s.Load(t.Context()); !errors.Is(err, checkpoint.ErrNoStore) {
		t.Errorf("load: %v", err)
	}
	for range 2 {
		testkit.Exec(t, dsn, checkpoint.Upgrade()...)
	}
	if diff := cmp.Diff(&want, claim(t, s, "new")); diff != "" {
		t.Errorf("after (-want +got):\n%s", diff)
	}
}

// TestI9RightOnTheGaps: a relay that may not read the gaps has no checkpoint, and is told so. Otherwise
// no gap would be noticed. What the relay can do without
// does not keep it from the checkpoint, also where one transaction has all statements.
func TestI9RightOnTheGaps(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	role := testkit.Unique("relay")
	testkit.Exec(t, dsn, append([]string{"create role " + role + " login password 'x'"}, checkpoint.Grants(role)...)...)
	defer testkit.Exec(t, dsn, "drop owned by "+role, "drop role "+role)
	limited := testkit.Postgres(t, 0).DSNAs(testkit.Connect(t, dsn).Config().Database, role, "x")
	for name, dsnOf := range map[string]string{"one session": limited, "pooled": pg.Pooled(limited)} {
		config, err := pg.ParseDSN(dsnOf)
		must.OK(t, err)
		s := checkpoint.NewStore(config, "orders", "walpost/test")
		defer s.Close(t.Context())
		testkit.Exec(t, dsn, "revoke all on walpost.quarantine from "+role)
		claim(t, s, name)
		if err := s.Usable(t.Context()); err != nil {
			t.Errorf("%s, without the quarantine: %v", name, err)
		}
		testkit.Exec(t, dsn, "revoke select on walpost.gap from "+role)
		_, err = s.Load(t.Context())
		for doing, err := range map[string]error{"load": err, "usable": s.Usable(t.Context())} {
			if !errors.Is(err, checkpoint.ErrNoStore) || !strings.Contains(problem.Hint(err), "walpost.gap") {
				t.Errorf("%s, %s: %v, hint %q", name, doing, err, problem.Hint(err))
			}
		}
		testkit.Exec(t, dsn, checkpoint.Grants(role)...)
	}
}
