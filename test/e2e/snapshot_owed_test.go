package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// snapshotStatus returns the snapshot's state and the findings' codes, as seen from another machine.
func (o *outbox) snapshotStatus() (state string, codes []string) {
	o.t.Helper()
	var report struct {
		Snapshot string
		Findings []struct{ Code string }
	}
	stdout, _, _ := o.run("status", "-o", "json", "--admin-listen", "off")
	must.OK(o.t, json.Unmarshal([]byte(stdout), &report))
	for _, f := range report.Findings {
		codes = append(codes, f.Code)
	}
	return report.Snapshot, codes
}

// blockedSnapshot returns an outbox without a slot whose snapshot waits for the topic "late".
func blockedSnapshot(t *testing.T) *outbox {
	t.Helper()
	o := connectorOutbox(t, 20)
	o.exec(`insert into out (aggregatetype, aggregateid, type, payload) values ('late', 'a', 'Created', '{"n": 1}')`)
	return o
}

// TestSnapshotOwed: the first snapshot is killed while it waits for Kafka. Every event committed since the slot was
// created arrives, also one whose row is deleted. Only the kept rows that follow such a row in their aggregate repeat.
func TestSnapshotOwed(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, name := range []string{"init", "printed", "first run", "initial", "when_needed", "initial without init"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := blockedSnapshot(t)
			start := func() *relay { return o.start("--quarantine=false") } // the note alone asks for the snapshot
			switch mode, withoutInit := strings.CutSuffix(name, " without init"); name {
			case "init":
				o.must("init", "--snapshot", "initial")
			case "printed":
				tables, rest, _ := strings.Cut(o.must("init", "--print", "--snapshot", "initial"), "\ncommit;\n")
				slot, rest, _ := strings.Cut(rest, "as slot_begins_at;") // it needs a transaction of its own
				testkit.Exec(t, o.dsn, tables+"\ncommit;", slot, rest)
			case "first run":
				start = func() *relay { return o.start("--quarantine=false", "--snapshot", "initial") }
			default:
				connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": mode})
				if !withoutInit {
					if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker); code != 0 || o.slots() != 1 {
						t.Fatalf("init: exit %d, %d slots\n%s", code, o.slots(), stderr)
					}
				}
				start = func() *relay { return o.runDebezium(connector, worker, "--quarantine=false") }
			}
			r := start()
			if s := r.awaitReason("topic_missing"); s.SnapshotRows == nil || *s.SnapshotRows != 21 {
				t.Errorf("the status does not count 21 rows of the snapshot: %+v", s)
			}
			o.debeziumRows(21, 4, 1)
			o.exec(`delete from out where (payload->>'n')::int in (21, 23)`)
			testkit.Await(t, "a status that names the snapshot and what it waits for", func() bool {
				state, codes := o.snapshotStatus()
				return state == "running" && slices.Contains(codes, "topic_missing") && slices.Contains(codes, "snapshot")
			})
			r.kill()
			testkit.Await(t, "a status that shows the owed snapshot", func() bool {
				state, codes := o.snapshotStatus()
				return state == "owed" && slices.Contains(codes, "no_relay")
			})
			o.createTopic("late")
			r = start()
			r.awaitStream()
			o.debeziumRows(25, 1, 1)
			o.awaitConfirmed()
			if state, codes := o.snapshotStatus(); state != "" || slices.Contains(codes, "gap") {
				t.Errorf("after the snapshot: state %q, findings %v", state, codes)
			}
			r.stop()
			var arrived []int
			for _, rec := range o.read("order") {
				arrived = append(arrived, number(t, rec))
			}
			newer := slices.DeleteFunc(slices.Clone(arrived), func(n int) bool { return n <= 20 })
			if want := []int{22, 24, 21, 22, 23, 24, 25}; !slices.Equal(newer, want) {
				t.Errorf("the newer events arrived as %v, want %v", newer, want)
			}
			for n := 1; n <= 20; n++ {
				if first := slices.Index(arrived, n); first < 0 || slices.Contains(arrived[first+1:], n) {
					t.Errorf("event %d did not arrive exactly once: %v", n, arrived)
				}
			}
			o.noRepeats("late", 1)
		})
	}
}

// TestSnapshotWithoutTables: without walpost's tables the slot stays temporary until the snapshot is delivered, and
// no command takes that for a missing slot.
func TestSnapshotWithoutTables(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := blockedSnapshot(t)
	o.exec(`drop schema walpost cascade`)
	o.must("init", "--checkpoint=false", "--snapshot", "initial")
	r := o.start("--snapshot", "initial")
	r.awaitReason("topic_missing")
	r.awaitSaid("the slot is only temporary")
	if state, codes := o.snapshotStatus(); state != "running" || slices.Contains(codes, "slot_missing") {
		t.Errorf("state %q, findings %v", state, codes)
	}
	o.must("init", "--snapshot", "initial")
	if o.must("recover"); o.slots() != 0 {
		t.Error("a command has created a slot that begins after the temporary one")
	}
	o.createTopic("late")
	r.awaitStream()
	r.stop()
	o.noRepeats("order", 20)
}

// TestSnapshotOwedWithoutSlot: an earlier release was killed during its snapshot, and left the note and no slot.
// recover opens no gap. Once the slot has existed, its loss is one.
func TestSnapshotOwedWithoutSlot(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := blockedSnapshot(t)
	o.exec(`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, epoch, snapshot, next_before, next_lsn)
		select $1, system_identifier, 1, '0/0', '', 1, 'begun', pg_current_xact_id(), pg_current_wal_insert_lsn() from pg_control_system()`, o.slot)
	wantNoGap := func() {
		t.Helper()
		if o.must("recover"); query[int](o, `select count(*) from walpost.gap`) != 0 {
			t.Error("recover has opened a gap")
		}
	}
	wantNoGap()
	r := o.start("--quarantine=false")
	r.awaitReason("topic_missing")
	wantNoGap()
	r.kill()
	o.dropSlot()
	if _, codes := o.snapshotStatus(); !slices.Contains(codes, "slot_missing") {
		t.Errorf("findings %v", codes)
	}
	o.start().wantExit(4, "does not exist", "walpost recover")
}
