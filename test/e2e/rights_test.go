package e2e

import (
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// rights are what keeps a restart from repeating events.
type rights struct {
	transactionalID bool // WRITE on the transactional id
	checkpoint      bool // the tables in PostgreSQL
	read            bool // READ on the topics
	group           bool // READ on the group that tells relays of copies
}

// TestRights: each of the rights is denied, and the relay is killed in the middle
// of a large transaction and of many small ones. Whatever is missing, nothing is
// lost and the first copies are in order; what comes twice is counted, and the
// relay says in its status, in its log and in "walpost status" which protection
// is off, and why.
func TestRights(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{SASL: true, Authorizer: true})
	for _, test := range []struct {
		name    string
		granted rights
		off     string // the protection that is off
		because string // of its reason
		logged  string
		repeats bool // whether they must come, not whether they may
	}{
		{name: "all granted", granted: rights{true, true, true, true}},
		{"no transactional id", rights{false, true, true, true}, "fence", "grant WRITE on the TransactionalId walpost-", "cannot fence earlier relays", false},
		{"no checkpoint", rights{true, false, true, true}, "checkpoint", "permission denied", "running without a checkpoint:", true},
		{"no read", rights{true, true, false, false}, "tail", "grant READ on the topics", "deduplication scan skipped a partition", true},
	} {
		// One after the other: they share a broker, and compare what they count.
		t.Run(test.name, func(t *testing.T) {
			repeats, o, r := killUnderRights(t, cluster, test.granted)
			s := r.await("nothing in flight", func(s admin.Status) bool { return s.InFlight.Events == 0 })
			t.Logf("%d repeats; the last relay published %d events and found %d in Kafka", repeats, s.Published.Events, s.Ignored["already_in_kafka"])
			switch {
			case test.off == "" && repeats != 0:
				t.Errorf("%d repeats", repeats)
			case test.repeats && repeats == 0:
				t.Error("no repeats: nothing was in flight, or what is said to be off is not")
			}
			saysWhatIsOff(t, o, r, s, test.off, test.because, test.logged)
			if off := value(s.Protection.Copy); (off == "") != test.granted.group || !test.granted.group && !strings.Contains(off, "grant READ on the group walpost-") {
				t.Errorf("copies are not noticed: %q", off)
			}
			r.stop()
			if !test.granted.read {
				// After a clean stop there is nothing to read, and no partition is new.
				r = o.start(scramLogin(t)...)
				r.awaitReady()
				o.insertMany("order", 1, 1, 1)
				r.await("what is off", func(s admin.Status) bool { return s.Protection.Tail != nil })
				owner := *o
				owner.dsn = o.db.Config().ConnString()
				if _, stderr, code := owner.run(append([]string{"verify", "--settle", "1s"}, scramLogin(t)...)...); code == 0 || !strings.Contains(stderr, "hint: grant READ on the topic") {
					t.Errorf("verify: exit %d\n%s", code, stderr)
				}
				r.stop()
			}
		})
	}
}

// saysWhatIsOff verifies that one protection is off, and the others are not.
func saysWhatIsOff(t *testing.T, o *outbox, r *relay, s admin.Status, off, because, logged string) {
	t.Helper()
	stdout, stderr, code := o.run("status", "--admin-listen", r.Admin())
	if code != 0 && code != 3 {
		t.Errorf("walpost status: exit %d\n%s", code, stderr)
	}
	for name, why := range map[string]*string{"fence": s.Protection.Fence, "tail": s.Protection.Tail, "checkpoint": s.Protection.Checkpoint} {
		shown := false
		for line := range strings.Lines(stdout) {
			shown = shown || strings.HasPrefix(line, "at-least-once") && strings.Contains(line, strings.Replace(name, "tail", "deduplication scan", 1)+" off")
		}
		if name != off {
			if why != nil || shown {
				t.Errorf("%s is said to be off: %q\n%s", name, value(why), stdout)
			}
			continue
		}
		if !strings.Contains(value(why), because) {
			t.Errorf("/status.json: %s off: %q, want something of %q", name, value(why), because)
		}
		if !shown || !strings.Contains(stdout, because) {
			t.Errorf("walpost status does not show that %s is off because of %q:\n%s", name, because, stdout)
		}
	}
	for _, warning := range []string{"cannot fence earlier relays", "running without a checkpoint:", "deduplication scan skipped a partition"} {
		if got := strings.Contains(r.logText(), warning); got != (warning == logged) {
			t.Errorf("the log says %q: %v", warning, got)
		}
	}
}

