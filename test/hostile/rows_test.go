package hostile

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestLargeRows: a row that is larger than the memory of the relay stops nothing but its own
// aggregate, is kept as it came, and one that is too large for the settings can be published
// once they are others.
func TestLargeRows(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			largeRows(t, newRig(t, "--source", source))
		})
	}
}

func largeRows(t *testing.T, r *rig) {
	r.exec(`alter table outbox_events drop constraint outbox_events_payload_check`)
	r.topic("doc", map[string]string{"max.message.bytes": "30000000"})
	r.start()
	r.event("doc", "a", 10)
	r.event("doc", "huge", 110_000_000)
	r.event("doc", "huge", 10)
	r.event("doc", "large", 14_000_000)
	r.event("doc", "b", 11_500_000) // the largest row that is read at all
	r.event("doc", "b", 10)
	r.arrived("doc", 3)
	list := r.refused(2)
	if list[0].Key != "huge" || list[0].Reason != "row_too_large" || list[0].EventID == "" || list[0].Behind != 1 || list[1].Key != "large" {
		t.Fatalf("in quarantine: %+v", list)
	}
	r.stop()

	r.start("--max-event-bytes", "20MiB")
	r.must("quarantine", "retry", strconv.FormatInt(list[1].ID, 10))
	records := r.arrived("doc", 4)
	var last struct{ Of, Pad string }
	for _, record := range records {
		if err := json.Unmarshal(record.Value, &last); err == nil && last.Of == "large" {
			break
		}
	}
	if last.Of != "large" || last.Pad != strings.Repeat("x", 14_000_000) {
		t.Errorf("the event of 14 MB is not as it was written: of %q, %d bytes", last.Of, len(last.Pad))
	}
	r.must("quarantine", "discard", strconv.FormatInt(list[0].ID, 10), "--reason", "test")
	r.arrived("doc", 5)
	testkit.Await(t, "the end of the pieces of rows", func() bool {
		var left int
		err := r.db.QueryRow(t.Context(), `select count(*) from walpost.quarantine_part`).Scan(&left)
		return err == nil && left == 0
	})
}

// TestManyBadRows: a table that takes anything gets a thousand rows that make no event, and as
// many that Kafka refuses, each in one statement. The events of other applications do not wait for them.
func TestManyBadRows(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.exec(`alter table outbox_events drop constraint outbox_events_aggregate_type_check`)
	r.topic("order", map[string]string{"max.message.bytes": "2000"})
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	const insert = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), $1, 'bad ' || n, 'Created', jsonb_build_object('pad', repeat('x', $2)), now() from generate_series(1, 500) n`
	r.exec(insert, "no topic", 10)
	r.event("order", "b", 10)
	r.arrived("order", 2)
	r.exec(insert, "order", 3000)
	r.event("order", "c", 10)
	r.arrived("order", 3)
	r.stop()
}

// TestLargestEvent: an event of almost relay.max_event_bytes is read as a whole. That Kafka
// refuses it, and that the relay is stopped meanwhile, takes no more memory than there is.
func TestLargestEvent(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("doc", nil)
	r.start()
	r.event("doc", "large", 12_500_000)
	r.event("doc", "b", 10)
	r.arrived("doc", 1)
	if list := r.refused(1); list[0].Key != "large" || list[0].Reason != "MESSAGE_TOO_LARGE" {
		t.Fatalf("in quarantine: %+v", list)
	}
	r.stop()
	var whole bool
	err := r.db.QueryRow(t.Context(), `select value = convert_to(payload::text, 'UTF8') and not exists (select from walpost.quarantine_part)
		from walpost.quarantine join outbox_events e on e.event_id::text = quarantine.event_id`).Scan(&whole)
	if err != nil || !whole {
		t.Errorf("what is kept is not the payload: %v", err)
	}
}

// TestLargestRowsInARow: several rows of almost relay.max_event_bytes come at once. The memory is enough,
// whichever column is the large one.
func TestLargestRowsInARow(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	const large = `repeat('x', 12500000)`
	for name, values := range map[string]string{
		"payload":    `'doc', n::text, 'Created', to_jsonb(` + large + `), null`,
		"no event":   `'no topic', n::text, 'Created', to_jsonb(` + large + `), null`,
		"key":        `'doc', n || ` + large + `, 'Created', '{}', null`,
		"event type": `'doc', n::text, repeat(e'\x01', 12000000), '{}', null`,
		"headers":    `'doc', n::text, 'Created', '{}', ('{"a": [' || repeat('1e-16383,', 750) || '1]}')::jsonb`,
	} {
		for _, source := range []string{"slot", "poll"} {
			t.Run(source+": "+name, func(t *testing.T) {
				r := newRig(t, "--source", source)
				r.dropChecks()
				r.topic("doc", nil)
				r.start()
				r.exec(`insert into outbox_events (event_id, occurred_at, aggregate_type, aggregate_id, event_type, payload, headers)
					select gen_random_uuid(), now(), ` + values + ` from generate_series(1, 5) n`)
				r.event("doc", "healthy", 10)
				r.arrived("doc", 1)
				r.refused(5)
				r.stop()
			})
		}
	}
}

// TestLargestMessagesInARow: the same for logical messages whose base64 has an escape, as PHP writes it.
func TestLargestMessagesInARow(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t, "--source", "message")
	r.topic("doc", nil)
	r.start()
	const emit = `select pg_logical_emit_message(true, 'outbox', format('{"event_id": "%s", "aggregate_type": "doc", "aggregate_id": "%s", "event_type": "Created",
		"occurred_at": "2026-12-02T05:14:00Z", "payload_base64": "\/AAA%s"}', gen_random_uuid(), gen_random_uuid(), repeat('AAAA', $1))) from generate_series(1, $2)`
	r.exec(emit, 3_140_000, 5)
	r.exec(emit, 1, 1)
	r.arrived("doc", 1)
	r.refused(5)
	r.stop()
}

