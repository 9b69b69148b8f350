package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSlotMissing: a slot that is not there is never made again in silence,
// whether it was dropped before the start or under the relay's hands.
func TestSlotMissing(t *testing.T) {
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 5, 1)
		r.awaitPublished(5)
		testkit.Await(t, "the slot to be dropped", func() bool {
			_, err := o.db.Exec(t.Context(), `select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1 and active`, o.slot)
			if err == nil {
				_, err = o.db.Exec(t.Context(), `select pg_drop_replication_slot('`+o.slot+`')`)
			}
			return err == nil
		})
		words, hint := `slot "`+o.slot+`" does not exist`, `"walpost recover --offline" recreates it and backfills the missing events`
		r.wantExit(4, words, hint)
		o.insertMany("order", 6, 5, 1)
		o.start().wantExit(4, words, hint)
		if n := query[int](o, `select count(*) from pg_replication_slots where slot_name = $1`, o.slot); n != 0 {
			t.Error("the slot was made again")
		}
		o.noRepeats("order", 5)
		if _, stderr, code := o.run("status", "--admin-listen", "off"); code != 3 || !strings.Contains(stderr, words) || !strings.Contains(stderr, "restart it while recover is waiting") {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
	})
}

// TestSlotLost: the server took the WAL that the slot needed, while the relay
// was away and while it waited for Kafka.
func TestSlotLost(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, running := range []bool{false, true} {
			name := map[bool]string{false: "away", true: "waiting for Kafka"}[running]
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				o, _ := privateOutbox(t, pgserver.Options{Major: major, Settings: map[string]string{"max_slot_wal_keep_size": "1MB"}})
				o.createTopic("order")
				var r *relay
				if running {
					r = o.viaBrokers(stalledKafka(t).Addr()).start("--in-flight-bytes", "1MiB")
					// More than the network holds: the walsender waits for us, and cannot
					// even end when the checkpointer tells it to, for as long as we
					// neither read nor go.
					o.insertMany("order", 1, 100_000, 7)
					testkit.Await(t, "a walsender that waits", func() bool {
						return query[bool](o, `select exists (select from pg_stat_activity where backend_type = 'walsender' and wait_event = 'WalSenderWriteData')`)
					})
				}
				before := o.confirmed()
				o.exec(`create table noise (x text)`)
				testkit.Await(t, "a lost slot", func() bool {
					for range 3 {
						o.exec(`insert into noise select repeat('x', 1000) from generate_series(1, 100)`)
						o.exec(`select pg_switch_wal()`)
					}
					o.exec(`checkpoint`)
					return query[string](o, `select wal_status from pg_replication_slots`) == "lost"
				})
				if !running {
					r = o.start()
				}
				r.wantExit(4, "is lost", `"walpost recover --offline" recreates the slot and backfills those events from the table`)
				if !strings.Contains(r.logText(), "events committed after "+before) {
					t.Errorf("the last position %s is not named", before)
				}
				if after := o.confirmed(); after != before {
					t.Errorf("the slot went from %s to %s", before, after)
				}
				if _, stderr, code := o.run("status", "--admin-listen", "off"); code != 3 || !strings.Contains(stderr, "is lost") {
					t.Errorf("status: exit %d\n%s", code, stderr)
				}
				if _, stderr, code := o.run("slot", "advance"); code != 4 || !strings.Contains(stderr, "is lost") {
					t.Errorf("slot advance: exit %d\n%s", code, stderr)
				}
				o.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
					values ($1, 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', null, 'a', $2, 'other', 0, false, '[]', now())`, o.slot, o.table)
				if _, stderr, code := o.run("slot", "drop", "--reason", "lost"); code != 4 || !strings.Contains(stderr, "1 event in quarantine") {
					t.Errorf("slot drop with an event in quarantine: exit %d\n%s", code, stderr)
				}
				o.must("quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "test data")
				if out := o.must("slot", "drop", "--reason", "lost"); !strings.Contains(out, `"walpost recover" recreates it`) || o.slots() != 0 {
					t.Errorf("slot drop: %s", out)
				}
				o.recover(o.usualDoubt(), "--offline")
				if ids := o.missing("order"); len(ids) > 0 {
					t.Errorf("%d events are missing", len(ids))
				}
			})
		}
	})
}

