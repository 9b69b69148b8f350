package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/sink"
)

// TestCloneDoesNotStopProduction: a copy of the disk is used as staging, with the same
// Kafka and topics of its own.
func TestCloneDoesNotStopProduction(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.stop()
	must.OK(t, server.Stop(t.Context(), pgserver.Fast))
	copied := testkit.PrivatePostgres(t, pgserver.Options{Major: server.Major(), FsyncOff: true, Data: server.Dir()})
	startAgain(t, server)
	o.reconnect()
	production := o.start()
	production.awaitReady()
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(10)

	clone := o.at(copied)
	clone.prefix += "_staging"
	clone.createTopic("order")
	r = clone.start()
	r.wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	// A restart does not undo that, also when production is away for a moment.
	o.insertMany("order", 21, 10, 3)
	production.awaitPublished(20)
	production.stop()
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	production = o.start()
	production.awaitReady()

	clone.says(0, "the original's topics", "init", "--copy")
	r = clone.start()
	r.awaitReady()
	clone.insertMany("order", 101, 10, 3)
	r.awaitPublished(10)
	o.insertMany("order", 31, 10, 3)
	production.awaitPublished(10)
	production.awaitReady()
	o.noRepeats("order", 40)
	r.stop()
	r = clone.start() // it stays what it was told to be
	r.awaitReady()
	production.stop()
}

// TestCloneBehindKilledRelays: for ten seconds Kafka lists killed relays, which had other addresses of the server, beside the one that
// lives. The relay of the copy finds that one among them.
func TestCloneBehindKilledRelays(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	clone := o.copied(server)
	for range 5 { // Kafka lists them in any order
		other, _ := o.viaProxy()
		r := other.start()
		r.awaitSaid("deduplication scan complete")
		r.kill()
	}
	production := o.start()
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(10)
	clone.start().wantExit(4, "streams from 127.0.0.1", "walpost init --copy")
	production.stop()
}

// TestCloneNeverTakesOver: the server of production is restarted, or its relay is, when the
// copy's relay has seen it once. Its silence changes nothing.
func TestCloneNeverTakesOver(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	production := o.publishTen()
	clone := o.copied(server)
	clone.insertMany("order", 1001, 10, 3)

	r := clone.start()
	r.awaitSaid("streams from " + server.Addr())
	must.OK(t, server.Stop(t.Context(), pgserver.Immediate))
	r.wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	startAgain(t, server)
	o.reconnect()
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(20)
	production.stop()
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	production = o.start()
	o.insertMany("order", 21, 10, 3)
	production.awaitPublished(10)
	production.stop()
	o.noRepeats("order", 30)
}

// TestCloneBesideADecodingStandby: production decodes on a standby, and the copy is a primary.
func TestCloneBesideADecodingStandby(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, there, primary, standby := onStandby(t, 17)
	there.must("init", "--create-table")
	production := there.start()
	o.insertMany("order", 1, 10, 3)
	production.awaitPublished(10)
	clone := o.copied(primary)
	clone.must("init")
	clone.insertMany("order", 1001, 10, 3)
	r := clone.start()
	r.awaitSaid("streams from " + standby.Addr())
	r.wantExit(4, "streams from "+standby.Addr(), "walpost init --copy")
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(20)
	production.stop()
	o.noRepeats("order", 20)
}

// TestCommandsOnAClone: no command publishes from a copy to production's topics, or waits there for a relay that cannot start.
func TestCommandsOnAClone(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	production := o.start()
	production.awaitReady()
	clone := o.copied(server)
	clone.says(4, "streams from "+server.Addr(), "replay", "--from", "1h", "--wait", "1s")
	clone.createTopic("rebuilt")
	clone.says(0, "10 events", "replay", "--from", "1h", "--wait", "1s", "--to-topic", clone.topic("rebuilt"))
	o.says(0, "10 events", "replay", "--from", "1h", "--plan")

	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	clone.dropSlot()
	clone.says(4, "--copy", "recover", "--wait", "1s")
	if said := clone.says(3, "--copy", "status"); strings.Index(said, "walpost recover") < strings.Index(said, "--copy") {
		t.Errorf("the first hint needs a relay:\n%s", said)
	}
	production.stop()
	o.noRepeats("order", 10)
}