// TestLargeRowThatMakesNoEvent: it is kept in pieces, and is whole when an operator gives it a topic. When the
// relay finds it in the table again, it is the same event.
func TestLargeRowThatMakesNoEvent(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			r := newRig(t, "--source", source)
			r.dropChecks()
			r.topic("doc", map[string]string{"max.message.bytes": "30000000"})
			r.start()
			r.event("no topic", "large", 2_000_000)
			list := r.refused(1)
			r.stop()
			if source == "slot" {
				r.exec(`select pg_drop_replication_slot($1)`, r.name)
				r.must("init")
			}
			r.start()
			r.event("doc", "a", 10)
			r.arrived("doc", 1)
			if again := r.refused(1); len(again) != 1 {
				t.Errorf("in quarantine: %+v", again)
			}
			r.must("quarantine", "replace", strconv.FormatInt(list[0].ID, 10), "--to-topic", r.name+".doc", "--reason", "test")
			want := `{"of": "large", "pad": "` + strings.Repeat("x", 2_000_000) + `"}`
			if !slices.ContainsFunc(r.arrived("doc", 2), func(r topic.Record) bool { return string(r.Value) == want }) {
				t.Error("the event is not as it was written")
			}
			r.stop()
		})
	}
}

// TestLargeRowDiscardedByMistake: its pieces stay, so that a retry brings it back.
func TestLargeRowDiscardedByMistake(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("doc", map[string]string{"max.message.bytes": "30000000"})
	r.start("--topics-allow", "other")
	r.event("doc", "large", 2_000_000)
	number := strconv.FormatInt(r.refused(1)[0].ID, 10)
	r.must("quarantine", "discard", number, "--reason", "a mistake")
	r.stop()
	r.start()
	r.event("doc", "a", 10)
	r.arrived("doc", 1)
	r.must("quarantine", "retry", number)
	if !slices.ContainsFunc(r.arrived("doc", 2), func(r topic.Record) bool { return len(r.Value) > 2_000_000 }) {
		t.Error("the event is not whole")
	}
	r.stop()
}

