package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestAurora: the server refuses the functions of a standby, as Aurora does. recover fills a gap all the same.
func TestAurora(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	for name, result := range map[string]string{"pg_last_xact_replay_timestamp": "timestamptz", "pg_last_wal_replay_lsn": "pg_lsn", "pg_last_wal_receive_lsn": "pg_lsn"} {
		o.exec(`alter function pg_catalog.` + name + ` rename to real_` + name)
		o.exec(`create function pg_catalog.` + name + `() returns ` + result + ` language plpgsql as $$ begin raise feature_not_supported; end $$`)
	}
	o.must("init", "--create-table")
	o.createTopic("order")
	o.insertMany("order", 1, 5, 3)
	o.must("drain")
	o.insertMany("order", 6, 5, 3)
	o.dropSlot()
	o.must("recover", "--offline")
	r := o.start()
	o.insertMany("order", 11, 5, 3)
	o.awaitCount("order", 15)
	r.awaitReady()
	r.stop()
	checkNumbers(t, o.read("order"), 15)
}

// TestI9PublicationExcepts: on PostgreSQL 19 with wal_level = replica, a publication of all tables excludes the outbox
// for a while. The relay stalls, and backfills what was written meanwhile, also if it was restarted in between.
func TestI9PublicationExcepts(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, with := range []string{"flags", "a connector"} {
		t.Run(with, func(t *testing.T) {
			t.Parallel()
			server := testkit.PrivatePostgres(t, pgserver.Options{Major: 19, FsyncOff: true, Settings: map[string]string{"wal_level": "replica"}})
			o := emptyConnectorOutbox(t, server.DSN("postgres"))
			o.exec(`create publication ` + o.slot + ` for all tables except (table out)`)
			allTables := `alter publication ` + o.slot + ` set all tables`
			run, start := o.run, func() *relay { return o.start("--poll-interval", "1s") }
			if with == "a connector" {
				connector, worker := o.connectorFiles(nil)
				run = func(args ...string) (string, string, int) {
					return o.runPlain(append(args, "--debezium", connector, "--worker", worker)...)
				}
				start = func() *relay { return o.runDebezium(connector, worker, "--poll-interval", "1s") }
			}
			if _, stderr, code := run("init"); code == 0 || !strings.Contains(stderr, "EXCEPT") {
				t.Fatalf("init: exit %d\n%s", code, stderr)
			}
			o.exec(allTables)
			if with == "flags" { // init then accepts only a publication of the outbox, and run also a wider one
				o.exec(`drop publication ` + o.slot)
				o.must("init")
				o.exec(`alter publication ` + o.slot + ` drop table out`)
				o.exec(allTables)
			} else if _, stderr, code := run("init"); code != 0 {
				t.Fatalf("init: exit %d\n%s", code, stderr)
			}
			r := start()
			o.debezium(o.db, "out", "a", 1)
			r.awaitPublished(1)
			o.awaitConfirmed()
			for i, restarts := range []bool{false, true} {
				if restarts {
					r.stop()
				}
				o.exec(allTables + ` except (table out)`)
				o.debezium(o.db, "out", "a", 2+i)
				if restarts {
					r = start()
				}
				r.awaitReason("publication")
				if restarts {
					r.kill()
				}
				o.exec(allTables)
				if restarts {
					r = start()
				}
				o.awaitCount("order", 2+i)
				r.awaitReady()
			}
			r.stop()
			o.wantAll("order")
		})
	}
}
