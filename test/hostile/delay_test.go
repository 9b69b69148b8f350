package hostile

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestOthersPassHostileRows: a table that takes anything gets random hostile rows. After each one, an event
// of another aggregate has to arrive. The log says how long that took at most; time fails no test.
// In every second round, a row comes only when the large ones before it are in quarantine.
func TestOthersPassHostileRows(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.dropChecks()
	testkit.CreateTopicSpec(t, r.brokers, topic.Spec{Name: r.name + ".order", Partitions: 1})
	r.start("--quarantine-in-a-row", "0", "--quarantine-max-bytes", "64GiB")
	r.event("order", "healthy", 10)
	r.arrived("order", 1)

	random, large := seeded(t), 0
	longest := [2][]time.Duration{make([]time.Duration, len(hostileRows)), make([]time.Duration, len(hostileRows))}
	for began, n := time.Now(), 0; n < 2*len(hostileRows) || time.Since(began) < *fuzz; n++ {
		kind, alone := n%len(hostileRows), n/len(hostileRows)%2
		row := hostileRow{aggregateType: "order", payload: `{}`, headers: `{}`}
		hostileRows[kind].spoil(&row, random)
		if alone == 1 {
			r.awaitKept(large, `key like 'large %'`)
		}
		key := fmt.Sprint(n, "-", text(random))
		if len(row.payload) > 100 {
			key, large = "large "+key, large+1
		}
		r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, headers)
			values (gen_random_uuid(), $1, $2, 'Created', $3::text::jsonb, now(), $4::text::jsonb)`, row.aggregateType, key, row.payload, row.headers)
		r.event("order", "healthy", 10)
		committed := time.Now()
		r.arrived("order", n+2)
		longest[alone][kind] = max(longest[alone][kind], time.Since(committed))
	}
	for _, record := range r.arrived("order", 1) {
		if string(record.Key) != "healthy" {
			t.Errorf("the hostile row of aggregate %.40q was published", record.Key)
		}
	}
	for kind, row := range hostileRows {
		t.Logf("%6d ms at most alone, %6d ms right after another one, behind %s", longest[1][kind].Milliseconds(), longest[0][kind].Milliseconds(), row.what)
	}
	r.stop()
}

type hostileRow struct{ aggregateType, payload, headers string }

// hostileRows are ways to make a row that Kafka does not get.
var hostileRows = []struct {
	what  string
	spoil func(*hostileRow, *rand.Rand)
}{
	{"a type that names no topic", func(row *hostileRow, r *rand.Rand) { row.aggregateType = text(r) + " " + text(r) }},
	{"a topic that does not exist", func(row *hostileRow, r *rand.Rand) { row.aggregateType = fmt.Sprint("t", r.Uint32()) }},
	{"forged or broken headers", func(row *hostileRow, r *rand.Rand) {
		row.headers = pick(r, `[1]`, `"x"`, `{"id": 1}`, `{"walpost-replay": "1"}`)
	}},
	{"2 to 12 MB, which Kafka refuses", func(row *hostileRow, r *rand.Rand) { row.payload = padding(2e6 + r.IntN(10e6)) }},
	{"2 to 12 MB for a topic that does not exist", func(row *hostileRow, r *rand.Rand) {
		row.aggregateType, row.payload = fmt.Sprint("t", r.Uint32()), padding(2e6+r.IntN(10e6))
	}},
	{"13 to 20 MB, which the relay does not read", func(row *hostileRow, r *rand.Rand) { row.payload = padding(13e6 + r.IntN(7e6)) }},
	{"1 to 3 million JSON values", func(row *hostileRow, r *rand.Rand) {
		row.payload = "[" + strings.Repeat("0,", 1e6+r.IntN(2e6)) + "1]"
	}},
	{"numbers that print as 2 to 20 MB", func(row *hostileRow, r *rand.Rand) {
		row.payload = "[" + strings.Repeat("1e131071,", 16+r.IntN(136)) + "1]"
	}},
}

func padding(size int) string { return `{"pad": "` + strings.Repeat("x", size) + `"}` }
