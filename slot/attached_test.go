package slot

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

const (
	createPart = `create table part (like box including all)`
	fillPart   = `insert into part (day) values (1)`
	attachPart = `alter table box attach partition part for values from (1) to (2)`
	writeEvent = `insert into box (day) values (1)`
)

// partitionedBox returns a connection to a new database with the published table box, and that publication's mark.
func partitionedBox(t *testing.T, major int) (conn *pgx.Conn, dsn, mark string) {
	t.Helper()
	dsn = testkit.Postgres(t, major).NewDB(t)
	conn = connect(t, dsn)
	exec(t, conn, `create table box (id bigserial, day int not null, pad text default repeat('x', 1500), primary key (id, day)) partition by range (day)`,
		`create table other partition of box for values from (0) to (1)`, `create publication pub for table box`)
	published, err := CheckPublication(t.Context(), conn, "pub", []Table{{"public", "box"}})
	must.OK(t, err)
	return conn, dsn, published.Mark()
}

func checkBox(t *testing.T, conn *pgx.Conn, mark string) *Published {
	t.Helper()
	published, err := CheckPublicationSince(t.Context(), conn, mark, []Table{{"public", "box"}})
	must.OK(t, err)
	return published
}

// TestI9AttachedPartitions checks which attachments are reported, once, and keep cleanup waiting. Each string is a transaction.
func TestI9AttachedPartitions(t *testing.T) {
	t.Parallel()
	const fillMany = `insert into part (day) select 1 from generate_series(1, 6000)`
	for _, major := range testkit.Majors(t) {
		for name, c := range map[string]struct {
			sql                            []string
			blind                          bool // the role lacks SELECT
			filled, omittedOn14, unchecked bool
		}{
			"partition of":           {sql: []string{`create table part partition of box for values from (1) to (2);` + fillPart}},
			"partition of, blind":    {sql: []string{`create table part partition of box for values from (1) to (2);` + fillPart}, blind: true},
			"one transaction":        {sql: []string{createPart + ";" + attachPart + ";" + writeEvent, writeEvent}},
			"one transaction, blind": {sql: []string{createPart + ";" + attachPart, writeEvent}, blind: true, unchecked: true},
			"filled at once":         {sql: []string{createPart + ";" + fillPart + ";" + attachPart}, filled: true, omittedOn14: true},
			"emptied at once":        {sql: []string{createPart + ";" + fillPart + "; delete from part;" + attachPart, writeEvent}, omittedOn14: true},
			"empty":                  {sql: []string{createPart, attachPart, writeEvent}, omittedOn14: true},
			"empty, blind":           {sql: []string{createPart, attachPart}, blind: true, omittedOn14: true},
			"emptied":                {sql: []string{createPart, fillPart, `delete from part`, attachPart, writeEvent}, omittedOn14: true},
			"filled":                 {sql: []string{createPart, fillPart, attachPart, writeEvent}, filled: true, omittedOn14: true},
			"filled, blind":          {sql: []string{createPart, fillPart, attachPart}, blind: true, filled: true, omittedOn14: true},
			"many new rows":          {sql: []string{createPart, attachPart, fillMany}, omittedOn14: true},
			"created and filled in a savepoint": {
				sql:    []string{"begin; savepoint s;" + createPart + ";" + fillPart + "; release s;" + attachPart + "; commit"},
				filled: true, omittedOn14: true,
			},
			"created in a savepoint": {
				sql:         []string{"begin; savepoint s;" + createPart + "; release s;" + attachPart + ";" + writeEvent + "; commit", writeEvent},
				omittedOn14: true,
			},
			"first pages reused": {
				sql:    []string{createPart, fillMany, `delete from part where id <= 5000`, `vacuum part`, attachPart, `insert into box (day) select 1 from generate_series(1, 1000)`},
				filled: true, omittedOn14: true,
			},
			"one row among many pages": {
				sql:    []string{createPart, fillMany, `delete from part where id <> 8`, attachPart, writeEvent},
				filled: true, omittedOn14: true,
			},
			"with its own partitions": {
				sql:    []string{createPart + ` partition by hash (id)`, `create table leaf partition of part for values with (modulus 1, remainder 0)`, fillPart, attachPart},
				filled: true, omittedOn14: true,
			},
			"detached meanwhile": {
				sql:    []string{`alter table box detach partition other`, `insert into other (id, day) values (1, 0)`, `alter table box attach partition other default`},
				filled: true, omittedOn14: true,
			},
		} {
			t.Run(fmt.Sprintf("%d %s", major, name), func(t *testing.T) {
				t.Parallel()
				conn, _, mark := partitionedBox(t, major)
				exec(t, conn, c.sql...)
				if c.blind {
					role := testkit.Unique("blind")
					exec(t, conn, "create role "+role, "set role "+role)
				}
				now := checkBox(t, conn, mark)
				got := now.Tables[0].Attached
				omitted := c.omittedOn14 && major == 14
				if (len(got.Filled) > 0) != c.filled || (len(got.Omitted) > 0) != omitted || (len(got.Unchecked) > 0) != c.unchecked || omitted && !got.NeedsSession {
					t.Errorf("got %+v", got)
				}
				if err := now.Unchanged(mark); (err != nil) != (c.filled || omitted || c.unchecked) {
					t.Errorf("cleanup gets %v", err)
				}
				exec(t, conn, "reset role")
				if err := checkBox(t, conn, now.Mark()).Unchanged(now.Mark()); err != nil {
					t.Errorf("after the relay's check, cleanup gets %v", err)
				}
			})
		}
	}
}

