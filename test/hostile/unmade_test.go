package hostile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// escaped are the values of a row of almost relay.max_event_bytes, which doubles each time that it is written as JSON.
const escaped = `'doc', n::text, 'Created', to_jsonb(repeat('"', 6000000)), null`

// TestLargestRowsOfAGap: such rows make no event, and the relay reads them from the table. They stay there until a retry.
func TestLargestRowsOfAGap(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.topic("doc", map[string]string{"max.message.bytes": "30000000"})
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.stop()
	r.exec(`select pg_drop_replication_slot($1)`, r.name)
	r.exec(fmt.Sprintf(insertMany, escaped, 3))
	r.event("order", "b", 10)
	r.must("init")
	r.start("--topics-allow", r.name+".order")
	r.arrived("order", 2)
	r.awaitKept(3, `is_row`)
	r.said("gap backfilled") // or the next relay would start the backfill over
	r.stop()

	r.start()
	r.must("quarantine", "retry", "--all")
	want := `"` + strings.Repeat(`\"`, 6000000) + `"`
	if slices.ContainsFunc(r.arrived("doc", 3), func(r topic.Record) bool { return string(r.Value) != want }) {
		t.Error("an event is not as it was written")
	}
	r.stop()
}

// TestLargestRowsFillTheQuarantine: such rows make no event, and there is no room for them. They are kept when there is.
func TestLargestRowsFillTheQuarantine(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start("--topics-allow", "*.order", "--quarantine-max-bytes", "1MiB")
	r.exec(fmt.Sprintf(insertMany, `'doc', n::text, 'Created', to_jsonb(repeat('"', 5000000) || (select string_agg(md5(i::text), '') from generate_series(1, 50000) i)), null`, 4))
	r.event("order", "a", 10)
	r.said("the quarantine is full")
	r.measure()
	r.kill()
	r.start("--topics-allow", "*.order")
	r.arrived("order", 1)
	r.awaitKept(4, `is_row`)
	r.stop()
}

// TestLargestEventsFromTheTable: events of almost relay.max_event_bytes are published for a gap. The relay is killed then,
// and the next one looks for them in Kafka, where they are in several partitions.
func TestLargestEventsFromTheTable(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	const events = 6
	r := newRig(t)
	r.topic("order", nil)
	r.topic("doc", map[string]string{"max.message.bytes": "30000000"})
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.stop()
	r.exec(`select pg_drop_replication_slot($1)`, r.name)
	r.exec(fmt.Sprintf(insertMany, `'doc', n::text, 'Created', to_jsonb(repeat('x', 12500000)), null`, events))
	r.must("init")
	r.start()
	r.arrived("doc", events)
	r.measure()
	r.kill()

	r.event("order", "b", 10)
	r.start()
	r.arrived("order", 2)
	if got := r.arrived("doc", events); len(got) != events {
		t.Errorf("%d records of %d events", len(got), events)
	}
	r.stop()
}
