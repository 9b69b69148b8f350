package e2e

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// scene blocks something that a running relay can wait for.
type scene struct {
	name   string
	in     installation
	block  func(*stage)  // also writes what makes the relay wait
	causes []health.Code // what may be reported instead of flowing; empty: events must flow
	stalls bool          // events cannot flow
}

const (
	otherTables   = "create table orders (id int primary key, body text); create table customers (id int primary key)"
	publishOthers = "alter publication PUB add table orders, customers"
	// withPartitions gives tenant_a a partition for its events, one for older ones, and one that has had no row.
	withPartitions = `drop table tenant_a.outbox; create table tenant_a.outbox (id uuid default gen_random_uuid(), aggregatetype text,
		aggregateid text, type text, payload json) partition by list (aggregateid); ` +
		`create table tenant_a.first partition of tenant_a.outbox for values in ('tenant_a'); ` +
		`create table tenant_a.old partition of tenant_a.outbox for values in ('old'); ` +
		`create table tenant_a.next partition of tenant_a.outbox default`
	secondTenant = "create schema tenant_b; create table tenant_b.outbox (like tenant_a.outbox including all)"
)

func migrateOtherTable(s *stage) {
	s.statements("insert into orders values (1); alter table orders add note text")
	s.hold("alter table customers alter id type bigint")
	s.exec("insert into orders values (2)")
}

func restartDuringMigration(s *stage) {
	migrateOtherTable(s)
	s.r.stop()
	s.startRelay()
}

func lockOldPartition(s *stage) {
	s.hold("lock table tenant_a.old")
	s.events++
	s.debezium(s.db, "tenant_a.outbox", "next", s.events)
}

// lockSecondOutbox locks a table whose altered definition the stream has yet to bring.
func lockSecondOutbox(s *stage) {
	s.write("tenant_b")
	s.awaitCount("order", s.events)
	s.line.StallOpen(proxy.ToClient)
	s.exec("alter table tenant_b.outbox alter aggregatetype set default 'order'")
	s.write("tenant_b")
	s.hold("lock table tenant_b.outbox")
	s.line.Resume()
}

// needLookups makes the relay look up a known table and a new one.
func needLookups(s *stage) {
	s.exec("analyze tenant_a.outbox")
	s.addTenant("tenant_new")
	s.write("tenant_new")
}

// withoutMonitor returns a scene's block in which the pump needs the monitor's connection, which cannot be replaced.
func withoutMonitor(refuseLogins func(*stage)) func(*stage) {
	return func(s *stage) {
		refuseLogins(s)
		s.loseMonitor()
		needLookups(s)
	}
}

func limitConnections(s *stage) { s.alterRole("connection limit 0") }

