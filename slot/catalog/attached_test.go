package catalog

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

const (
	createPart = `create table part (like box including all)`
	fillPart   = `insert into part (day) values (1)`
	attachPart = `alter table box attach partition part for values from (1) to (2)`
	writeEvent = `insert into box (day) values (1)`
	detachPart = `alter table box detach partition part`
	partOfBox  = `create table part partition of box for values from (1) to (2)`
)

// partitionedBox returns a connection to a new database with the published table box, and that publication's mark.
func partitionedBox(t *testing.T, major int) (conn *pgx.Conn, dsn, mark string) {
	t.Helper()
	dsn = testkit.Postgres(t, major).NewDB(t)
	conn = slottest.Connect(t, dsn)
	return conn, dsn, createBox(t, conn)
}

// createBox creates that table, and returns the mark.
func createBox(t *testing.T, conn *pgx.Conn) string {
	t.Helper()
	slottest.Exec(t, conn, `create table box (id bigserial, day int not null, pad text default repeat('x', 1500), primary key (id, day)) partition by range (day)`,
		`create table other partition of box for values from (0) to (1)`, `create publication pub for table box`)
	published, err := CheckPublication(t.Context(), conn, "pub", []Table{{"public", "box"}})
	must.OK(t, err)
	return published.Mark()
}

func checkBox(t *testing.T, conn *pgx.Conn, mark string) *Published {
	t.Helper()
	published, err := CheckPublicationSince(t.Context(), conn, ParseMark(mark), []Table{{"public", "box"}})
	must.OK(t, err)
	return published
}

// wantPending fails unless the comparison of exactly one partition is pending, for the rows since a transaction.
func wantPending(t *testing.T, p *Published, since string) Partition {
	t.Helper()
	pending := p.PendingPartitions()
	if len(pending) != 1 || pending[0].Since != since {
		t.Fatalf("pending: got %+v, want one partition since %q", pending, since)
	}
	return pending[0]
}

// checkCompared is the check after the pending comparisons of p have ended.
func checkCompared(t *testing.T, conn *pgx.Conn, p *Published) *Published {
	t.Helper()
	c := Coverage{Publication: "pub", Named: []Table{{"public", "box"}}, Before: p, BeforeAt: &Looked{OldestXID: "5"}, Compared: make(map[uint32]int64)}
	for _, partition := range p.PendingPartitions() {
		c.Compared[partition.OID] = partition.Link
	}
	now, err := c.check(t.Context(), conn)
	must.OK(t, err)
	return now
}

// TestI9AttachedPartitions checks which attachments are compared, once, and which PostgreSQL 14 backfills. Each string is a transaction.
func TestI9AttachedPartitions(t *testing.T) {
	t.Parallel()
	const subpartitioned = createPart + ` partition by hash (id); create table leaf partition of part for values with (modulus 1, remainder 0)`
	for _, major := range testkit.Majors(t) {
		for name, c := range map[string]struct {
			sql                  []string
			inPlace              bool
			pending, omittedOn14 bool
		}{
			"partition of":        {sql: []string{partOfBox + ";" + fillPart}, inPlace: true},
			"never written":       {sql: []string{createPart, attachPart}},
			"written afterwards":  {sql: []string{createPart + ";" + attachPart, writeEvent}, pending: true, omittedOn14: true},
			"filled":              {sql: []string{createPart, fillPart, attachPart}, pending: true, omittedOn14: true},
			"filled at once":      {sql: []string{createPart + ";" + fillPart + ";" + attachPart}, pending: true, omittedOn14: true},
			"filled in savepoint": {sql: []string{"begin;" + createPart + "; savepoint s;" + fillPart + "; release s;" + attachPart + "; commit"}, pending: true, omittedOn14: true},
			"truncated":           {sql: []string{createPart, fillPart, `truncate part`, attachPart}, omittedOn14: true},
			"subpartitioned in savepoint": {
				sql: []string{"begin; select pg_current_xact_id(); savepoint s;" + subpartitioned + ";" + fillPart + "; release s;" + attachPart + "; commit"}, pending: true, omittedOn14: true,
			},
			"subpartition of": {
				sql: []string{partOfBox + " partition by hash (id)", "create table leaf partition of part for values with (modulus 1, remainder 0);" + fillPart}, inPlace: true,
			},
			"migration rolled back": {
				sql: []string{createPart + ";" + fillPart + ";" + attachPart, "begin; alter table box alter pad set not null; rollback"}, pending: true, omittedOn14: true,
			},
			"subpartitioned": {sql: []string{subpartitioned + ";" + fillPart + ";" + attachPart}, pending: true, omittedOn14: true},
		} {
			t.Run(fmt.Sprintf("%d %s", major, name), func(t *testing.T) {
				t.Parallel()
				conn, _, mark := partitionedBox(t, major)
				slottest.Exec(t, conn, c.sql...)
				role := testkit.Unique("blind") // the check reads no row
				slottest.Exec(t, conn, "create role "+role, "set role "+role)
				now := checkBox(t, conn, mark)
				got := now.Tables[0].Attached
				if (len(got.Pending) > 0) != c.pending || (len(got.Omitted) > 0) != (c.omittedOn14 && major == 14) || got.NeedsSession != (!c.inPlace && major == 14) {
					t.Errorf("got %+v", got)
				}
				if err := now.Unchanged(ParseMark(mark)); err != nil {
					t.Errorf("cleanup of the other partitions gets %v", err)
				}
				later := checkBox(t, conn, now.Mark()).Tables[0].Attached
				if !slices.Equal(later.Pending, got.Pending) || len(later.Omitted) > 0 || later.NeedsSession {
					t.Errorf("after a restart: got %+v", later)
				}
				if pending := checkBox(t, conn, checkCompared(t, conn, now).Mark()).PendingPartitions(); len(pending) > 0 {
					t.Errorf("after the comparison: got %+v", pending)
				}
			})
		}
	}
}

