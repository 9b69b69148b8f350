package upgrade

import (
	"bytes"
	"context"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// parkedTotal is the number of events in testdata/parked. Events 1 to 3 are applied, event 4 was not
// delivered, and parkedReasons lists the rest.
const parkedTotal = 9

var parkedReasons = map[int]outbox.Reason{5: outbox.Failed, 6: outbox.Failed, 7: outbox.Gap, 8: outbox.Gap, 9: outbox.Behind}

// parkedEvent returns event n of testdata/parked. The events of order-0 have no version.
func parkedEvent(n int) outbox.Message {
	m := event(n)
	m.SchemaVersion = 2
	m.TenantID = "acme"
	m.Value = []byte{0, 0xff, byte(n)}
	if n%3 == 0 {
		m.Version = 0
	}
	return m
}

// TestStoredParkedEvents checks that the events which an earlier version has parked are applied once, whole and in order.
func TestStoredParkedEvents(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	conn := testkit.Connect(t, restoreDump(t, "2f246b02.parked.sql"))
	_, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{})
	must.OK(t, err)

	for _, name := range []string{"go", "sql"} {
		t.Run(name, func(t *testing.T) {
			consumer, err := outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: name})
			must.OK(t, err)
			wantParked(t, consumer, parkedReasons)

			apply := func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
				n := int(m.ID[15])
				want := parkedEvent(n)
				if !bytes.Equal(m.Value, want.Value) || m.Version != want.Version || m.SchemaVersion != want.SchemaVersion || m.TenantID != want.TenantID {
					t.Errorf("the handler got %#v, want %#v", m, want)
				}
				_, err := tx.Exec(ctx, "insert into effects (consumer, n) values ($1, $2)", name, n)
				return err
			}
			_, err = consumer.Resume(ctx, apply, outbox.ParkedFilter{})
			must.OK(t, err)
			wantParked(t, consumer, map[int]outbox.Reason{7: outbox.Gap})

			for n := 1; n <= parkedTotal; n++ {
				_, err := consumer.Process(ctx, parkedEvent(n), apply)
				must.OK(t, err)
			}
			wantParked(t, consumer, map[int]outbox.Reason{})
			var effects []int
			must.OK(t, conn.QueryRow(ctx, "select array(select n from effects where consumer = $1 order by id)", name).Scan(&effects))
			wantOnceInOrder(t, "the consumer's effects", effects, parkedTotal)
		})
	}
}

func wantParked(t *testing.T, consumer *outbox.Consumer, want map[int]outbox.Reason) {
	t.Helper()
	parked, err := consumer.Parked(t.Context(), outbox.ParkedFilter{})
	must.OK(t, err)
	got := map[int]outbox.Reason{}
	for _, p := range parked {
		got[int(p.Message.ID[15])] = p.Reason
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("parked events (-want +got):\n%s", diff)
	}
}