// TestCloneWaitsForKafka: the copy's relay starts while it cannot reach Kafka. When it can,
// it finds production's relay before it does anything to it.
func TestCloneWaitsForKafka(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Proxied: true})
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
	o := newOutboxAt(t, server.DSN("postgres"), cluster.DirectAddr())
	production := o.publishTen()
	clone := o.copied(server)
	line := cluster.Proxy(0)
	line.Refuse()
	r := clone.startAt(cluster.Addr())
	away := time.NewTimer(8 * time.Second) // longer than a start waits for what only protects
	<-away.C
	must.OK(t, line.Accept())
	r.wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(20)
	production.awaitReady()
	production.stop()
}

// TestOriginalIsTold: a copy's relay is started for the first time while production's is
// stopped, and takes its place. Production's says so, goes on when it is told what it is, and
// the copy's events in its topics can be found.
func TestOriginalIsTold(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	clone := o.copied(server)
	r := clone.start()
	clone.insertMany("order", 1001, 1, 1)
	r.awaitPublished(1)
	o.start().wantExit(4, "streams from ", "walpost init --original")
	r.stop()
	o.start().wantExit(4, "streams from ", "walpost init --original")
	if _, stderr, code := o.run("init", "--original"); code != 0 || !strings.Contains(stderr, `"walpost verify" lists them`) {
		t.Errorf("init --original: exit %d\n%s", code, stderr)
	}
	o.insertMany("order", 11, 10, 3)
	production := o.start()
	production.awaitPublished(10)
	production.stop()
	id := query[string](clone, `select event_id::text from `+o.table+` where payload->>'n' = '1001'`)
	if stdout, _, code := o.run("verify", "--settle", "1ms"); code != 3 || !strings.Contains(stdout, id) {
		t.Errorf("verify: exit %d, and does not name %s\n%s", code, id, stdout)
	}
}

// TestCloneWithAnotherSlot: a copy's relay has a slot of its own name, from which it would
// publish what production's has to publish. The copy is recognised all the same.
func TestCloneWithAnotherSlot(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	o.publishTen().stop()
	o.insertMany("order", 11, 10, 3)
	clone := o.copied(server)
	clone.dropSlot() // a base backup has none
	clone.slot = testkit.Unique("staging")
	production := o.start()
	production.awaitPublished(10)
	clone.must("init")
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	production.stop()
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")
	clone.slot = testkit.Unique("staging") // is no answer
	clone.must("init")
	clone.start().wantExit(4, "streams from "+server.Addr(), "walpost init --copy")

	production = o.start()
	production.awaitReady()
	second := *o // of production: no decision is needed for it
	second.slot = testkit.Unique("second")
	second.prefix += "_second"
	second.createTopic("order")
	second.must("init")
	r := second.start()
	o.insertMany("order", 21, 10, 3)
	production.awaitPublished(10)
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	production.stop()
	o.noRepeats("order", 30)

	// No relay of production runs now, so the copy can be declared the original.
	clone.must("init", "--original")
	r = clone.start()
	clone.awaitClosed(counterReset)
	r.awaitReady()
	o.start().wantExit(4, "streams from ", "walpost init --original")
	r.stop()
}

// TestFailoverNeedsNoAnswer: relay and primary are killed together, and a new relay finds the
// server that was promoted. Kafka takes the dead one for alive for a while.
func TestFailoverNeedsNoAnswer(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, old := privateOutbox(t, pgserver.Options{})
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.kill()
	now := o.at(failOver(t, old))
	now.insertMany("order", 11, 10, 3)
	r = now.start()
	r.awaitPublished(10)
	r.awaitReady()
	o.noRepeats("order", 20)
	r.stop()
}

// TestFailoverFromAFrozenServer: the old primary and the relay that streams from it hang,
// and the connection between the two stays open. The relay on the new primary takes over.
func TestFailoverFromAFrozenServer(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, old := privateOutbox(t, pgserver.Options{Major: 17})
	o.createTopic("order")
	standby := standbyOf(t, old, pgserver.StandbyOptions{SyncSlots: true})
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	awaitSynced(t, o, standby)
	must.OK(t, old.Asynchronous())
	must.OK(t, old.Pause())
	must.OK(t, standby.Promote(t.Context()))
	now := o.at(standby)
	now.insertMany("order", 11, 10, 3)
	next := now.start()
	next.awaitPublished(10)
	next.awaitReady()
	next.stop()
	o.noRepeats("order", 20)
	must.OK(t, old.Resume())
}