// TestI9ReattachedPartition checks from which transaction on the rows of a returning partition are compared.
func TestI9ReattachedPartition(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	checkAfter := func(p *Published, xid string, sql ...string) *Published {
		slottest.Exec(t, conn, sql...)
		return checkBox(t, conn, p.MarkAt(&Looked{OldestXID: xid}))
	}
	slottest.Exec(t, conn, createPart, fillPart, attachPart)
	now := checkAfter(checkBox(t, conn, mark), "100", detachPart, attachPart)
	wantPending(t, now, "") // its first comparison has not ended

	slottest.Exec(t, conn, detachPart) // the comparison may have found no row
	now = checkAfter(checkCompared(t, conn, now), "200", attachPart)
	wantPending(t, now, "")

	now = checkAfter(checkCompared(t, conn, now), "300", detachPart, attachPart)
	wantPending(t, now, "300")
	wantPending(t, checkAfter(now, "400"), "300")

	now = checkAfter(checkCompared(t, conn, now), "500", detachPart)
	wantPending(t, checkAfter(checkAfter(now, "600"), "700", attachPart), "500")
}

// TestI9AttachedAcrossAnInterruption checks the attachments of a selected table that leaves the publication and returns.
// Its gap covers only the rows that were written meanwhile, so older rows of a new partition still need their comparison.
func TestI9AttachedAcrossAnInterruption(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before, meanwhile []string
		compared          bool
		pending           int
	}{
		"pending before":       {before: []string{attachPart}, pending: 1},
		"attached meanwhile":   {meanwhile: []string{attachPart}, pending: 1},
		"reattached meanwhile": {before: []string{attachPart}, compared: true, meanwhile: []string{detachPart, attachPart}, pending: 1},
		"compared before":      {before: []string{attachPart}, compared: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, _, mark := partitionedBox(t, 0)
			slottest.Exec(t, conn, append([]string{createPart, fillPart, "create table tenant (n int)", "alter publication pub add table tenant"}, c.before...)...)
			now := checkBox(t, conn, mark)
			if c.compared {
				now = checkCompared(t, conn, now)
			}
			box := WaitingTable{Table: now.Tables[0].Table, OID: now.Tables[0].OID}
			tenant := Table{"public", "tenant"}
			checkAfterRestart := func(selection Matches) {
				var look Looked
				must.OK(t, conn.QueryRow(t.Context(), "select pg_current_xact_id()::text").Scan(&look.OldestXID))
				next := Coverage{Publication: "pub", selected: selection.Tables, Selection: selection, Stored: Marked(now.MarkAt(&look))}
				var err error
				now, err = next.check(t.Context(), conn)
				must.OK(t, err)
			}
			slottest.Exec(t, conn, append([]string{"alter publication pub drop table box"}, c.meanwhile...)...)
			for range 2 {
				checkAfterRestart(Matches{Tables: []Table{tenant}, Waiting: []WaitingTable{box}})
			}
			slottest.Exec(t, conn, "alter publication pub add table box")
			checkAfterRestart(Matches{Tables: []Table{tenant, box.Table}})
			if pending := now.PendingPartitions(); len(pending) != c.pending || c.pending > 0 && pending[0].Since != "" {
				t.Errorf("got the pending comparisons %+v, want %d of a whole partition", pending, c.pending)
			}
		})
	}
}

