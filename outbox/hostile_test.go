package outbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// random is a text that does not compress, of n characters of four bytes each.
func random(n int) string {
	r := rand.New(rand.NewPCG(1, 2))
	var b strings.Builder
	for range n {
		b.WriteRune(0x20000 + r.Int32N(0xa6d0))
	}
	return b.String()
}

// records are events that a table takes: walpost's own of an older version, or another application's.
func records() map[string]Record {
	return map[string]Record{"an id of 4 kB": {Key: []byte(random(1024))}, "an id of 1 MB": {Key: []byte(random(250_000))},
		"an id that is no text": {Key: []byte{0, 0, 0xff}}, "an id that is JSON of nothing": {Key: []byte(`""`)}, "an id that is JSON of NUL": {Key: []byte(`"\u0000"`)}, "no id": {},
	}
}

// strangeHeaders are values that a column can have, beside those that events usually have.
var strangeHeaders = map[string][]string{
	"id":                {"00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"},
	"aggregate_version": {"9223372036854775807", "9223372036854775806", "-9223372036854775808", "-1", "0", "99999999999999999999", "x", ""},
	"schema_version":    {"-1", "0", "2147483647", "99999999999", "x"},
	"occurred_at":       {"290000-01-01 00:00:00+00", "infinity", "2026-02-31 00:00:00+00", "x"},
	"aggregate_type":    {random(200), `"\u0000"`, ""},
	"event_type":        {random(300_000), `"\u0000"`, ""},
	"tenant_id":         {random(300_000), `"\u0000"`},
}

// TestVersionFarAhead: a consumer that wants version 1 first does not take a forged one for the
// beginning of an aggregate.
func TestVersionFarAhead(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{FirstVersion: FirstOne})
	for _, version := range []int64{1<<63 - 2, 1, 2} {
		if r, err := c.Process(b.ctx, message("a", version), effect("billing")); err != nil || (r.Outcome == Applied) != (version < 3) {
			t.Errorf("version %d: %s, %v", version, r.Outcome, err)
		}
	}
}

// TestNoEventStopsAPartition: whatever an event has in its columns, each consumer can apply it, or
// park it when its handler refuses it, and those of other aggregates go on.
func TestNoEventStopsAPartition(t *testing.T) {
	t.Parallel()
	b := setup(t)
	// A floor makes the function look at times.
	b.exec(`insert into consumer_floors select name, '2000-01-01' from unnest(array['refusing', 'applying', 'other']) name`)
	all := records()
	for name, values := range strangeHeaders {
		for i, v := range values {
			all[fmt.Sprintf("%s %d: %.30q", name, i, v)] = Record{Key: []byte("a"), Value: []byte(name + "\x00" + v)}
		}
	}
	refusing, applying, other := b.consumer(ConsumerOptions{Name: "refusing"}), b.consumer(ConsumerOptions{Name: "applying"}), b.consumer(ConsumerOptions{Name: "other"})
	for _, what := range slices.Sorted(maps.Keys(all)) {
		for _, version := range []string{"", "1", "5"} {
			rec := all[what]
			rec.Topic = "outbox.event.order"
			headers := map[string]string{"id": uuid.NewString(), "aggregate_type": what, "event_type": "moved", "occurred_at": "2026-01-01 00:00:00+00"}
			if version != "" {
				headers["aggregate_version"] = version
			}
			if name, value, changed := strings.Cut(string(rec.Value), "\x00"); changed {
				headers[name] = value
			}
			rec.Value = []byte("{}")
			m, err := Parse(rec, func(yield func(string, []byte) bool) {
				yield("a\x00b", nil)
				for k, v := range headers {
					if !yield(k, []byte(v)) {
						return
					}
				}
			})
			if err != nil {
				t.Errorf("%s, version %q: %v", what, version, err)
				continue
			}
			var seen string
			if r, err := refusing.Process(b.ctx, m, func(_ context.Context, _ pgx.Tx, m Message) error {
				seen = m.AggregateID
				return Permanent(errors.New("refused"))
			}); err != nil || r.Outcome == Applied {
				t.Errorf("%s, version %q: a handler that refuses it: %s, %.300v", what, version, r.Outcome, err)
			}
			if _, err := refusing.Resume(b.ctx, func(_ context.Context, _ pgx.Tx, m Message) error {
				if seen != "" && m.AggregateID != seen {
					return Permanent(fmt.Errorf("the aggregate was %.60q, and is %.60q", seen, m.AggregateID))
				}
				return nil
			}, ParkedFilter{ID: m.ID}); err != nil {
				t.Errorf("%s, version %q: resume: %.300v", what, version, err)
			}
			if r, err := applying.Process(b.ctx, m, effect("applying")); err != nil {
				t.Errorf("%s, version %q: %s, %.300v", what, version, r.Outcome, err)
			}
			var names []string
			var values [][]byte
			for k, v := range headers {
				names = append(names, k)
				values = append(values, []byte(v))
			}
			// Twice, and first after a gap, so that it is kept.
			for range 2 {
				if err := b.try(`select receive_record('other', $1, 0, 0, $2, $3, $4, $5, null)`, rec.Topic, rec.Key, rec.Value, names, values); err != nil {
					t.Errorf("%s, version %q: receive_record: %.300v", what, version, err)
				}
			}
		}
	}
	// What the function has kept, one in Go takes on.
	if r, err := other.Resume(b.ctx, effect("other"), ParkedFilter{}); err != nil || r.Waiting == 0 {
		t.Errorf("%+v, %v", r, err)
	}
	// The records with a strange id share it between their versions.
	b.expect("", `select coalesce(string_agg(left(error, 300), E'\n'), '') from parked_events where error not in ('refused', '', $1)`, errReused.Error())
}
