package checkpoint_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// BenchmarkMissingTopic tells what it costs PostgreSQL, in bytes of WAL, that an event waits
// for its topic: beside what the application writes for it, to keep it, and to let it go.
func BenchmarkMissingTopic(b *testing.B) {
	for i, size := range []int{200, 1000, 4000, 200, 1000, 4000} {
		byReference := i >= 3
		b.Run(fmt.Sprintf("payload=%d,reference=%t", size, byReference), func(b *testing.B) {
			dsn := testkit.Postgres(b, 0).NewDB(b)
			table, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Guard | outbox.Table, Table: "public.outbox_events", Payload: "json"})
			must.OK(b, err)
			testkit.Exec(b, dsn, append(table, checkpoint.Statements()...)...)
			db, s := testkit.Connect(b, dsn), checkpoint.NewStore(testkit.Connect(b, dsn).Config(), "orders", "walpost/bench")
			b.Cleanup(func() { s.Close(b.Context()) })
			_, err = s.Claim(b.Context(), checkpoint.Checkpoint{SystemID: "7000"}, "bench")
			must.OK(b, err)
			wal := func() (at int64) {
				must.OK(b, db.QueryRow(b.Context(), `select (pg_current_wal_insert_lsn() - '0/0')::bigint`).Scan(&at))
				return at
			}
			const batch = 500
			random := make([]byte, size/2)
			events := make([]checkpoint.Quarantined, batch)
			s.UseOutbox(func(_ context.Context, _ *pgx.Conn, _ []string, each func(string, []byte)) error {
				for i := range events {
					each(events[i].EventID, events[i].Value)
				}
				return nil
			}, byReference, func(err error) { b.Error(err) })
			var written, kept, released int64
			n := 0
			for b.Loop() {
				before := wal()
				for i := range events {
					n++
					for j := range random {
						random[j] = byte(rand.Uint32())
					}
					payload := fmt.Sprintf(`{"n": "%s"}`, hex.EncodeToString(random))
					id := fmt.Sprintf("%08x-0000-4000-8000-%012x", size, n)
					_, err := db.Exec(b.Context(), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
						values ($1, 'order', $2, 'Created', $3, now())`, id, fmt.Sprint(n%1000), payload)
					must.OK(b, err)
					events[i] = checkpoint.Quarantined{
						State: checkpoint.StateTopic, Commit: pglogrepl.LSN(n * 16), Ordinal: 1, Digest: [16]byte(bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 8)),
						Reason: "UNKNOWN_TOPIC_OR_PARTITION", EventID: id, Table: "public.outbox_events", Topic: "outbox.event.order", Partition: -1,
						Key: []byte(fmt.Sprint(n % 1000)), Value: []byte(payload), Time: time.Now(),
						Headers: []checkpoint.Header{{Name: "id", Value: []byte(id)}, {Name: "aggregate_type", Value: []byte("order")}, {Name: "event_type", Value: []byte("Created")}, {Name: "schema_version", Value: []byte("1")},
							{Name: "occurred_at", Value: []byte("2026-01-02 03:04:05.123456+00")}},
					}
				}
				inserted := wal()
				must.OK(b, s.Keep(b.Context(), events))
				there := wal()
				must.OK(b, s.Save(b.Context(), checkpoint.Checkpoint{SystemID: "7000", LSN: pglogrepl.LSN(n*16 + 8)}, false))
				list, _, err := s.Release(b.Context(), []checkpoint.Group{{Topic: "outbox.event.order", All: true}}, batch)
				must.OK(b, err)
				ids := make([]int64, len(list))
				for i := range list {
					ids[i] = list[i].ID
				}
				must.OK(b, s.Published(b.Context(), ids, "published"))
				written, kept, released = written+inserted-before, kept+there-inserted, released+wal()-there
			}
			b.ReportMetric(float64(written)/float64(n), "outbox-B/event")
			b.ReportMetric(float64(kept)/float64(n), "kept-B/event")
			b.ReportMetric(float64(released)/float64(n), "released-B/event")
			b.ReportMetric(0, "ns/op")
		})
	}
}
