package checkpoint_test

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

var benchmarkEvents = flag.Int("quarantine-events", 100_000, "number of events in BenchmarkFullQuarantine")

// BenchmarkFullQuarantine measures how long it takes to fill a quarantine with events that wait for their topic, to read
// it as a starting relay does, and to empty it. Run it with -benchtime 1x.
func BenchmarkFullQuarantine(b *testing.B) {
	const batchSize, releaseSize = 500, 2000
	ctx, events := b.Context(), *benchmarkEvents
	payload := bytes.Repeat([]byte("0123456789"), 20)
	var fill, read, empty time.Duration
	for b.Loop() {
		dsn := testkit.Postgres(b, 0).NewDB(b)
		testkit.Exec(b, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
		s := checkpoint.NewStore(resultOf(pg.ParseDSN(dsn))(b), "orders", "walpost/bench")
		resultOf(s.Claim(ctx, checkpoint.Checkpoint{SystemID: "7000"}, "bench"))(b)

		for first := 0; first < events; first += batchSize {
			batch := make([]checkpoint.Quarantined, min(batchSize, events-first))
			for i := range batch {
				n := first + i + 1
				id := fmt.Sprintf("00000000-0000-4000-8000-%012x", n)
				digest := sha256.Sum256([]byte(id))
				batch[i] = checkpoint.Quarantined{
					State: checkpoint.StateTopic, Commit: pglogrepl.LSN(n * 16), Ordinal: 1, Digest: [16]byte(digest[:16]),
					Reason: "UNKNOWN_TOPIC_OR_PARTITION", EventID: id, Table: "public.outbox", Topic: "orders", Partition: -1,
					Key: fmt.Append(nil, n%1000), Value: payload, Time: time.Now(), Committed: time.Now(),
					Headers: []checkpoint.Header{{Name: "id", Value: []byte(id)}, {Name: "event_type", Value: []byte("Created")}},
				}
			}
			start := time.Now()
			must.OK(b, s.Keep(ctx, batch))
			fill += time.Since(start)
		}
		end := pglogrepl.LSN(events*16 + 8)
		must.OK(b, s.Save(ctx, checkpoint.Checkpoint{SystemID: "7000", LSN: end}, false))

		start := time.Now()
		open := len(resultOf(s.InQuarantine(ctx, end))(b).Open)
		read += time.Since(start)

		start = time.Now()
		published := 0
		for {
			list, all, err := s.Release(ctx, []checkpoint.Group{{Topic: "orders", All: true}}, releaseSize)
			must.OK(b, err)
			must.OK(b, s.Published(ctx, idsOf(list), "published"))
			if published += len(list); all {
				break
			}
		}
		empty += time.Since(start)
		s.Close(ctx)
		if open != events || published != events {
			b.Fatalf("read %d and published %d of %d events", open, published, events)
		}
	}
	b.ReportMetric(fill.Seconds()/float64(b.N), "fill-s")
	b.ReportMetric(read.Seconds()/float64(b.N), "read-s")
	b.ReportMetric(empty.Seconds()/float64(b.N), "empty-s")
	b.ReportMetric(0, "ns/op")
}
