package hostile

import (
	"cmp"
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

var (
	fuzz = flag.Duration("fuzz-rows", 0, "how long to write random rows; zero: a few hundred of them")
	seed = flag.Uint64("seed", 0, "of the random rows; zero: another one each time")
)

// strange are pieces of which random texts are made.
var strange = []string{
	"a", "order", "B-2", ".", "..", "__", "_", "/", " ", "é", "🚚", "\n", "\t", "\x1b[2J", "\u009b", "\u202e", "'", `"`, `\`, "{", "}", "$1", "%s", "<b>",
	"null", "id", "tenant_id", "walpost-replay", strings.Repeat("x", 199), strings.Repeat("é", 1024), "0", "-1", "9223372036854775808",
}

// seeded gives the random numbers of a test, and logs the flag that repeats them.
func seeded(t *testing.T) *rand.Rand {
	n := cmp.Or(*seed, rand.Uint64())
	t.Logf("-seed %d", n)
	return rand.New(rand.NewPCG(n, 0))
}

func text(r *rand.Rand) string {
	var b strings.Builder
	for range r.IntN(4) {
		b.WriteString(strange[r.IntN(len(strange))])
	}
	return b.String()
}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// TestRandomRows: what walpost's own table takes, the relay publishes.
func TestRandomRows(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	random := seeded(t)
	types := []string{"order", "B-2", "a.b_c"}
	for _, name := range types {
		r.topic(name, nil)
	}
	r.start("--quarantine-in-a-row", "0")
	taken := map[string]bool{}
	for began, n := time.Now(), 0; n < 600 || time.Since(began) < *fuzz; n++ {
		aggregateType := types[random.IntN(len(types))]
		if random.IntN(4) == 0 {
			if aggregateType = text(random); !strings.ContainsFunc(aggregateType, func(c rune) bool { return c > 'z' || c < '-' || c == '/' }) {
				continue // it may be good, and then there is no topic
			}
		}
		headers := pick(random, `null`, `[1]`, `"x"`, `{}`, `{"a": null, "b": [1, {"c": 2}], "d": "\u001b[2J", "": 1}`, `{"id": 1}`, `{"tenant_id": "x"}`, `{"occurred_at": null}`,
			`{"walpost-x": "1"}`, `{"ce_id": "1"}`, `{"tenant": "x"}`, `{"aggregateVersion": "1"}`, `{"type": "x", "aggregateType": "x", "schemaVersion": "2", "occurredAt": "x"}`)
		args := []any{
			aggregateType, pick(random, "1", text(random)), pick(random, "Created", text(random)), pick[any](random, nil, int64(random.Uint64()), int64(math.MaxInt64)),
			pick(random, `{}`, `null`, `[]`, `"\u0001\u001b"`, `1e400`, `{"n": 1}`), pick(random, "now", "infinity", "-infinity", "9999-01-01", "1969-12-31", "2020-02-29 12:00+05:30"),
			pick[any](random, nil, text(random)), pick[any](random, nil, headers),
		}
		var id string
		err := r.db.QueryRow(t.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, occurred_at, tenant_id, headers)
			values (gen_random_uuid(), $1, $2, $3, $4, $5::text::jsonb, $6::text::timestamptz, $7, $8::text::jsonb) returning event_id::text`, args...).Scan(&id)
		var refused *pgconn.PgError
		if err != nil && (!errors.As(err, &refused) || refused.Code != "23514") { // a CHECK constraint
			t.Fatalf("%q: %v", args, err)
		}
		if err == nil {
			taken[id] = true
		}
	}
	if len(taken) < 20 {
		t.Fatalf("only %d rows were taken", len(taken))
	}
	testkit.Await(t, "the events", func() bool {
		n := int64(0)
		for _, name := range types {
			have, err := topic.Count(t.Context(), r.brokers, r.name+"."+name)
			if err != nil {
				return false
			}
			n += have
		}
		var set int
		if err := r.db.QueryRow(t.Context(), `select count(*) from walpost.quarantine`).Scan(&set); err != nil || set > 0 {
			t.Fatalf("%d events are in quarantine, %v: %+v", set, err, r.refused(1))
		}
		return n >= int64(len(taken))
	})
	for _, name := range types {
		for _, record := range testkit.ReadAll(t, r.brokers, r.name+"."+name) {
			id, _ := record.Header("id")
			if !taken[string(id)] {
				t.Errorf("event %q was never written", id)
			}
			delete(taken, string(id))
			for i, h := range record.Headers {
				for _, other := range record.Headers[:i] {
					if h.Key == other.Key {
						t.Errorf("event %s has two headers %q", id, h.Key)
					}
				}
			}
		}
	}
	if len(taken) > 0 {
		t.Errorf("%d events are missing", len(taken))
	}
	r.stop()
}
