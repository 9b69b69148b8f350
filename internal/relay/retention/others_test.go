package retention

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestOtherReaders: a slot of another tool has to confirm the rows as well.
func TestOtherReaders(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.exec("select pg_create_logical_replication_slot($1, 'pgoutput')", p.slot+"_other")
	p.old("order", 5)
	p.old("order", 1) // stays, as a proof
	p.published()
	for range 2 {
		if r := p.sweep(false); r.Deleted.Rows != 0 || r.Blocked == "" || r.Slow != p.slot+"_other" {
			t.Fatalf("%+v", r)
		}
	}
	p.exec("set synchronous_commit = on")
	p.published() // flushes the WAL
	p.exec("select pg_replication_slot_advance($1, pg_current_wal_lsn())", p.slot+"_other")
	p.old("order", 4)
	p.published()
	if r := p.sweep(false); r.Deleted.Rows != 5 || r.Kept[Last].Rows != 1 || r.Kept[Unpublished].Rows != 4 {
		t.Errorf("%+v", r)
	}
}

// TestReadersOfAnotherServer: walpost's tables came along from another server. What the readers had confirmed there says nothing
// here, and cleanup goes on when they confirm something.
func TestReadersOfAnotherServer(t *testing.T) {
	t.Parallel()
	for name, pair := range map[string]string{
		"its transactions are newer": "'1000000000', '1000000000', '0/1'",
		"its WAL is further":         "'3', '3', 'FFFFFF/0'",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			p.exec("select pg_create_logical_replication_slot($1, 'pgoutput')", p.slot+"_other")
			p.old("order", 5)
			p.old("order", 1) // stays, as a proof
			p.published()
			p.exec("insert into walpost.readers (slot, confirmed_before, next_before, next_lsn) values ($1, "+pair+")", p.slot)
			if r := p.sweep(false); r.Deleted.Rows != 0 || r.Blocked == "" || r.Slow != p.slot+"_other" {
				t.Fatalf("%+v", r)
			}
			p.exec("set synchronous_commit = on")
			p.published() // flushes the WAL
			p.exec("select pg_replication_slot_advance($1, pg_current_wal_lsn())", p.slot+"_other")
			if r := p.sweep(false); r.Deleted.Rows != 5 {
				t.Errorf("%+v", r)
			}
		})
	}
}

// TestLostReader: no program reads from a slot that is lost.
func TestLostReader(t *testing.T) {
	t.Parallel()
	p := placeIn(t, testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "1MB"}}).DSN("postgres"))
	other := p.slot + "_other"
	p.exec("select pg_create_logical_replication_slot($1, 'pgoutput')", other)
	testkit.Await(t, "the loss of the slot", func() (lost bool) {
		p.exec("select pg_logical_emit_message(false, 'filler', repeat('x', 1000000)) from generate_series(1, 20)")
		p.exec("select pg_switch_wal()")
		p.exec("checkpoint")
		err := p.conn.QueryRow(t.Context(), "select wal_status = 'lost' from pg_replication_slots where slot_name = $1", other).Scan(&lost)
		return err == nil && lost
	})
	p.old("order", 5)
	p.published()
	if r := p.sweep(false); r.Deleted.Rows != 5 || r.Slow != "" {
		t.Errorf("%+v", r)
	}
}

// TestRelaysThatHaveLeft: a relay that does not publish the table any more keeps no rows. Where that cannot be told, the
// operator gets to know how to say it.
func TestRelaysThatHaveLeft(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		second string // what differs in its checkpoint
		want   map[Kept]int64
	}{
		"its slot was dropped by an operator":     {`{"kafka_cluster": "k2", "publication": "", "published_before": "3"}`, map[Kept]int64{deletable: 5}},
		"its slot is gone, and it may come again": {`{"kafka_cluster": "k2", "published_before": "3"}`, map[Kept]int64{Unpublished: 5}},
		"it has other tables now":                 {`{"kafka_cluster": "k2", "publication": "{\"Name\": \"p2\", \"Tables\": [{\"OID\": 7}]}", "recent": ["3 public.outbox_events"]}`, map[Kept]int64{deletable: 5}},
		"nothing tells what it has published":     {`{"kafka_cluster": "k2", "published_before": null}`, map[Kept]int64{Unpublished: 5}},
		"it may be in a copy":                     {`{"kafka_cluster": "k2", "in_doubt": "another relay runs"}`, map[Kept]int64{Unpublished: 5}},
		"it had the table, and it is taken out":   {`{"kafka_cluster": "k2", "publication": "{\"Name\": \"p2\", \"Tables\": [{\"OID\": %d}]}"}`, map[Kept]int64{Unpublished: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			p.old("order", 5)
			p.published()
			if strings.Contains(test.second, "%d") {
				test.second = fmt.Sprintf(test.second, p.tables()[0].Def.OID)
			}
			p.exec("insert into walpost.checkpoint select r.* from walpost.checkpoint c, jsonb_populate_record(c, '{\"slot\": \"second\"}' || $1::jsonb) r", test.second)
			r := p.sweep(false)
			if diff := cmp.Diff(test.want, counts(r)); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
			if hint := r.Fix.String() + r.Idle.String(); r.Deleted.Rows == 0 && !strings.Contains(hint, "delete from walpost.checkpoint where slot = 'second'") {
				t.Errorf("%s: %s", r.Blocked, hint)
			}
		})
	}
}

