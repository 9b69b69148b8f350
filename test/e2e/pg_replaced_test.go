package e2e

import (
	"bytes"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestReplacedOutbox: while the relay is away, another table takes the place of the
// outbox. Whatever was an outbox when a row was written is one: its rows that wait
// in the WAL are published.
func TestReplacedOutbox(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	const again = `create table out (like old including all)`
	onMajors(t, func(t *testing.T, major int) {
		for _, tt := range []struct {
			name   string
			ddl    []string // PUB stands for the publication
			inside bool     // a row is written in the transaction of the DDL
			late   bool     // the old table gets a row after it has gone
			only   bool     // the old table has no row from before
		}{
			{"renamed", []string{`alter table out rename to old`, again, `alter publication PUB add table out`}, false, false, false},
			{"renamed and written to", []string{`alter table out rename to old`, again, `alter publication PUB add table out`}, false, true, false},
			{"written to only then", []string{`alter table out rename to old`, again, `alter publication PUB add table out`}, false, true, true},
			{"taken out of the publication", []string{`alter table out rename to old`, again, `alter publication PUB add table out`, `alter publication PUB drop table old`}, false, false, false},
			{"moved", []string{`create schema archive`, `alter table out set schema archive`,
				`create table out (like archive.out including all)`, `alter publication PUB add table out`}, false, false, false},
			{"dropped", []string{`create table old (like out including all)`, `drop table out`, again, `alter publication PUB add table out`}, false, false, false},
			{"in one transaction", []string{`begin`, `insert into out (aggregatetype, aggregateid, type, payload) values ('order', '1', 'Made', '{"n": 2}')`,
				`alter table out rename to old`, again, `alter publication PUB add table out`, `commit`}, true, true, false},
			{"another shape since", []string{`alter table out rename to old`, again, `alter publication PUB add table out`, `alter table old drop payload`}, false, false, false},
			{"a partition now", []string{`alter table out rename to old`,
				`create table out (id uuid not null default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload json) partition by list (aggregatetype)`,
				`alter publication PUB add table out`, `alter publication PUB drop table old`, `alter table out attach partition old for values in ('order')`}, false, true, false},
		} {
			t.Run(tt.name, func(t *testing.T) {
				t.Parallel()
				o := bareDebezium(t, testkit.Postgres(t, major).NewDB(t))
				o.singleTopic("order")
				// Another relay's table in the same publication is never ours.
				o.exec(`create table stranger (like out including all)`)
				o.exec(`alter publication ` + o.slot + ` add table stranger`)
				r := o.start()
				r.awaitReady()
				r.stop()
				write := func(table string, n int) {
					t.Helper()
					o.exec(`insert into `+table+` (aggregatetype, aggregateid, type, payload) values ('order', '1', 'Made', json_build_object('n', $1::int))`, n)
				}
				var want []string
				if !tt.only {
					want = append(want, "1 1")
					write("out", 1)
				}
				write("stranger", 9)
				for _, sql := range tt.ddl {
					o.exec(strings.ReplaceAll(sql, "PUB", o.slot))
				}
				if tt.inside {
					want = append(want, "1 2")
				}
				if tt.late {
					write("old", 3)
					want = append(want, "1 3")
				}
				write("out", 4)
				r = o.start()
				o.wantRecords("order", append(want, "1 4")...)
				o.awaitConfirmed()
				r.stop()
			})
		}
	})
}

// TestAnotherClusterIsAskedAbout: the address leads to another database cluster, to which
// the tables were copied. The relay ends, and a restart by a supervisor does not help: until
// an operator has decided, the relay says that events may be missing.
func TestAnotherClusterIsAskedAbout(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	other := *o
	there := &other
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: 18, FsyncOff: true})
	there.dsn = server.DSN("postgres")
	there.reconnect()
	there.must("init", "--create-table")

	via, line := o.viaProxy()
	r := via.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	// Two new clusters have similar transaction ids, and a copy with the original's id looks like a pg_upgrade.
	there.exec(`do $$ begin for i in 1..1000 loop perform pg_current_xact_id(); commit; end loop; end $$`)
	there.exec(`delete from walpost.checkpoint`)
	for _, table := range []string{"walpost.checkpoint", "walpost.checkpoint_offset", o.table} {
		var rows bytes.Buffer
		_, err := o.db.PgConn().CopyTo(t.Context(), &rows, "copy "+table+" to stdout")
		must.OK(t, err)
		_, err = there.db.PgConn().CopyFrom(t.Context(), &rows, "copy "+table+" from stdin")
		must.OK(t, err)
	}
	there.insertMany("order", 11, 10, 3)
	line.Route(func(int) string { return server.Addr() })
	line.Cut()
	r.wantExit(4, "another database cluster", "restart walpost")
	for range 2 {
		r = via.start()
		there.wantGap(r, "another_cluster")
		r.kill()
	}
	r = via.start()
	r.awaitReason("gap")
	if _, stderr, code := there.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--confirm") {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	there.must("recover", "--confirm", "moved on purpose")
	r.awaitReady()
	r.stop()
	if ids := there.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are missing", len(ids))
	}
}
