package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func (r *relay) awaitLateBackfill(want bool) {
	r.await("a change of backfill_late", func(s admin.Status) bool {
		return want == slices.ContainsFunc(s.Findings, func(f diagnose.StatusFinding) bool { return f.Code.String() == "backfill_late" })
	})
}

// awaitFailedGaps waits until the open gaps are one for each of these tables, and a backfill has left them open.
func (o *tenants) awaitFailedGaps(tables ...string) {
	o.t.Helper()
	testkit.Await(o.t, "a gap for each unread table", func() bool {
		return slices.Equal(tables, query[[]string](o.outbox, `select array(
			select case when backfill_outcome is not null and cardinality(array(select t from unnest(tables) t where t ~ '^[1-9]')) = 1 then split_part(tables[1], ' ', 2) else '' end
			  from walpost.gap where closed_at is null order by 1)`))
	})
}

// TestI2BackfillWaitsForAnotherDatabase recreates the publication while another database has a write transaction open.
func TestI2BackfillWaitsForAnotherDatabase(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for wait, expires := range map[string]bool{"2m": false, "2s": true} {
		t.Run(wait, func(t *testing.T) {
			o := newOutbox(t, 0)
			other := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
			r := o.publishTen("--poll-interval", "1s", "--backfill-wait", wait)
			o.statements("drop publication PUB")
			r.awaitReason("publication")
			o.insertMany("order", 11, 10, 3)
			testkit.ExecOn(t, other, "begin; select pg_current_xact_id()")
			o.must("init")
			testkit.Await(t, "the end of the gap", func() bool { // rows written before it belong to the gap
				return query[bool](o, "select exists (select from walpost.gap where to_lsn > '0/0')")
			})
			o.insertMany("order", 21, 10, 3)
			if expires {
				o.awaitCount("order", 20)
			} else {
				r.awaitReason("open_transaction")
				if stdout, stderr, _ := o.run("status", "--admin-listen", r.Admin()); !strings.Contains(stdout+stderr, "pg_terminate_backend(") {
					t.Errorf("status names no PID:\n%s%s", stdout, stderr)
				}
			}
			r.awaitLateBackfill(expires)
			testkit.ExecOn(t, other, "commit")
			r.awaitReady()
			r.awaitLateBackfill(false)
			o.awaitConfirmed()
			r.stop()
			if missing := o.missing("order"); len(missing) > 0 {
				t.Errorf("missing: %v", missing)
			}
			if !expires {
				o.noRepeats("order", 30)
			}
		})
	}
}

// TestI9UnreadableTablesKeepTheirOwnGaps loses the slot while one tenant has row-level security and another has revoked SELECT.
func TestI9UnreadableTablesKeepTheirOwnGaps(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newTenants(t, 0)
	o.create("tenant_b")
	o.create("tenant_c")
	flags := o.own()
	role := testkit.Unique("relay")
	o.exec("create role " + role + " login replication")
	t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+role+"; drop role "+role) })
	o.command(0, flags, "init", "--grant-relay", role)
	asRelay := append(slices.Clone(flags), "--dsn", o.asRole(role).dsn)
	r := o.relay(asRelay)
	o.write("tenant_a")
	o.arrived(r)
	r.stop()
	o.dropSlot()
	for _, schema := range []string{"tenant_a", "tenant_b", "tenant_c"} {
		o.write(schema)
	}
	o.command(0, flags, "init")
	o.exec("alter table tenant_b.outbox enable row level security; revoke select on tenant_c.outbox from " + role)
	r = o.relay(asRelay)
	o.awaitFailedGaps("tenant_b.outbox", "tenant_c.outbox")
	o.noRepeats("order", 6)
	r.awaitLateBackfill(true)

	o.exec("alter table tenant_b.outbox disable row level security; grant select on tenant_c.outbox to " + role)
	o.command(0, flags, "recover")
	o.arrived(r)
	r.stop()
}

// TestRestoredTenantIsSearchedInKafka restores a tenant while Kafka has its events, and again after they have expired.
func TestRestoredTenantIsSearchedInKafka(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newTenants(t, 0)
	o.create("tenant_b")
	flags := o.own()
	o.command(0, flags, "init")
	r := o.relay(flags)
	o.write("tenant_b")
	o.arrived(r)
	o.exec("create table dump as table tenant_b.outbox")
	restore := func() {
		r.stop()
		o.exec("update walpost.checkpoint_offset set older_offset = log_offset, newer_offset = log_offset") // as after two minutes
		o.exec("drop schema tenant_b cascade")
		o.create("tenant_b")
		o.exec("insert into tenant_b.outbox table dump")
		r = o.relay(flags)
	}
	restore()
	o.awaitFailedGaps("tenant_b.outbox")
	o.command(0, flags, "recover", "--give-up", "it was recreated only once")
	o.arrived(r)

	o.expire("order")
	restore()
	o.awaitFailedGaps("tenant_b.outbox")
	o.exec("begin")
	o.create("tenant_c")
	o.write("tenant_c")
	o.exec("commit")
	r.awaitSaid("gap backfilled")
	o.noneTwice("order", 3)
	o.command(3, flags, "recover", "--from", "all")
	o.noneTwice("order", 6)
	r.stop()
}