// killUnderRights kills a relay that has only these rights several times, and
// returns how many events came twice, the outbox as the relay sees it, and the
// last relay.
func killUnderRights(t *testing.T, cluster *kafkaserver.Cluster, granted rights) (repeats int, seen *outbox, last *relay) {
	t.Helper()
	const large, kills = 30_000, 3
	pg := testkit.Postgres(t, kafkaMajor)
	o := newOutboxAt(t, pg.NewDB(t), cluster.Addr())
	name := o.createTopic("order")
	principal := "User:" + kafkaserver.User
	allow(t, cluster, principal, name, kafka.ACLOperationTypeWrite)
	if granted.read {
		allow(t, cluster, principal, name, kafka.ACLOperationTypeRead)
	}
	id := "walpost-" + query[string](o, `select system_identifier::text from pg_control_system()`) + "-"
	if granted.transactionalID {
		allowOn(t, cluster, kafka.ResourceTypeTransactionalID, principal, id+o.slot, kafka.ACLOperationTypeWrite)
	}
	if granted.group {
		group := id + o.slot // where the relay may not read the checkpoint
		if granted.checkpoint {
			group = "walpost-" + query[string](o, `select database_id from walpost.checkpoint where slot = $1`, o.slot)
		}
		allowOn(t, cluster, kafka.ResourceTypeGroup, principal, group, kafka.ACLOperationTypeRead)
	}
	role := testkit.Unique("relay")
	o.exec(`create role ` + role + ` login replication password 'secret'`)
	grants := []string{`grant usage on schema walpost to ` + role}
	if granted.checkpoint {
		grants = append(grants, `grant select, insert, update, delete on walpost.checkpoint, walpost.checkpoint_offset, walpost.gap to `+role)
	}
	for _, sql := range grants {
		o.exec(sql)
	}
	dropRole := o.dsn
	t.Cleanup(func() {
		execAfter(t, dropRole, `drop owned by `+role)
		execAfter(t, dropRole, `drop role `+role)
	})
	limited := *o
	limited.dsn = pg.DSNAs(query[string](o, `select current_database()`), role, "secret")
	limited.brokers = cluster.SASLAddr()
	start := func(env ...string) *relay { return limited.startBinary(failpoints(t), env, scramLogin(t)...) }
	// What is delivered of a transaction that is not complete cannot be confirmed: after a kill it is there, and
	// comes again from PostgreSQL.
	for round, at := range []int{large / 5, large / 2} {
		r := start(stallAt(at + large/10))
		if round == 0 {
			r.awaitReady()
			o.insertMany("order", 1, large, 997)
		}
		o.awaitCount("order", at)
		if !granted.read {
			// The first relay has nothing to read, and yet it says that it could not.
			r.await("what is off", func(s admin.Status) bool { return s.Protection.Tail != nil })
		}
		r.kill()
	}
	r := start()
	o.awaitConfirmed()
	// Small ones: most of what is delivered is confirmed soon.
	l := o.startLoad("order", large+1, 20, 997)
	for range kills {
		l.awaitMore(400)
		r.kill()
		r = start()
	}
	l.awaitMore(400)
	written := l.stop()
	o.awaitConfirmed()
	return checkNumbers(t, o.read("order"), written), &limited, r
}

// TestDrainSaysWhatHolds: drain names the cause while it waits, and at its end. Here the relay runs in its own process, where
// "walpost status" cannot ask it.
func TestDrainSaysWhatHolds(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.insertMany("missing", 1, 1, 1)
	_, stderr, code := o.run("drain", "--wait", "25s")
	if code != 1 || !strings.Contains(stderr, "note: events are waiting") || !strings.Contains(stderr, "hint: create") || !strings.Contains(stderr, "(relay.drain_timeout)") {
		t.Errorf("drain: exit %d\n%s", code, stderr)
	}
}