// TestAttachedPartitionAndLocks checks that only the partition's own lock postpones its check, and that no check fails.
func TestAttachedPartitionAndLocks(t *testing.T) {
	t.Parallel()
	conn, dsn, mark := partitionedBox(t, 0)
	exec(t, conn, createPart, fillPart, attachPart)
	locker := connect(t, dsn)
	check := func(mark string) *Published {
		c := coverage{publication: "pub", named: []Table{{"public", "box"}}, before: marked(mark)}
		published, err := c.check(t.Context(), conn)
		must.OK(t, err)
		return published
	}
	exec(t, locker, "begin", "lock table part")
	postponed := check(mark)
	if got := postponed.Tables[0].Attached; len(got.Unchecked) != 1 || len(got.Filled) > 0 {
		t.Errorf("while the partition is locked: got %+v", got)
	}
	exec(t, locker, "rollback", "begin", "lock table other")
	if got := check(postponed.Mark()).Tables[0].Attached; len(got.Unchecked) > 0 || len(got.Filled) != 1 {
		t.Errorf("while another partition is locked: got %+v", got)
	}
}

// TestAttachedSinceAnOlderMark uses marks that list no attachments, as after an upgrade of walpost or the script of init.
func TestAttachedSinceAnOlderMark(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	markNow := func() string {
		var next string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_current_xact_id()::text").Scan(&next))
		older := marked(mark)
		older.Tables[0].Attached = nil
		return older.MarkAt(&Info{OldestXID: next})
	}
	before := markNow()
	exec(t, conn, createPart, fillPart, attachPart)
	for mark, want := range map[string]int{before: 1, markNow(): 0} {
		if got := checkBox(t, conn, mark).Tables[0].Attached; len(got.Filled) != want {
			t.Errorf("got %+v, want %d filled partitions", got, want)
		}
	}
}

// TestI9CheckPolledSince checks that cleanup notices an attachment from a stored mark alone, while no relay runs.
func TestI9CheckPolledSince(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	exec(t, conn, createPart, fillPart)
	must.OK(t, CheckPolledSince(t.Context(), conn, mark))
	exec(t, conn, attachPart)
	if err := CheckPolledSince(t.Context(), conn, mark); !errors.Is(err, ErrTable) {
		t.Errorf("after the attachment: got %v, want ErrTable", err)
	}
}