// TestCopyOnTheSameServer: a database is made from another one as its template.
func TestCopyOnTheSameServer(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o := newOutbox(t, 0)
	o.publishTen().stop()
	must.OK(t, o.db.Close(t.Context()))
	server, name := testkit.Postgres(t, 0).DSN("postgres"), testkit.Unique("copy")
	from := o.dsn[strings.LastIndex(o.dsn, "/")+1:]
	from, _, _ = strings.Cut(from, "?")
	testkit.Await(t, "a copy of the database", func() bool { // its last connections end
		_, err := testkit.Connect(t, server).Exec(t.Context(), `create database `+name+` template `+from)
		return err == nil
	})
	t.Cleanup(func() { execAfter(t, server, `drop database `+name+` with (force)`) })
	o.reconnect()
	clone := *o
	clone.dsn = strings.Replace(o.dsn, from, name, 1)
	clone.reconnect()
	clone.slot = testkit.Unique("staging")
	production := o.start()
	production.awaitReady()
	// The copy may take production's place. No slot has what was written to it before its own.
	if _, stderr, code := clone.run("init"); code != 0 || !strings.Contains(stderr, "may be missing in Kafka") {
		t.Errorf("init: exit %d\n%s", code, stderr)
	}
	staging := clone.start()
	staging.wantExit(4, "one of the two databases is a clone", "walpost init --copy")
	if strings.Count(staging.logText(), `"reason":"copy"`) > 5 { // production may be late with an answer or two
		t.Error("the copy has waited for production's relay to end")
	}
	if _, stderr, _ := clone.runJSON("status"); !strings.Contains(stderr, "walpost init --copy") {
		t.Errorf("status:\n%s", stderr)
	}
	if _, stderr, code := clone.run("replay", "--from", "1h"); code != 4 || !strings.Contains(stderr, "walpost init --copy") {
		t.Errorf("replay: exit %d\n%s", code, stderr)
	}
	production.stop()
	clone.dropSlot()
}

// TestRestartWhileARelayWaits: PostgreSQL restarts while the relay of a second slot waits for a topic. It has no
// stream that breaks, and the relay of the first slot does not take it for that of a copy.
func TestRestartWhileARelayWaits(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	production := o.publishTen()
	second := *o
	second.slot = testkit.Unique("second")
	second.prefix += "_second"
	second.must("init")
	waiting := second.start("--snapshot", "initial", "--poll-interval", "60s")
	waiting.await("events that wait for their topic", func(s admin.Status) bool { return s.InFlight.Events == 10 })
	group := "walpost-" + query[string](o, `select database_id from walpost.checkpoint where slot = $1`, o.slot)
	k, err := sink.New(sink.Options{Brokers: o.brokers, Acked: func([]sink.Ack) {}})
	must.OK(t, err)
	running, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- k.Run(running) }()
	testkit.Await(t, "both relays in their group", func() bool {
		members, err := k.GroupMembers(t.Context(), group, time.Second)
		return err == nil && len(members) == 2
	})
	stop()
	<-ended
	must.OK(t, server.Stop(t.Context(), pgserver.Fast))
	startAgain(t, server)
	o.reconnect()
	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(20)
	second.createTopic("order")
	waiting.awaitPublished(20)
	waiting.stop()
	production.stop()
}

// TestCopyInTheSameServer: the slot with that name is production's. Nobody is told to stop its relay.
func TestCopyInTheSameServer(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	production := o.publishTen()
	staging := *o
	staging.dsn = testkit.Postgres(t, kafkaMajor).NewDB(t)
	if _, stderr, code := staging.run("init", "--copy", "--create-table"); code != 4 || !strings.Contains(stderr, "leave that database's relay running") {
		t.Errorf("exit %d\n%s", code, stderr)
	}
	production.stop()
}