// TestUnfitSlot: slots that are not the relay's, each told apart.
func TestUnfitSlot(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		tests := []struct{ name, sql, words, hint string }{
			{"two_phase", `select pg_create_logical_replication_slot($1, 'pgoutput', false, true)`, "decodes prepared transactions (two_phase)", "choose another name with --slot"},
			{"plugin", `select pg_create_logical_replication_slot($1, 'test_decoding')`, `uses plugin "test_decoding", not pgoutput`, "choose another name with --slot"},
			{"physical", `select pg_create_physical_replication_slot($1)`, "is a physical slot", "choose another name with --slot"},
		}
		for _, tt := range tests {
			o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
			o.table = "public.out"
			o.debeziumTable("out", "json")
			o.exec(`create publication ` + o.slot + ` for table out with (publish = 'insert')`)
			o.exec(tt.sql, o.slot)
			t.Cleanup(func() {
				execAfter(t, testkit.Postgres(t, major).DSN("postgres"), `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '`+o.slot+`'`)
			})
			o.start().wantExit(4, tt.words, tt.hint)
			if _, stderr, code := o.run("init"); code != 4 || !strings.Contains(stderr, tt.words) {
				t.Errorf("init: exit %d\n%s", code, stderr)
			}
			if n := query[int](o, `select count(*) from pg_replication_slots where slot_name = $1`, o.slot); n != 1 {
				t.Errorf("%s: %d slots", tt.name, n)
			}
			if tt.name == "plugin" { // the hint is the same for all
				next := *o
				next.slot, next.publication = testkit.Unique("e2e"), o.slot
				next.must("init")
				next.singleTopic("order")
				next.debezium(next.db, "out", "a", 1)
				r := next.start()
				r.awaitPublished(1)
				r.stop()
			}
		}
		one, other := bareDebezium(t, testkit.Postgres(t, major).NewDB(t)), bareDebezium(t, testkit.Postgres(t, major).NewDB(t))
		other.exec(`create publication ` + one.slot + ` for table out with (publish = 'insert')`)
		other.slot = one.slot
		other.start().wantExit(4, "belongs to database", "in --dsn, or choose another name with --slot")
		create := regexp.MustCompile(`(?m)^select case when exists[^;]*slot_begins_at;`).FindString(other.must("init", "--print"))
		if _, err := other.db.Exec(t.Context(), create); err == nil {
			t.Errorf("the printed SQL takes the slot of another database for its own: %s", create)
		}
	})
}

// TestSlotWithoutItsWAL: the slot came back with a copy of its directory, and the WAL
// did not. The catalog does not show it.
func TestSlotWithoutItsWAL(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, server := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		o.awaitConfirmed()
		r.stop()
		o.awaitSlotFree()
		kept, directory := filepath.Join(t.TempDir(), "slot"), filepath.Join(server.Dir(), "pg_replslot", o.slot)
		if out, err := exec.Command("cp", "-a", directory, kept).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		o.dropSlot()
		o.insertMany("order", 11, 10, 3)
		for range 3 {
			o.exec(`select pg_switch_wal()`)
			o.exec(`create table t_` + testkit.Unique("x") + ` ()`)
			o.exec(`checkpoint`)
		}
		must.OK(t, server.Stop(t.Context(), pgserver.Fast))
		if out, err := exec.Command("cp", "-a", kept, directory).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		startAgain(t, server)
		o.reconnect()
		o.start().wantExit(4, "needs WAL that has been removed", `"walpost recover --offline" recreates the slot`)
		o.recoverAlone()
		r = o.start()
		o.awaitCount("order", 20)
		o.awaitClosed(o.usualDoubt())
		r.awaitReady()
		r.stop()
	})
}

// TestDamagedWAL: the server cannot read a part of the WAL that the slot needs. The commands of the hint
// work without reading it, and all events arrive.
func TestDamagedWAL(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true})
	o.publishTen().stop()
	file, offset := "", int64(0)
	must.OK(t, o.db.QueryRow(t.Context(), `select file_name, file_offset from pg_walfile_name_offset(pg_current_wal_insert_lsn())`).Scan(&file, &offset))
	o.insertMany("order", 11, 10, 3)
	o.exec(`select pg_switch_wal()`)
	o.exec(`checkpoint`)
	segment, err := os.OpenFile(filepath.Join(server.Dir(), "pg_wal", file), os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = segment.WriteAt([]byte(strings.Repeat("damaged ", 8)), offset+200)
	must.OK(t, errors.Join(err, segment.Close()))

	r := o.start()
	r.await("the way out", func(s admin.Status) bool { return strings.Contains(value(s.Hint), "slot drop --leave-gap") })
	r.signal(syscall.SIGTERM)
	r.wait()
	o.must("slot", "drop", "--leave-gap", "--reason", "damaged WAL")
	o.recoverAlone()
	r = o.start()
	o.awaitCount("order", 20)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}

// TestIdleSlotTimeout: init, status and the relay say that the server will give the slot up.
func TestIdleSlotTimeout(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	const setting = "idle_replication_slot_timeout"
	o, _ := privateOutbox(t, pgserver.Options{Major: 18, Settings: map[string]string{setting: "10min"}})
	r := o.start()
	r.awaitReady()
	for _, command := range [][]string{{"init"}, {"status"}, {"guard", "--once"}} {
		if _, stderr, code := o.run(command...); code != 0 || !strings.Contains(stderr, setting) || !strings.Contains(stderr, "10min") {
			t.Errorf("%s: exit %d\n%s", command, code, stderr)
		}
	}
	if r.stop(); !strings.Contains(r.logText(), setting) {
		t.Error("the log does not tell of the setting")
	}
}
