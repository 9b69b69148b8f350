package poll_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	costColumns = `create table outbox_events (id bigserial, aggregate_id text default 'a', aggregate_version bigint,
		created_at timestamptz not null default now(), published_at timestamptz)`
	plainTable       = costColumns + " with (autovacuum_enabled = off); alter table outbox_events add primary key (id)"
	partitionedTable = costColumns + ` partition by list ((aggregate_version / 100 % 2));
		create table even partition of outbox_events for values in (0) with (autovacuum_enabled = off);
		create table odd partition of outbox_events default with (autovacuum_enabled = off)`
	unmarkedIndex = "; create index on outbox_events (id) where published_at is null"
)

// versionsSQL inserts a range of versions in one transaction.
func versionsSQL(first, last int) string {
	return fmt.Sprintf("insert into outbox_events (aggregate_version) select generate_series(%d, %d)", first, last)
}

// publish expects a range of versions in order, and confirms them.
func (r *reader) publish(t *testing.T, first, last int) {
	t.Helper()
	for version := first; version <= last; version++ {
		r.Confirm(r.expect(t, strconv.Itoa(version)).position + 1)
	}
}

// costMajor is a version whose statistics are complete when a connection has ended. Before 15 they arrive later.
const costMajor = 18

// cost is what the server has read of the outbox: rows or index entries, and blocks.
type cost struct{ rows, blocks int }

// costSoFar waits until all other connections have ended, because they report their statistics then.
func costSoFar(t *testing.T, db *pgx.Conn) (c cost) {
	t.Helper()
	testkit.Await(t, "the end of the other connections", func() (alone bool) {
		must.OK(t, db.QueryRow(t.Context(), "select count(*) = 1 from pg_stat_activity where datname = current_database()").Scan(&alone))
		return alone
	})
	must.OK(t, db.QueryRow(t.Context(), `select sum(pg_stat_get_tuples_returned(oid))::bigint, sum(pg_stat_get_blocks_fetched(oid))::bigint
		from pg_class where relnamespace = 'public'::regnamespace`).Scan(&c.rows, &c.blocks))
	return c
}

// wantCost checks that f reads something, and no more than most.
func wantCost(t *testing.T, dsn, what string, most cost, f func(conn *pgx.Conn)) {
	t.Helper()
	db := testkit.Connect(t, dsn)
	before := costSoFar(t, db)
	conn := testkit.Connect(t, dsn)
	f(conn)
	must.OK(t, conn.Close(t.Context()))
	after := costSoFar(t, db)
	got := cost{after.rows - before.rows, after.blocks - before.blocks}
	must.OK(t, db.Close(t.Context()))
	t.Logf("%s reads %+v", what, got)
	if got.rows == 0 || got.rows > most.rows || got.blocks > most.blocks {
		t.Errorf("want some reads, and at most %+v", most)
	}
}

// withAnyStatistics runs a test on tables that were analyzed never, before their backlog, and with it. Each has old published rows.
func withAnyStatistics(t *testing.T, tables map[string]string, marks string, backlog int, test func(t *testing.T, dsn string)) {
	for name, create := range tables {
		for _, analyzed := range []string{"never", "before", "after"} {
			t.Run(name+"/"+analyzed, func(t *testing.T) {
				dsn := testkit.Postgres(t, costMajor).NewDB(t)
				testkit.Exec(t, dsn, create, "insert into outbox_events (aggregate_version, published_at) select generate_series(1, 5000), now()")
				initialise(t, dsn, setup.Desired{MarkColumn: marks})
				if analyzed == "before" {
					testkit.Exec(t, dsn, "vacuum analyze outbox_events")
				}
				testkit.Exec(t, dsn, versionsSQL(1, backlog))
				if analyzed == "after" {
					testkit.Exec(t, dsn, "analyze outbox_events")
				}
				wantCost(t, dsn, "status", cost{rows: 200, blocks: 100}, func(conn *pgx.Conn) {
					if rows, _, err := poll.Waiting(t.Context(), conn, "walpost.poll", table, nil, 100); rows != 100 || err != nil {
						t.Errorf("%d rows wait: %v", rows, err)
					}
				})
				test(t, dsn)
			})
		}
	}
}

