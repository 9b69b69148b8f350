package outbox

import (
	"context"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// BenchmarkPgBouncer reports PostgreSQL's CPU time for each event behind PgBouncer, with and without prepared statements.
// The textbook transaction inserts the event's id and its effect. The server must run on Linux.
func BenchmarkPgBouncer(t *testing.B) {
	for _, mode := range bouncerModes[:2] {
		t.Run(mode.name+"/textbook", func(t *testing.B) {
			conn := connectThrough(t, mode)
			_, err := conn.Exec(t.Context(), `create table seen (consumer text, event_id uuid, primary key (consumer, event_id))`)
			okOrFatal(t, err)
			reportServerCPU(t, conn, func(m Message) error {
				return pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
					if _, err := tx.Exec(t.Context(), `insert into seen values ('billing', $1) on conflict do nothing`, m.ID.String()); err != nil {
						return err
					}
					return insertEffect(t.Context(), tx, m)
				})
			})
		})
		t.Run(mode.name+"/consumer", func(t *testing.B) {
			conn := connectThrough(t, mode)
			consumer, err := NewConsumer(conn, ConsumerOptions{Name: "billing"})
			okOrFatal(t, err)
			okOrFatal(t, consumer.Join(t.Context(), "billing"))
			_, err = consumer.PinServer(t.Context(), nil) // as outboxkafka does
			okOrFatal(t, err)
			reportServerCPU(t, conn, func(m Message) error {
				result, err := consumer.Process(t.Context(), m, insertEffect)
				if err == nil && result.Outcome != Applied {
					t.Fatalf("got %s: %v", result.Outcome, result.Err)
				}
				return err
			})
		})
	}
}

// connectThrough returns the only client of a new PgBouncer, which therefore uses one backend.
func connectThrough(t *testing.B, mode bouncerMode) *pgx.Conn {
	b := setup(t)
	b.useBouncer(mode)
	conn, err := b.pool.connect(b.ctx)
	okOrFatal(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func insertEffect(ctx context.Context, tx pgx.Tx, m Message) error {
	_, err := tx.Exec(ctx, `insert into effects (event_id, aggregate_id, version) values ($1, $2, $3)`, m.ID.String(), m.AggregateID, m.Version)
	return err
}

// reportServerCPU applies three versions each of new aggregates, and reports the CPU time of the connection's backend.
func reportServerCPU(t *testing.B, conn *pgx.Conn, apply func(Message) error) {
	read := func() (pid, nanoseconds int64) {
		const query = `select pg_backend_pid(), split_part(pg_read_file('/proc/self/schedstat'), ' ', 1)::bigint`
		okOrFatal(t, conn.QueryRow(t.Context(), query).Scan(&pid, &nanoseconds))
		return pid, nanoseconds
	}
	firstPID, before := read()
	m := Message{AggregateType: "order", Type: "OrderMoved"}
	for t.Loop() {
		m.ID = uuid.Must(uuid.NewV7())
		m.Version = m.Version%3 + 1
		if m.Version == 1 {
			m.AggregateID = uuid.NewString()
		}
		okOrFatal(t, apply(m))
	}
	lastPID, after := read()
	if lastPID != firstPID {
		t.Fatal("PgBouncer has changed the backend")
	}
	t.ReportMetric(float64(after-before)/1000/float64(t.N), "server-µs/event")
}

func okOrFatal(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
