package outboxtest_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxtest"
)

func TestEachDatabaseHasItsOwnCounters(t *testing.T) {
	t.Parallel()
	wantNext := func(t *testing.T, db outbox.Beginner, want int64) {
		t.Helper()
		var got int64
		err := pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) (err error) {
			got, err = outbox.NextVersions(t.Context(), tx, "customer", "42", 2)
			return err
		})
		if err != nil || got != want {
			t.Fatalf("version %d, want %d: %v", got, want, err)
		}
	}
	outer := open(t, outbox.SchemaOptions{})
	wantNext(t, outer, 1)
	var schema string
	t.Run("inner", func(t *testing.T) {
		inner := outboxtest.Open(t, outboxtest.Options{DSN: outer.DSN})
		schema = inner.Schema
		wantNext(t, inner, 1)
		conn, err := pgx.Connect(t.Context(), inner.DSN)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close(t.Context()) }()
		wantNext(t, conn, 3)
	})
	wantNext(t, outer, 3)
	var left int
	err := outer.QueryRow(t.Context(), "select count(*) from walpost.aggregate_versions where starts_with(aggregate_type, $1)", schema).Scan(&left)
	if err != nil || left != 0 {
		t.Errorf("%d counters are left: %v", left, err)
	}
}
