package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// unattended returns the flags of a relay that needs no operator after a lost slot. Its outbox exceeds the size
// limit of other automatic backfills.
func unattended(more ...string) []string {
	return append([]string{"--on-lost-slot", "recover", "--retention-only-walpost-deletes", "--topics-on-change", "refuse", "--auto-backfill-bytes", "1KiB"}, more...)
}

// wantRecoveries checks how many automatic recoveries the operator log has.
func (o *outbox) wantRecoveries(want int) {
	o.t.Helper()
	if got := query[int](o, `select count(distinct run) from walpost.operator_log where reason = $1`, stored.AutomaticRecovery); got != want {
		o.t.Errorf("%d automatic recoveries, want %d", got, want)
	}
}

// wantNoRecovery checks that a relay exits for an operator, names the reason, and creates no slot.
func (o *outbox) wantNoRecovery(reason string, flags ...string) {
	o.t.Helper()
	before := o.slots()
	o.start(unattended(flags...)...).wantExit(4, reason, "")
	if o.slots() != before {
		o.t.Error("the relay has created or dropped the slot")
	}
}

// startPair starts an active relay and a standby, with a role that has only the relay's privileges.
func (o *outbox) startPair(flags ...string) []*relay {
	o.t.Helper()
	o.exec(`create role relay login replication`)
	o.must("init", "--grant-relay", "relay")
	o.createTopic("order")
	active := o.asRole("relay").start(unattended(flags...)...)
	active.awaitReady()
	standby := o.asRole("relay").start(unattended(flags...)...)
	o.awaitWaiting(standby)
	return []*relay{active, standby}
}

// wantPairRecovers checks that within a minute one relay is ready and the other stands by, that one of them has recreated
// the slot, and that every event arrives once and in order. It returns the active relay.
func (o *outbox) wantPairRecovers(pair []*relay, load *traffic) (active *relay) {
	o.t.Helper()
	began := time.Now()
	testkit.AwaitWithin(o.t, time.Minute, "a ready relay and a standby", func() bool {
		closed := query[bool](o, `select bool_and(closed_at is not null) is true from walpost.gap`)
		for i, r := range pair {
			own, _ := r.status()
			if other, _ := pair[1-i].status(); closed && own.Ready && other.StandbyReady {
				active = r
			}
		}
		return active != nil
	})
	o.t.Logf("ready after %s", time.Since(began))
	load.stop()
	if repeats := o.checkTraffic("order"); repeats > 0 {
		o.t.Errorf("%d events were published twice", repeats)
	}
	o.wantRecoveries(1)
	return active
}

func TestUnattendedSwitchover(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, first := privateOutbox(t, pgserver.Options{Major: 15})
	second := standbyOf(t, first, pgserver.StandbyOptions{})
	both := o.viaHosts(first.Addr(), second.Addr())
	pair := both.startPair()
	load := both.withParam("target_session_attrs", "read-write").startTraffic("order")
	o.awaitUnderWay("order", 1000)

	must.OK(t, first.Stop(t.Context(), pgserver.Fast))
	must.OK(t, second.Promote(t.Context()))
	must.OK(t, first.Follow(t.Context(), second))
	o = o.at(second)
	active := o.wantPairRecovers(pair, load)

	active.await("the ticket", func(s admin.Status) bool {
		return slices.ContainsFunc(s.Findings, func(f diagnose.StatusFinding) bool { return f.Code == health.SlotRecovered })
	})
	status := []string{"status", "-o", "json", "--admin-listen", active.Admin()}
	o.says(3, health.SlotRecovered.String(), status...)
	o.verify(0)
	o.must("maintenance", "acknowledge", "--reason", "verified")
	o.must(status...)
}

func TestUnattendedKafkaOutageInvalidatesSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{})
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "64MB"}})
	o := newOutboxAt(t, server.DSN("postgres"), cluster.Addr())
	pair := o.startPair("--stay-alive")
	load := o.startTraffic("order")
	o.awaitUnderWay("order", 1000)

	must.OK(t, cluster.Pause(0))
	testkit.Await(t, "an invalidated slot", func() bool {
		o.statements(`select pg_logical_emit_message(true, 'noise', 'x'); select pg_switch_wal(); checkpoint`)
		return query[bool](o, `select wal_status = 'lost' from pg_replication_slots`)
	})
	pair[0].awaitSaid("delivering the events in flight before exiting")
	pair[0].awaitReason("slot_lost")
	pair[1].awaitSaid("waiting to recreate the lost slot")
	pair[1].awaitReason("kafka_unreachable")
	o.wantRecoveries(0)
	must.OK(t, cluster.Resume(0))
	o.wantPairRecovers(pair, load)
}

// TestUnattendedSlotOfPatroni checks the backfill before a slot that another program has created after the promotion.
func TestUnattendedSlotOfPatroni(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, first := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o = o.at(failOver(t, first))
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	o.insertMany("order", 21, 10, 3)
	o.start(unattended()...).awaitReady()
	o.awaitConfirmed()
	o.noRepeats("order", 30)
	o.says(3, health.SlotRecovered.String(), "status", "-o", "json")
}