// unprintable is small in the table, and has more than a gigabyte when PostgreSQL prints it.
const unprintable = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
	values (gen_random_uuid(), 'order', 'unprintable', 'Created', ('[' || repeat('1e131071,', 9000) || '1]')::jsonb, now())`

// TestRowsOfAGap: what cannot be an event keeps nothing else of a lost slot's gap from Kafka.
func TestRowsOfAGap(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.exec(`alter table outbox_events drop constraint outbox_events_payload_check`)
	r.topic("order", map[string]string{"max.message.bytes": "30000000"})
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.stop()
	r.exec(`select pg_drop_replication_slot($1)`, r.name)
	r.event("order", "large", 14_000_000)
	r.exec(unprintable)
	r.event("order", "b", 10)
	r.event("order", "c", 10)
	r.must("init")
	r.start()
	r.arrived("order", 3)
	list := r.refused(2)
	if list[0].Key != "large" || list[0].Reason != "row_too_large" || list[0].EventID == "" || list[1].Key != "unprintable" || list[1].Reason != "row_too_large" {
		t.Fatalf("in quarantine: %+v", list)
	}
	r.event("order", "d", 10)
	r.arrived("order", 4)
	r.stop()

	r.start("--max-event-bytes", "20MiB")
	r.must("quarantine", "retry", strconv.FormatInt(list[0].ID, 10))
	records := r.arrived("order", 5)
	if !slices.ContainsFunc(records, func(r topic.Record) bool { return len(r.Value) > 14_000_000 }) {
		t.Error("the event of 14 MB is not there")
	}
}

// TestPassingAnUnprintableRow follows the hint: what else the transaction had stays visible until it
// is published, and the other commands skip the row.
func TestPassingAnUnprintableRow(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.exec(`alter table outbox_events drop constraint outbox_events_payload_check`)
	r.topic("order", nil)
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.exec(`begin`)
	r.exec(unprintable)
	r.event("order", "b", 10)
	r.event("order", "c", 10)
	r.exec(`commit`)
	var hint []string
	testkit.Await(t, "the hint", func() bool {
		hint = regexp.MustCompile(`walpost (slot advance [^"\\]*--leave-gap)`).FindStringSubmatch(r.relay.Log())
		return hint != nil
	})
	r.stop()
	r.must(strings.Fields(hint[1])...)
	r.start()
	if stdout, _, err := r.run("status"); err == nil || !strings.Contains(stdout, "gap") {
		t.Errorf("nothing says that events are missing: %v\n%s", err, stdout)
	}
	if stdout, stderr, err := r.run("recover"); err == nil || !strings.Contains(stderr, "1 event went into quarantine") {
		t.Fatalf("recover does not say that Kafka lacks the row: %v\n%s%s", err, stdout, stderr)
	}
	r.arrived("order", 3)
	if list := r.refused(1); list[0].Key != "unprintable" || list[0].EventID == "" {
		t.Errorf("in quarantine: %+v", list)
	}
	if stdout, stderr, err := r.run("verify", "--settle", "1s"); err != nil {
		t.Errorf("verify: %v\n%s%s", err, stdout, stderr)
	}
	r.must("replay", "--from", "1h", "--without-quarantined")
	r.arrived("order", 6)
	r.stop()
}

// TestPolledRowsThatPrintLarge: rows that are small in a table that is polled, and larger than the memory or than PostgreSQL can print,
// are set aside, and the others flow.
func TestPolledRowsThatPrintLarge(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t, "--source", "poll")
	r.exec(`alter table outbox_events drop constraint outbox_events_payload_check`)
	r.topic("order", nil)
	r.start()
	r.exec(`begin`)
	r.exec(strings.NewReplacer("9000", "300", "unprintable", "large").Replace(unprintable))
	r.exec(unprintable)
	r.event("order", "a", 10)
	r.exec(`commit`)
	r.arrived("order", 1)
	list := r.refused(2)
	for i, key := range []string{"large", "unprintable"} {
		if list[i].Key != key || list[i].Reason != "row_too_large" || list[i].EventID == "" {
			t.Errorf("in quarantine: %+v", list[i])
		}
	}
	r.stop()
}

// TestQuarantineOfZeros: small rows that are large when they are printed do not fill the quarantine.
func TestQuarantineOfZeros(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.exec(`alter table outbox_events drop constraint outbox_events_payload_check`)
	r.topic("order", nil)
	r.start("--quarantine-max-bytes", "64MiB")
	for _, id := range []string{"1", "2", "3"} {
		r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'order', $1, 'Created', ('[' || repeat('1e131071,', 300) || '1]')::jsonb, now())`, id)
	}
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.refused(3)
	r.stop()
}
