package pg

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestExpiredCheckIsRenewedTogether: one read renews the result for all tables, except for one that has changed meanwhile.
func TestExpiredCheckIsRenewedTogether(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn, owner := testkit.Connect(t, dsn), testkit.Unique("owner")
	testkit.ExecOn(t, conn, "create role "+owner)
	defer testkit.Exec(t, dsn, "reassign owned by "+owner+" to current_user", "drop role "+owner)
	passed := new(sync.Map)
	conn.PgConn().CustomData()[ownerCheckKey] = OwnerCheck{Passed: passed, selects: func(string, string) bool { return true }}
	var tables []string
	for _, letter := range "abcdefghijkl" {
		tables = append(tables, "public."+string(letter))
		testkit.ExecOn(t, conn, "create table "+string(letter)+" (n int)")
	}
	CheckMany(t.Context(), conn, tables)
	testkit.ExecOn(t, conn, "create type kind as enum (); alter type kind owner to "+owner+"; alter table l add k kind")
	first, _ := passed.Load("public.a")
	first.(*passedCheck).at = time.Now().Add(-plainFor)

	must.OK(t, MayRead(t.Context(), conn, "public.a"))
	if err := MayRead(t.Context(), conn, "public.l"); !IsNotPlain(err) {
		t.Errorf("the changed table: %v", err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := MayRead(canceled, conn, "public.k"); err != nil { // it needs no statement
		t.Errorf("a plain table: %v", err)
	}
}