// TestI10CheckpointRightComesBack: a right to the checkpoint's tables is taken away, under a
// relay or before it starts. What status says brings the protection back, without a restart.
func TestI10CheckpointRightComesBack(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{true, false} {
		o := newOutbox(t, kafkaMajor)
		o.createTopic("order")
		limited := o.limited(`grant usage on schema walpost`, `grant select, insert, update, delete on walpost.checkpoint, walpost.checkpoint_offset, walpost.gap`)
		role := query[string](limited, `select session_user::text`)
		o.exec(`revoke usage on schema walpost from ` + role)
		if running {
			o.exec(`grant usage on schema walpost to ` + role)
		}
		r := limited.start()
		r.awaitReady()
		if running {
			o.insertMany("order", 1, 10, 3)
			o.awaitCount("order", 10)
			o.exec(`revoke usage on schema walpost from ` + role)
		}
		o.insertMany("order", 11, 10, 3)
		r.await("that the checkpoint is off", func(s admin.Status) bool { return s.Protection.Checkpoint != nil })
		o.insertMany("order", 21, 10, 3) // nothing waits for it
		o.awaitConfirmed()
		out, _, _ := o.run("status", "--admin-listen", r.Admin())
		grant := `grant usage on schema walpost to "` + role + `"`
		if !strings.Contains(out, grant) {
			t.Fatalf("status does not name the grant %q:\n%s", grant, out)
		}
		o.exec(grant)
		r.await("the protection", func(s admin.Status) bool { return s.Protection.Checkpoint == nil && s.Ready })
		o.insertMany("order", 31, 10, 3)
		o.awaitConfirmed()
		r.kill()
		r = limited.start()
		r.awaitReady()
		o.must("status", "--admin-listen", r.Admin())
		o.awaitConfirmed()
		r.stop()
		first := 1
		if !running {
			first = 11
		}
		if n := len(o.read("order")); n != 41-first {
			t.Errorf("%d records of %d events", n, 41-first)
		}
	}
}

// TestI9CheckpointDenied: the slot was made anew, and the relay's role has lost its rights, as in a restore without grants.
// Events flow. Nothing is green until the relay can see the gap, and has filled it.
func TestI9CheckpointDenied(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.publishTen().stop()
	o.insertMany("order", 11, 5, 3)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.must("init")
	limited := o.limited(`grant select on ` + o.table)
	if _, stderr, code := limited.run("status"); code != 3 || !strings.Contains(stderr, pg.HistoryDeniedText) {
		t.Errorf("status without a relay: exit %d\n%s", code, stderr)
	}
	r := limited.start()
	o.insertMany("order", 16, 5, 3)
	r.awaitPublished(5)
	s := r.awaitReason("checkpoint_denied")
	if _, stderr, code := limited.run("status", "--admin-listen", r.Admin()); code != 3 || strings.Count(stderr, pg.HistoryDeniedText) != 1 {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	limited.says(3, pg.HistoryDeniedText, "drain")
	o.exec(value(s.Hint))
	r.awaitReady()
	if ids := o.missing("order"); len(ids) > 0 {
		t.Errorf("ready, and %d events are missing", len(ids))
	}
	limited.must("status", "--admin-listen", r.Admin())
	r.stop()
}

// TestI9StatusMayNotReadTheGaps: status does not say that all is well where its role sees no gap because it may not.
func TestI9StatusMayNotReadTheGaps(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	limited := o.limited(`grant usage on schema walpost`, `grant select on walpost.checkpoint`)
	grant := `grant select on all tables in schema walpost to "` + query[string](limited, `select session_user::text`) + `"`
	if _, stderr, code := limited.runJSON("status"); code != 3 || !strings.Contains(stderr, grant) {
		t.Errorf("exit %d, want %q:\n%s", code, grant, stderr)
	}
	o.exec(grant)
	if _, stderr, _ := limited.run("status"); strings.Contains(stderr, "whether events are missing") {
		t.Errorf("with the grant:\n%s", stderr)
	}
}

// TestRecoverUnderRowSecurity: a policy hides the rows from the relay's role. The plan says so, and does
// not count what the role sees, and what it says lets the relay publish what is missing.
func TestRecoverUnderRowSecurity(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	limited := o.limited(`grant usage on schema walpost`, `grant select, insert, update, delete on all tables in schema walpost`,
		`grant update on all sequences in schema walpost`, `grant select on outbox_events`, `grant select on sequence outbox_events_seq_seq`)
	role := query[string](limited, `select session_user::text`)
	r := limited.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	r.stop()
	o.exec(`alter table outbox_events enable row level security`)
	o.insertMany("order", 11, 10, 3)
	o.dropSlot()
	limited.start().wantExit(4, "does not exist", "walpost recover")
	grant := `alter role "` + role + `" bypassrls`
	if plan := limited.must("recover", "--plan"); !strings.Contains(plan, "1. first, "+grant) || strings.Contains(plan, "0 rows") {
		t.Errorf("plan:\n%s", plan)
	}
	if _, stderr, code := limited.run("recover"); code != 2 || !strings.Contains(stderr, grant) {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	o.exec(grant)
	limited.recoverAlone()
	r = limited.start()
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}