// TestAttachedPartitionIsLocked checks that a lock fails no check, and that the partition then counts as filled.
func TestAttachedPartitionIsLocked(t *testing.T) {
	t.Parallel()
	conn, dsn, mark := partitionedBox(t, 0)
	slottest.Exec(t, conn, createPart, attachPart)
	slottest.Exec(t, slottest.Connect(t, dsn), "begin", "lock table part")
	now, err := Coverage{Publication: "pub", Named: []Table{{"public", "box"}}, Before: Marked(mark)}.check(t.Context(), conn)
	must.OK(t, err)
	wantPending(t, now, "")
}

// TestI9CommandNumbersAfterACrash checks that neither a partition nor a table that is new since a crash counts as published
// from its first row, and that the older partitions do not count as new.
func TestI9CommandNumbersAfterACrash(t *testing.T) {
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{})
	dsn := server.DSN("postgres")
	conn := slottest.Connect(t, dsn)
	mark := createBox(t, conn)
	slottest.Exec(t, conn, "insert into box (day) values (0)", partOfBox, writeEvent,
		"create table late (n int); insert into late values (1); alter publication pub add table late")
	must.OK(t, server.Restart(t.Context(), pgserver.Immediate))
	now, err := CheckPublicationSince(t.Context(), slottest.Connect(t, dsn), ParseMark(mark), []Table{{"public", "box"}, {"public", "late"}})
	must.OK(t, err)
	if p := wantPending(t, now, ""); p.Name != "part" {
		t.Errorf("pending: got %+v", p)
	}
	if added := now.AddedSince(mark, nil); len(added) != 1 {
		t.Errorf("tables with unpublished rows: got %+v, want late", added)
	}
}

// TestAttachedSinceAnOlderMark uses marks that list no attachments, as after the script of init, or not all partitions.
func TestAttachedSinceAnOlderMark(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	ofScript := new(Published{Publication: Publication{Name: "pub"}}).MarkAt(&Looked{OldestXID: "3"})
	slottest.Exec(t, conn, "insert into box (day) values (0)")
	markNow := func(attached *Attachments) string {
		var next string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_current_xact_id()::text").Scan(&next))
		older := Marked(mark)
		older.ServerRun = ""
		older.Tables[0].Attached = attached
		return older.MarkAt(&Looked{OldestXID: next})
	}
	before, incomplete := markNow(nil), markNow(&Attachments{Made: Marked(mark).Tables[0].Attached.Made})
	slottest.Exec(t, conn, createPart, fillPart, attachPart)
	for mark, want := range map[string]int{ofScript: 1, before: 1, incomplete: 1, markNow(nil): 0} {
		if got := checkBox(t, conn, mark).PendingPartitions(); len(got) != want {
			t.Errorf("got %+v, want %d pending partitions", got, want)
		}
	}
}

// TestInPartitionsLocksNoOther reads an ordinary and the default partition while a third one is locked.
func TestInPartitionsLocksNoOther(t *testing.T) {
	t.Parallel()
	conn, dsn, _ := partitionedBox(t, 0)
	slottest.Exec(t, conn, partOfBox, "create table rest partition of box default", "insert into box (day) values (0), (1), (2), (3)", "set lock_timeout = '1s'")
	slottest.Exec(t, slottest.Connect(t, dsn), "begin", "lock table other")
	for name, want := range map[string]int{"part": 1, "rest": 2} {
		var oid uint32
		var rows int
		must.OK(t, conn.QueryRow(t.Context(), "select $1::regclass::oid", name).Scan(&oid))
		condition, err := InPartitions(t.Context(), conn, oid)
		must.OK(t, err)
		if err := conn.QueryRow(t.Context(), "select count(*) from box where "+condition).Scan(&rows); err != nil || rows != want {
			t.Errorf("%s: got %d rows, %v", name, rows, err)
		}
	}
}

// TestI9CheckPolledSince checks that cleanup notices an attachment from a stored mark alone, while no relay runs.
func TestI9CheckPolledSince(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	polled := Marked(mark)
	polled.Tables[0].Tx = 4
	slottest.Exec(t, conn, "alter table box add tx xid8 default pg_current_xact_id()", createPart+";"+attachPart, writeEvent)
	must.OK(t, CheckPolledSince(t.Context(), conn, polled.Mark()))
	slottest.Exec(t, conn, detachPart, attachPart)
	if err := CheckPolledSince(t.Context(), conn, polled.Mark()); !errors.Is(err, ErrTable) {
		t.Errorf("after the attachment of a table with an older row: got %v, want ErrTable", err)
	}
}