func scenesOfWaits() []scene {
	own := installation{}
	withOthers := installation{schema: otherTables, afterInit: publishOthers}
	connector := installation{connector: true}
	ofAllTables := installation{connector: true, schema: otherTables + "; create publication PUB for all tables", keys: []string{"publication.autocreate.mode", "all_tables"}}
	const jsonConverter = "org.apache.kafka.connect.json.JsonConverter"
	withPlainTable := installation{connector: true, schema: "create table orders (id int primary key)", keys: []string{
		"table.include.list", `tenant_.*\.outbox,public\.orders`, "transforms.outbox.predicate", "p", "predicates", "p",
		"predicates.p.type", "org.apache.kafka.connect.transforms.predicates.TopicNameMatches", "predicates.p.pattern", `.*\.outbox`,
		"key.converter", jsonConverter, "key.converter.schemas.enable", "false",
		"value.converter", jsonConverter, "value.converter.schemas.enable", "false",
		"transforms.outbox.table.expand.json.payload", "true", "topic.creation.default.partitions", "1", "topic.creation.default.replication.factor", "1",
	}}
	writePlainRow := func(s *stage) { s.exec("insert into orders values (1)") }
	full := []health.Code{health.TooManyConnections}
	return []scene{
		{name: "connector, migration of another table", in: ofAllTables, block: migrateOtherTable},
		{name: "connector, restart during a migration", in: ofAllTables, block: restartDuringMigration},
		{name: "migration of another table", in: withOthers, block: migrateOtherTable},
		{name: "restart during a migration", in: withOthers, block: restartDuringMigration},
		{name: "old partition locked", in: installation{schema: withPartitions}, block: lockOldPartition},
		{name: "connector, old partition locked", in: installation{connector: true, schema: withPartitions}, block: lockOldPartition},
		{name: "connector, second outbox locked", in: installation{connector: true, schema: secondTenant}, block: lockSecondOutbox},

		{name: "logins refused", in: own, block: func(s *stage) { limitConnections(s); needLookups(s) }},
		{name: "connector, logins refused", in: connector, block: func(s *stage) { limitConnections(s); needLookups(s) }},
		{name: "connector, logins hang", in: connector, block: func(s *stage) { s.hangLogins(); needLookups(s) }},
		{name: "plain table, logins refused", in: withPlainTable, block: func(s *stage) { limitConnections(s); writePlainRow(s) }},

		{name: "no monitor, logins refused", in: own, block: withoutMonitor(limitConnections), causes: full, stalls: true},
		{
			name: "connector, no monitor, role disabled", in: connector, causes: []health.Code{health.NotPermitted}, stalls: true,
			block: withoutMonitor(func(s *stage) { s.alterRole("nologin") }),
		},
		{
			name: "connector, no monitor, logins hang", in: connector, causes: []health.Code{health.Stalled}, stalls: true,
			block: withoutMonitor((*stage).hangLogins),
		},
		{
			name: "plain table, no monitor, logins refused", in: withPlainTable, causes: full, stalls: true,
			block: func(s *stage) { limitConnections(s); s.loseMonitor(); writePlainRow(s) },
		},
		{
			name: "silent store", in: own, causes: []health.Code{health.QuarantineFails},
			block: func(s *stage) {
				s.freezeStore()
				s.exec(`insert into tenant_a.outbox (aggregatetype, aggregateid, type, payload) values ('no topic name', 'refused', 'Created', '{}')`)
			},
		},
	}
}

// scenesOfTables returns a scene for each of walpost's tables, in which it is locked while a row is to be quarantined.
func scenesOfTables(t *testing.T) (scenes []scene) {
	t.Helper()
	for source, in := range map[string]installation{"slot": {}, "polling": {polling: true}} {
		var tables []string
		t.Run("tables of "+source, func(t *testing.T) {
			const sql = `select array(select oid::regclass::text from pg_class where relnamespace = 'walpost'::regnamespace and relkind = 'r')`
			tables = query[[]string](newStage(t, in).outbox, sql)
			if !slices.Contains(tables, "walpost.checkpoint") {
				t.Errorf("got the tables %q", tables)
			}
		})
		for _, table := range tables {
			scenes = append(scenes, scene{
				name: source + ", " + table + " locked", in: in, causes: []health.Code{health.TableLocked, health.QuarantineFails},
				block: func(s *stage) {
					s.hold("lock table " + table)
					s.writeOversized(1_300_000)
				},
			})
		}
	}
	return scenes
}

// TestNoStallIsGreen checks that events flow in each scene, or that /readyz and "walpost status" name the cause.
func TestNoStallIsGreen(t *testing.T) {
	tier.Long(t, tier.Stalls)
	t.Parallel()
	for _, scene := range slices.Concat(scenesOfWaits(), scenesOfTables(t)) {
		t.Run(scene.name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, scene.in)
			s.startRelay()
			scene.block(s)
			s.writeEvents()
			scene.watch(s)
			s.unblock()
			s.awaitCount("order", s.events)
			s.r.awaitReady()
			testkit.Await(t, "the announcement to end", func() bool {
				return query[bool](s.outbox, `select count(*) = 0 from pg_stat_activity where usename = $1 and application_name ~ $2`,
					s.role, `^walpost-stalled/.*(stalled|locked|connections|permitted)`)
			})
			s.noRepeats("order", s.events)
		})
	}
}

