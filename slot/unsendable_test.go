package slot

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func TestUnsendableRow(t *testing.T) {
	t.Parallel()
	err := (&Stream{}).typedError(t.Context(), &pgconn.PgError{Code: "54000", Message: "Puffer voll"})
	if !errors.Is(err, ErrUnsendable) || IsPassing(err) {
		t.Errorf("error %v, passing %v", err, IsPassing(err))
	}
}

func TestUnsendableMessage(t *testing.T) {
	t.Parallel()
	for where, want := range map[string]pglogrepl.LSN{
		`slot "a", output plugin "pgoutput", in the message callback, associated LSN 1/2303BA8`:      0x102303BA8,
		`Slot »a«, Ausgabe-Plugin »pgoutput«, im Callback message, zugehörige LSN 0/02303BA8`:        0x2303BA8,
		`slot "message", output plugin "pgoutput", in the change callback, associated LSN 0/2303BA8`: 0,
	} {
		err := (&Stream{}).typedError(t.Context(), &pgconn.PgError{Code: "22P05", Where: where})
		// With At, a relay could pass over that place by itself.
		if e, ok := catalog.Definite(err); !ok || !errors.Is(e, ErrUnsendable) || catalog.CauseOf(e).MessageEnd != want || catalog.CauseOf(e).At != 0 {
			t.Errorf("%s: %#v, want the end %s", where, err, want)
		}
	}
}

// TestAdvancePastOneTransaction: the position after the beginning of a commit record passes
// over that transaction, and over no other.
func TestAdvancePastOneTransaction(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create table events (id int)", "create publication pub for table events", "select pg_create_logical_replication_slot('orders', 'pgoutput')",
			"insert into events values (1)", "insert into events select 2 from generate_series(1, 3)", "insert into events values (3)", "insert into events values (4)")
		const commits = `select array_agg(encode(substr(data, 2, 8), 'hex')) from pg_logical_slot_peek_binary_changes('orders', null, null, 'proto_version', '1', 'publication_names', 'pub') where get_byte(data, 0) = 66`
		before := slottest.Value[[]string](t, conn, commits)
		var second pglogrepl.LSN
		must.OK(t, conn.QueryRow(t.Context(), `select ('x' || $1)::bit(64)::bigint`, before[1]).Scan((*uint64)(&second)))
		if _, err := Advance(t.Context(), conn, "orders", second+1); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(before[2:], slottest.Value[[]string](t, conn, commits)); diff != "" {
			t.Errorf("the slot sends other transactions than those behind the second (-want +got):\n%s", diff)
		}
	})
}