// TestI6LostSlotNeedsOperator has the reasons to stop that need only one server.
func TestI6LostSlotNeedsOperator(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	after := func(sql string) func(*outbox) {
		return func(o *outbox) {
			o.dropSlot()
			o.exec(sql)
		}
	}
	const update = `update walpost.checkpoint set written_by = pg_current_xact_id(), `
	withGap := func(reason string, outcome checkpoint.BackfillOutcome) func(*outbox) {
		return func(o *outbox) {
			o.dropSlot()
			must.OK(o.t, checkpoint.NoteGap(o.t.Context(), o.db, o.slot, checkpoint.Gap{From: 8, To: 16, Reason: reason}))
			o.exec(`update walpost.gap set backfill_outcome = nullif($1, '')`, string(outcome))
		}
	}
	for reason, loseSlot := range map[string]func(*outbox){
		"no checkpoint":         after(`delete from walpost.checkpoint`),
		"another cluster":       after(update + `system_identifier = '1'`),
		"from a dump":           after(`update walpost.checkpoint set lsn = lsn`), // a restore also changes only xmin
		"another Kafka cluster": after(update + `kafka_cluster = 'another'`),
		"operator_log":          after(`alter table walpost.operator_log add check (false) not valid`),
		"--gap":                 withGap(checkpoint.KafkaLost, ""),
		"--from":                withGap(checkpoint.AnotherCluster, checkpoint.NeedsFrom),
		"walpost slot drop":     func(o *outbox) { o.must("slot", "drop", "--reason", "retired") },
		"publication":           func(o *outbox) { after(`drop publication ` + o.slot)(o) },
		"no permission to read": after(update + `role = 'pg_monitor'`),
		"has replaced this slot": func(o *outbox) {
			next := *o
			next.slot, next.publication = o.slot+"_next", o.slot
			next.must("init")
			r := next.start()
			o.insertMany("order", 11, 10, 3)
			r.awaitPublished(10)
			r.stop()
			next.dropSlot() // a failover loses both
			o.dropSlot()
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			o := afterTen(t, kafkaMajor)
			o.awaitSlotFree()
			loseSlot(o)
			o.wantNoRecovery(reason)
		})
	}
	t.Run("logical messages", func(t *testing.T) {
		t.Parallel()
		o := outboxOf(t, "message")
		o.dropSlot()
		o.wantNoRecovery("logical messages cannot")
	})
	t.Run("slot beyond the WAL, and unfinished snapshot", func(t *testing.T) {
		t.Parallel()
		o := restoredWithNewerSlot(t, false)
		o.wantNoRecovery("newer than the server's data")
		o.exec(update + `snapshot = 'begun'`)
		o.wantNoRecovery("initial snapshot")
	})
}

func TestI6ThirdLossNeedsOperator(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	for loss := 1; loss <= 3; loss++ {
		o.dropSlot()
		o.insertMany("order", 10*loss+1, 10, 3)
		if loss == 3 {
			o.wantNoRecovery("within the last hour")
			o.exec(`update walpost.operator_log set at = at - interval '1 hour'`)
		}
		r := o.start(unattended()...)
		r.awaitReady()
		r.stop()
		o.wantRecoveries(loss)
	}
	o.noRepeats("order", 40)
}

func TestI6NoRecoveryBesideSecondPrimary(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, first := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	second := standbyOf(t, first, pgserver.StandbyOptions{})
	must.OK(t, second.Promote(t.Context()))
	o.dropSlot() // the command refuses only while the old primary has it
	both := o.at(second).viaHosts(first.Addr(), second.Addr())
	both.wantNoRecovery(first.Addr())

	r := both.start(unattended("--stay-alive")...)
	r.awaitReason("two_primaries")
	must.OK(t, first.Stop(t.Context(), pgserver.Fast))
	r.awaitReady()
	both.wantRecoveries(1)
}

func TestI6NoRecoveryOnClone(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	production := o.publishTen()
	clone := o.copied(server)
	clone.dropSlot()
	clone.insertMany("order", 1001, 10, 3)

	kafka := stalledKafka(t)
	r := clone.viaBrokers(kafka.Addr()).start(unattended()...)
	r.awaitSaid("waiting to recreate the lost slot")
	kafka.Resume()
	r.wantExit(4, server.Addr(), "walpost init --copy")

	production.stop()
	clone.wantNoRecovery(server.Addr())
	o.noRepeats("order", 10)
}

func TestI6NoRecoveryWithoutGroupACL(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{SASL: true, Authorizer: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.SASLAddr())
	o.dropSlot()
	o.wantNoRecovery("check for clones", scramLogin(t)...)
}

// TestRecoverKeepsNewSlot checks that the command leaves a slot that was recreated while it waited for the lock.
func TestRecoverKeepsNewSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := restoredWithNewerSlot(t, false)
	other := testkit.Connect(t, o.dsn)
	_, err := guard.GoesFirst(t.Context(), other, o.slot)
	must.OK(t, err)
	command := o.startArgs(nil, append([]string{"recover", "--wait", "1s"}, o.flags()...)...)
	command.awaitSaid("recreate slot")
	o.dropSlot()
	o.must("init")
	created := o.confirmed()
	must.OK(t, other.Close(t.Context()))
	command.wait()
	if now := o.confirmed(); now != created || !query[bool](o, `select bool_and(requested_at is not null) from walpost.gap`) {
		t.Errorf("the slot is at %s, want %s and a requested backfill", now, created)
	}
}

// TestUnattendedRecoveryOutwaitsTransaction checks a transaction that lasts longer than one attempt to create the slot.
func TestUnattendedRecoveryOutwaitsTransaction(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.dropSlot()
	o.insertMany("order", 11, 10, 3)
	open := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, open, "begin; select pg_current_xact_id()")
	r := o.start(unattended()...)
	testkit.Await(t, "the slot's creation", func() bool { return query[bool](o, "select exists (select from pg_replication_slots where active)") })
	o.says(3, "Not publishing", "status", "--admin-listen", "off")
	r.awaitSaid("waiting to recreate the lost slot")
	testkit.ExecOn(t, open, "commit")
	r.awaitReady()
	o.noRepeats("order", 20)
}