// TestGapsOfRelaysThatHaveLeft: a gap keeps rows, whichever relay is to fill it. The operator gets to know how to end that.
func TestGapsOfRelaysThatHaveLeft(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	must.OK(t, checkpoint.NoteGap(t.Context(), p.conn, "second", checkpoint.Gap{From: 1, Reason: checkpoint.SlotMissing, PublishedBefore: "3"}))
	const hint = `"walpost status --slot second"`
	if r := p.sweep(false); r.Kept[InGap] == nil || !strings.Contains(r.Gap.String(), hint) {
		t.Errorf("%+v", r)
	}
	p.exec("update walpost.gap set slot = 'second.poll'") // a cursor
	if r := p.sweep(false); !strings.Contains(r.Gap.String(), `"walpost status --source poll --slot second"`) {
		t.Errorf("%+v", r)
	}
	p.exec("update walpost.gap set slot = 'second', requested_at = now()") // its relay was to begin
	if r := p.sweep(false); !strings.Contains(r.Blocked, "slot second") || !strings.Contains(r.Fix.String(), hint) {
		t.Errorf("%+v", r)
	}
}

// TestPaddedIDs: the relay publishes an id of type char(n) with its spaces.
func TestPaddedIDs(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.exec("alter table outbox_events add column code char(4)")
	p.old("order", 4)
	p.exec("alter table outbox_events disable trigger user")
	p.exec("update outbox_events set code = 'a' || aggregate_id")
	p.published()
	p.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ($1, 'refused', '0/0', 1, gen_random_uuid(), '', null, 'a2  ', '', '', 0, false, '[]', now())`, p.slot)
	for _, held := range []string{"a3", "a4  "} { // as an operator writes it, and as Kafka has it
		if _, err := checkpoint.AddRetentionHold(t.Context(), p.conn, checkpoint.RetentionHold{AggregateType: "order", Aggregate: held}); err != nil {
			t.Fatal(err)
		}
	}
	tables := p.tables()
	tables[0].ID, tables[0].AggregateID = "code", "code"
	results, err := p.sweeper(false).Sweep(t.Context(), tables)
	must.OK(t, err)
	if diff := cmp.Diff(map[Kept]int64{deletable: 1, Quarantined: 1, Held: 2}, counts(results[0])); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	var sum int64
	if err := p.conn.QueryRow(t.Context(), "select id_sum from walpost.cleaned").Scan(&sum); err != nil || uint64(sum) != Hash([]byte("a1  ")) {
		t.Errorf("the ledger has another id than Kafka: %v", err)
	}
}

// TestQuarantineWithoutIDs: records without the header id do not tell which rows they are of. Where events have one, they are changes of
// other tables.
func TestQuarantineWithoutIDs(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	p.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ($1, 'refused', '0/0', 1, gen_random_uuid(), '', null, '', 'public.outbox_events', 'order', 0, false, '[]', now())`, p.slot)
	if diff := cmp.Diff(map[Kept]int64{deletable: 5}, counts(p.sweep(true))); diff != "" {
		t.Errorf("events have ids (-want +got):\n%s", diff)
	}
	p.noID = true
	if diff := cmp.Diff(map[Kept]int64{Quarantined: 5}, counts(p.sweep(false))); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	p.exec("update walpost.quarantine set state = 'published'")
	if diff := cmp.Diff(map[Kept]int64{deletable: 5}, counts(p.sweep(false))); diff != "" {
		t.Errorf("it is published (-want +got):\n%s", diff)
	}
}

// TestTurns: a relay that waits comes before the one that has just cleaned up.
func TestTurns(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	first, second := p.sweeper(false), p.sweeper(false)
	second.Conn = testkit.Connect(t, p.dsn)
	must.OK(t, first.AwaitTurn(t.Context(), time.Minute))
	turn := make(chan error)
	go func() { turn <- second.AwaitTurn(t.Context(), time.Minute) }()
	testkit.Await(t, "one that waits", func() (waits bool) {
		err := p.conn.QueryRow(t.Context(), "select exists (select from pg_locks where pid = $1 and not granted)", second.Conn.PgConn().PID()).Scan(&waits)
		return err == nil && waits
	})
	if _, err := first.Sweep(t.Context(), p.tables()); err != nil {
		t.Fatal(err)
	}
	must.OK(t, <-turn)
	// It does not get it again at once. It may try without after that time.
	must.OK(t, first.AwaitTurn(t.Context(), time.Millisecond))
	var both bool
	if err := p.conn.QueryRow(t.Context(), "select exists (select from pg_locks where locktype = 'advisory' and granted and pid = pg_backend_pid())").Scan(&both); err != nil || both {
		t.Errorf("both have the turn: %t, %v", both, err)
	}
}
