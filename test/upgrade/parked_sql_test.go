package upgrade

import (
	"os"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// TestStoredParkedEventsInSQL is TestStoredParkedEvents for receive_record and retry_parked.
func TestStoredParkedEventsInSQL(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, restoreDump(t, "2f246b02.parked.sql"))
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	finishInSQL(t, conn, "go")
	finishInSQL(t, conn, "sql")
}

// TestOldConsumersOnNewTables runs the baseline's Migrate and consumers on the current tables.
func TestOldConsumersOnNewTables(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	_, err = runner.Command(testkit.Context(t), baselineProgram(t, "parked"), os.Environ(), dsn)
	must.OK(t, err)
	finishInSQL(t, conn, "go")
	finishInSQL(t, conn, "sql")
}

// finishInSQL retries what testdata/parked has left for a consumer, and delivers all events again.
func finishInSQL(t *testing.T, conn *pgx.Conn, name string) {
	t.Helper()
	ctx := t.Context()
	consumer, err := outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: name})
	must.OK(t, err)
	wantParked(t, consumer, parkedReasons)

	// An event that has lost a field has no effect.
	apply := func(call string, args ...any) {
		_, err := conn.Exec(ctx, `insert into effects (consumer, n) select $1, get_byte(payload, 2) from `+call+`
			where outcome = 'apply' and schema_version = 2 and tenant_id = 'acme' and header_values[1] = event_id::text::bytea`, args...)
		must.OK(t, err)
	}
	_, err = conn.Exec(ctx, "update parked_events set next_attempt_at = now()")
	must.OK(t, err)
	for range 3 { // once for each aggregate
		apply("retry_parked($1)", name)
	}
	wantParked(t, consumer, map[int]outbox.Reason{7: outbox.Gap})

	for n := 1; n <= parkedTotal; n++ {
		m := parkedEvent(n)
		apply(`receive_record($1, 'orders', 0, 0, $2, $3, '{id,aggregate_version,aggregate_type,schema_version,tenant_id}',
			array[$4::text, $5::text, 'order', '2', 'acme']::bytea[], now())`,
			name, []byte(m.AggregateID), m.Value, m.ID.String(), strconv.FormatInt(m.Version, 10))
	}
	wantParked(t, consumer, map[int]outbox.Reason{})
	var effects []int
	must.OK(t, conn.QueryRow(ctx, "select array(select n from effects where consumer = $1 order by id)", name).Scan(&effects))
	wantOnceInOrder(t, "the effects of consumer "+name, effects, parkedTotal)
}
