package checkpoint_test

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
)

// TestKeepsWhatPostgresCannotHold: one event with a value that the database refuses would keep all
// others out of the quarantine, and so hold the relay for good.
func TestKeepsWhatPostgresCannotHold(t *testing.T) {
	t.Parallel()
	server := testkit.Postgres(t, 0)
	for _, encoding := range []string{"UTF8", "LATIN1", "SQL_ASCII"} {
		name := pgx.Identifier{testkit.Unique("text")}.Sanitize()
		testkit.Exec(t, server.DSN("postgres"), "create database "+name+" encoding '"+encoding+"' lc_collate 'C' lc_ctype 'C' template template0")
		t.Cleanup(func() { dropDatabase(t, server.DSN("postgres"), name) })
		dsn := server.DSN(name[1 : len(name)-1])
		testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
		s := newStore(t, dsn, "orders")
		claim(t, s, "first")
		odd := []checkpoint.Header{{Name: "a\x00", Value: []byte("\x00")}, {Name: "☃", Value: []byte("☃ ü")}, {Name: "\xff", Value: []byte("\xff")}, {Name: "plain", Value: []byte("text")}, {Name: "null"}}
		list := []checkpoint.Quarantined{
			{State: checkpoint.StateRefused, Commit: 1, EventID: "1", Topic: "orders", Headers: odd, Refusal: failureWith("Bearer hunter2hunter2 …\x00\xff\u2028")},
			{State: checkpoint.StateRefused, Commit: 2, EventID: "\xff\x00", Topic: "orders", Key: []byte("\x00")},
		}
		for i, ms := range []int64{math.MinInt64, -1 << 62, 1 << 62, 3 << 61, math.MaxInt64} {
			list = append(list, checkpoint.Quarantined{State: checkpoint.StateRefused, Commit: 3, Ordinal: uint32(i), Topic: "times", Time: time.UnixMilli(ms)})
		}
		if err := s.Keep(t.Context(), list); err != nil {
			t.Errorf("%s: %v", encoding, err)
			continue
		}
		got, _, err := s.Release(t.Context(), []checkpoint.Group{{Topic: "orders"}}, 10)
		if err != nil || len(got) != 1 {
			t.Errorf("%s: %d events, %v", encoding, len(got), err)
			continue
		}
		if !strings.HasPrefix(got[0].Refusal.Text, "Bearer ******** ") {
			t.Errorf("%s: the stored detail is %q", encoding, got[0].Refusal.Text)
		}
		if diff := cmp.Diff(odd, got[0].Headers, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s: headers (-want +got):\n%s", encoding, diff)
		}
	}
}

func dropDatabase(t *testing.T, dsn, name string) {
	conn, err := pgx.Connect(context.Background(), dsn)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = conn.Close(context.Background()) }()
	if _, err := conn.Exec(context.Background(), "drop database "+name+" with (force)"); err != nil {
		t.Error(err)
	}
}
