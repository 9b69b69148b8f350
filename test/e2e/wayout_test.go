package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9PolledTableDropped: rows waited in a table that is gone. Each command on the way to the end of the gap says so.
func TestI9PolledTableDropped(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, stopped := range []bool{false, true} {
		o := outboxOf(t, "poll")
		r := o.publishTen()
		o.awaitPolled()
		if stopped {
			r.stop()
		}
		o.exec("begin")
		o.insertMany("order", 11, 5, 3)
		o.exec("alter table outbox_events rename to old; create table outbox_events (like old including all); drop table old; commit")
		if stopped {
			r = o.start()
		}
		o.wantGapOf(r, "another table")
		const lost = "events that were unpublished when public.outbox_events was dropped are missing"
		if out := o.says(3, lost, "status"); strings.Contains(out, "walpost verify") {
			t.Errorf("status offers a check that cannot see the loss:\n%s", out)
		}
		o.insertMany("order", 16, 5, 3)
		o.awaitCount("order", 15)
		o.awaitPolled()
		o.says(0, lost, "replay", "--from", "1h")
		o.says(3, lost, "verify", "--settle", "0s")
		o.says(0, lost, "recover", "--give-up", "written again")
		r.stop()
	}
}

// TestStatusKnowsWhyNoRelayPolls: status and recover give the reason with which a relay ends at its start.
func TestStatusKnowsWhyNoRelayPolls(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	o.exec("create table other (like outbox_events including all)")
	for _, c := range []struct{ reason, do, undo string }{
		{"is for table public.other", "update walpost.poll_cursor set outbox = 'public.other'", "update walpost.poll_cursor set outbox = 'public.outbox_events'"},
		{`created with --mark-column "sent"`, "update walpost.poll_cursor set mark_column = 'sent'", "update walpost.poll_cursor set mark_column = ''"},
		{"may be a copy", "update walpost.checkpoint set in_doubt = 'may be a copy'", "update walpost.checkpoint set in_doubt = ''; update walpost.poll_cursor set lease_until = '-infinity'"},
		{"created in another database", "update walpost.poll_cursor set database_oid = 1", "select"},
		{"ids of another server", "update walpost.poll_cursor set done_snapshot = '1000000000:1000000000:'", "select"},
		{`created with --mark-column "sent"`, "update walpost.poll_cursor set mark_column = 'sent'; alter table outbox_events drop tx", "select"},
	} {
		o.exec(c.do)
		o.says(4, c.reason, "run")
		o.says(3, c.reason, "status")
		o.says(4, c.reason, "recover", "--give-up", "in vain")
		if strings.Contains(c.reason, "another") {
			o.says(0, c.reason, "init")
		}
		o.exec(c.undo)
	}
}

// TestPollAfterADump follows "Another database" in docs/polling.md to its end, with the statements of that page.
func TestPollAfterADump(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	page, err := os.ReadFile("../../docs/polling.md")
	must.OK(t, err)
	_, section, _ := strings.Cut(string(page), "## Another database")
	steps := regexp.MustCompile("(?s)```sql(.*?)```").FindAllStringSubmatch(section, 2)
	for name, dsn := range map[string]func(*testing.T) string{
		"same cluster": func(t *testing.T) string { return testkit.Postgres(t, kafkaMajor).NewDB(t) },
		"another cluster": func(t *testing.T) string {
			return testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true}).DSN("postgres")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old := outboxOf(t, "poll")
			r := old.publishTen()
			old.awaitPolled()
			r.stop()
			old.insertMany("order", 11, 5, 3)
			restored := *old
			o := &restored
			o.dsn = dsn(t)
			o.reconnect()
			o.exec("create table another (id int)") // gives the outbox another OID than there
			o.must("init", "--create-table")
			o.exec("delete from walpost.checkpoint; delete from walpost.poll_cursor")
			o.restore(old)
			o.exec("insert into walpost.poll_cursor select * from json_populate_record(null::walpost.poll_cursor, $1::text::json)",
				query[string](old, "select to_json(c)::text from walpost.poll_cursor c"))

			since := regexp.MustCompile(`committed since (\S+Z): see "Another database"`).FindStringSubmatch(o.says(3, "", "status"))
			if since == nil {
				t.Fatal("status names no time")
			}
			o.says(4, since[0], "run")
			o.exec(strings.ReplaceAll(steps[0][1], "walpost.poll'", o.slot+".poll'"))
			o.must("init")
			o.says(3, "\nmissing ", "verify", "--settle", "0s")
			o.exec(strings.ReplaceAll(steps[1][1], "2026-03-04 05:00Z", since[1]))
			r = o.start("--snapshot", "none")
			r.await("a gap", func(s admin.Status) bool { return len(s.Gaps) > 0 && s.Gaps[0].ID > 0 })
			o.awaitPolled()
			if ids := o.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
			if out := o.says(3, "walpost verify", "status"); strings.Contains(out, "was dropped are missing") {
				t.Errorf("no table was dropped:\n%s", out)
			}
			o.must("recover", "--give-up", "published again")
			r.awaitReady()
			o.must("status")
			r.stop()
		})
	}
}

// TestMessagesInAnotherCluster: a dump or an upgrade is one gap. The hint of an upgrade says when nothing is missing.
func TestMessagesInAnotherCluster(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "message")
	o.createTopic("order")
	r := o.start()
	o.emitMany(o.db, "order", 1, 5, 3)
	o.awaitCount("order", 5)
	o.awaitConfirmed()
	r.stop()

	o.exec("update walpost.checkpoint set system_identifier = '7', written_by = pg_current_xact_id()") // as after pg_upgrade
	r = o.start()
	o.wantGapOf(r, "was upgraded")
	o.says(3, `nothing is missing if you stopped the application`, "status")
	o.must("recover", "--give-up", "upgrade")
	r.awaitReady()
	r.stop()

	o.dropSlot()
	o.exec("update walpost.checkpoint set system_identifier = '7'") // as after a dump
	o.says(4, "does not exist", "run")
	o.says(3, "another database cluster", "recover")
	if out := o.says(0, "1 gap closed", "recover", "--give-up", "dump"); strings.Contains(out, "rows") {
		t.Errorf("messages have no rows: %s", out)
	}
	r = o.start()
	r.awaitReady()
	r.stop()
}
