package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestRewriteByRequiredColumn checks which new NOT NULL columns explain a rewrite. Each statement is a transaction.
func TestRewriteByRequiredColumn(t *testing.T) {
	t.Parallel()
	const (
		volatile    = "alter table events add r float not null default random()"
		constant    = "alter table events add r float not null default 1"
		dropDefault = "alter table events alter r drop default"
		unlogged    = "alter table heap set unlogged"
		logged      = "alter table heap set logged"
	)
	layouts := map[string]string{
		"events":   "create table events (id int, payload json)",
		"events_1": "create table events (id int, payload json) partition by list (id); create table events_1 partition of events default",
	}
	cases := map[string]struct {
		change []string
		want   error
	}{
		"volatile default":          {[]string{volatile, dropDefault}, nil},
		"unlogged afterwards":       {[]string{volatile, dropDefault, unlogged, logged}, ErrTable},
		"unlogged, then a constant": {[]string{unlogged, logged, constant, dropDefault}, ErrTable},
	}
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		conn := slottest.Database(t, srv, "app")
		slottest.Exec(t, conn, "create publication p for all tables")
		check := func() *Published {
			p, err := CheckPublication(t.Context(), conn, "p", []Table{{"public", "events"}})
			must.OK(t, err)
			return p
		}
		for heap, create := range layouts {
			for name, tc := range cases {
				slottest.Exec(t, conn, "drop table if exists events")
				slottest.Exec(t, conn, strings.Split(create, "; ")...)
				before := check()
				for _, statement := range tc.change {
					slottest.Exec(t, conn, strings.ReplaceAll(statement, "heap", heap))
				}
				if err := check().ChangedSince(before.Mark()); !errors.Is(err, tc.want) {
					t.Errorf("%s of %s: got %v, want %v", name, heap, err, tc.want)
				}
			}
		}
	})
}