// watch waits until the events have arrived or the cause is reported. A relay that has reported it must not turn ready
// in between.
func (c scene) watch(s *stage) {
	s.t.Helper()
	testkit.AwaitWithin(s.t, 45*time.Second, "the events, or the cause", func() bool {
		reason := s.unready()
		if reason == health.KafkaSilent || reason == health.PostgresSilent {
			s.t.Fatalf("the relay blames a healthy server: %s", reason)
		}
		return s.allArrived() || slices.Contains(c.causes, reason) && s.statusReports(reason)
	})
	for began := time.Now(); time.Since(began) < 12*time.Second && !s.allArrived(); time.Sleep(200 * time.Millisecond) {
		if s.unready() == (health.Code{}) {
			testkit.AwaitWithin(s.t, time.Second, "the events of a ready relay", s.allArrived)
		}
	}
	if c.stalls && s.allArrived() {
		s.t.Error("the scene has blocked nothing")
	}
}

// TestSlowWorkStaysReady checks that work which takes longer than health.Silence is no stall.
func TestSlowWorkStaysReady(t *testing.T) {
	tier.Long(t, tier.Stalls)
	t.Parallel()
	const slowLine = 200 << 10 // 16 MB take 80 s
	throttle := func(s *stage) {
		s.line.Throttle(slowLine, proxy.ToClient)
		s.undo = append(s.undo, func() { s.line.Throttle(0, proxy.ToClient) })
	}
	writeMany := func(s *stage, count int) {
		s.exec(`insert into tenant_a.outbox (aggregatetype, aggregateid, type, payload)
			select 'order', 'tenant_a', 'Created', json_build_object('n', n, 'pad', repeat('x', 4000)) from generate_series($1::int, $2::int) n`,
			s.events+1, s.events+count)
		s.events += count
	}
	for name, begin := range map[string]func(*testing.T) *stage{
		"huge transaction": func(t *testing.T) *stage {
			t.Helper()
			s := newStage(t, installation{schema: otherTables, afterInit: publishOthers})
			s.startRelay()
			throttle(s)
			s.exec("insert into orders select n, repeat('x', 1000) from generate_series(1, 16000) n")
			s.writeEvents()
			return s
		},
		"huge row": func(t *testing.T) *stage {
			t.Helper()
			s := newStage(t, installation{})
			s.startRelay()
			throttle(s)
			s.writeOversized(16 << 20)
			s.writeEvents()
			return s
		},
		"snapshot": func(t *testing.T) *stage {
			t.Helper()
			s := newStage(t, installation{})
			s.dropSlot()
			s.exec(`delete from walpost.checkpoint`)
			writeMany(s, 4000)
			throttle(s)
			s.r = s.startDebezium([]string{"run", "--snapshot", "initial"}, s.relayFlags)
			s.r.awaitReady()
			return s
		},
		"slow sink": func(t *testing.T) *stage {
			t.Helper()
			cluster := privateKafka(t, kafkaserver.Options{Proxied: true})
			s := newStage(t, installation{brokers: cluster.Addr()})
			s.brokers = cluster.DirectAddr() // the test reads without the delay
			s.startRelay("--in-flight-bytes", "1MiB")
			cluster.Proxy(0).Delay(1500 * time.Millisecond)
			s.undo = append(s.undo, func() { cluster.Proxy(0).Delay(0) })
			writeMany(s, 6000)
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := begin(t)
			standby := s.startDebezium([]string{"run"}, s.relayFlags)
			for began := time.Now(); time.Since(began) < health.Silence+6*time.Second; time.Sleep(200 * time.Millisecond) {
				if reason := s.unready(); reason != (health.Code{}) {
					t.Fatalf("not ready after %s: %s", time.Since(began), reason)
				}
			}
			if code, body := standby.readyz("?standby=ok"); code != http.StatusOK {
				t.Errorf("the standby is not ready: %s", body.Reason)
			}
			if s.allArrived() {
				t.Error("the work was not slow")
			}
			s.unblock()
			s.awaitCount("order", s.events)
			s.noRepeats("order", s.events)
		})
	}
}