// TestCostOfWindow reads one large transaction, with a restart in the middle.
func TestCostOfWindow(t *testing.T) {
	tier.Long(t, tier.Sources)
	const rows = 80_000 // more than a span
	withAnyStatistics(t, map[string]string{"plain": plainTable, "partitioned": partitionedTable}, "", rows, func(t *testing.T, dsn string) {
		wantCost(t, dsn, "drain", cost{rows: 20, blocks: 100}, func(conn *pgx.Conn) {
			if n, err := readers.Unpublished(t.Context(), conn, "walpost.poll", "4000000000", 1); n != 1 || err != nil {
				t.Errorf("%d rows are unpublished: %v", n, err)
			}
		})
		wantCost(t, dsn, "the relay", cost{rows: 5 * rows, blocks: rows / 5}, func(*pgx.Conn) {
			for _, published := range []int{0, rows / 2} {
				r := read(open(t, options(t, dsn, "one")))
				r.publish(t, published+1, published+rows/2)
				must.OK(t, r.Close(t.Context()))
			}
		})
	})
}

// TestCostOfMarks reads and marks a backlog, with a restart in the middle. An old snapshot keeps the index entries of the marked rows alive.
func TestCostOfMarks(t *testing.T) {
	tier.Long(t, tier.Sources)
	const rows = 40_000
	tables := map[string]string{
		"plain":         plainTable + unmarkedIndex,
		"partitioned":   partitionedTable + unmarkedIndex,
		"another index": plainTable + "; create index on outbox_events (created_at) where published_at is null",
	}
	withAnyStatistics(t, tables, "published_at", rows, func(t *testing.T, dsn string) {
		opt := options(t, dsn, "one")
		opt.Marks = "published_at"
		wantCost(t, dsn, "the relay", cost{rows: 14 * rows, blocks: 20 * rows}, func(conn *pgx.Conn) {
			testkit.ExecOn(t, conn, "begin isolation level repeatable read; select 1")
			for _, part := range [][2]int{{1, 3000}, {3001, rows}} {
				r := read(open(t, opt))
				r.publish(t, part[0], part[1])
				must.OK(t, r.Close(t.Context()))
			}
			testkit.ExecOn(t, conn, "rollback")
		})
		if left := unmarked(t, testkit.Connect(t, dsn)); left != "" {
			t.Errorf("unmarked versions: %.50s", left)
		}
	})
}

// TestCostOfShare reads one share, while the rows of the others stay unmarked.
func TestCostOfShare(t *testing.T) {
	tier.Long(t, tier.Sources)
	const rows, shares = 20_000, 16 // more than the list of one share
	dsn := testkit.Postgres(t, costMajor).NewDB(t)
	testkit.Exec(t, dsn, plainTable+unmarkedIndex, fmt.Sprintf(`insert into outbox_events (aggregate_id, aggregate_version)
		select case n %% 5 when 0 then 'a' else 'b' end, n / 5 from generate_series(1, %d) n`, 5*rows))
	initialise(t, dsn, setup.Desired{MarkColumn: "published_at", Shares: shares})
	opt := options(t, dsn, "one")
	opt.Marks = "published_at"
	opt.Cursor = checkpoint.Shares(opt.Cursor, shares)[11] // that of aggregate a
	opt.Roles = func(*catalog.Definition) poll.Roles { return poll.Roles{Key: "aggregate_id"} }
	wantCost(t, dsn, "the relay", cost{rows: 22 * rows, blocks: 40 * rows}, func(*pgx.Conn) {
		r := read(open(t, opt))
		r.publish(t, 1, rows)
		must.OK(t, r.Close(t.Context()))
	})
}

// TestCostOfLateRow checks that the published rows between a window's first row and its others are not read.
func TestCostOfLateRow(t *testing.T) {
	tier.Long(t, tier.Sources)
	dsn := testkit.Postgres(t, costMajor).NewDB(t)
	testkit.Exec(t, dsn, plainTable, versionsSQL(1, 70_000))
	initialise(t, dsn, setup.Desired{})
	testkit.Exec(t, dsn, "insert into outbox_events (id, aggregate_version) values (0, 1)", versionsSQL(2, 3000))
	wantCost(t, dsn, "the relay", cost{rows: 10_000, blocks: 500}, func(*pgx.Conn) {
		r := read(open(t, options(t, dsn, "one")))
		r.publish(t, 1, 3000)
		must.OK(t, r.Close(t.Context()))
	})
}