// TestI9TenantDroppedBeforeItsBackfill drops a new table while its backfill waits for another database.
func TestI9TenantDroppedBeforeItsBackfill(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newTenants(t, 0)
	other := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	flags := o.own()
	o.command(0, flags, "init")
	r := o.relay(flags)
	o.write("tenant_a")
	o.arrived(r)
	testkit.ExecOn(t, other, "begin; select pg_current_xact_id()")
	o.exec("begin")
	o.create("tenant_b")
	o.write("tenant_b")
	o.exec("commit")
	r.awaitReason("open_transaction")
	o.exec("drop schema tenant_b cascade")
	o.create("tenant_b")
	testkit.ExecOn(t, other, "commit")
	o.awaitFailedGaps("tenant_b.outbox")
	r.stop()
}

// TestI2TableRecreatedBeforeBackfill has a dropped table whose last events are only in the new slot. They must precede the
// new table's rows, while the other tenant's rows of the gap must precede the stream.
func TestI2TableRecreatedBeforeBackfill(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for name, test := range map[string]struct {
		others, recreated []string
		publishedLate     bool
	}{
		"only table":     {nil, []string{"tenant_a"}, false},
		"two tenants":    {[]string{"tenant_a"}, []string{"tenant_b", "tenant_c"}, false},
		"published late": {[]string{"tenant_a"}, []string{"tenant_b"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			all := slices.Concat(test.others, test.recreated)
			for _, schema := range all[1:] {
				o.create(schema)
			}
			write := func(schemas []string) {
				for _, schema := range schemas {
					o.write(schema)
				}
			}
			flags := o.own()
			o.command(0, flags, "init")
			r := o.relay(flags)
			write(all)
			o.arrived(r)
			r.stop()
			o.dropSlot()
			write(test.others)
			o.recoverAlone()
			for _, schema := range test.recreated {
				write(all)
				o.exec("begin; drop schema " + schema + " cascade")
				o.create(schema)
				if test.publishedLate {
					o.write(schema)
				}
				o.statements("alter publication PUB add table " + schema + ".outbox; commit")
			}
			write(all)
			r = o.relay(flags)
			o.awaitCount("order", o.events)
			testkit.Await(t, "the doubt about the dropped table", func() bool {
				return query[bool](o.outbox, `select bool_and(requested_at is null and backfill_outcome is not null) is true from walpost.gap where closed_at is null`)
			})
			o.awaitConfirmed()
			r.stop()
			o.noRepeats("order", o.events)
		})
	}
}

// TestI2TableReplacedDuringAGapOfAllTables replaces one tenant's table while the stream is inside a gap. The other tenant's
// missing event must precede its newer ones, and the summary must count it although the backfill runs twice.
func TestI2TableReplacedDuringAGapOfAllTables(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for name, remove := range map[string]string{
		"dropped": "drop schema tenant_b cascade",
		"renamed": "alter schema tenant_b rename to former",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newTenants(t, 0)
			o.create("tenant_b")
			writeBoth := func() {
				o.write("tenant_a")
				o.write("tenant_b")
			}
			flags := o.own()
			o.command(0, flags, "init")
			r := o.relay(flags)
			writeBoth()
			o.arrived(r)
			r.stop()
			o.statements("alter publication PUB set (publish = 'update')")
			o.write("tenant_a")
			o.statements("alter publication PUB set (publish = 'insert')")
			writeBoth()
			o.exec("begin; " + remove)
			o.create("tenant_b")
			o.statements("alter publication PUB add table tenant_b.outbox; commit")
			writeBoth()
			r = o.relay(flags)
			o.awaitCount("order", o.events)
			testkit.Await(t, "the end of the backfills", func() bool {
				return query[bool](o.outbox, `select bool_and(closed_at is not null or backfill_outcome is not null) from walpost.gap`)
			})
			o.awaitConfirmed()
			r.stop()
			o.noRepeats("order", o.events)
			if got := query[int](o.outbox, `select backfill_events from walpost.gap order by id limit 1`); got < 3 {
				t.Errorf("the summary counts %d events, fewer than the first run has published", got)
			}
		})
	}
}
