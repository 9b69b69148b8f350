package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestRewrites checks which rewrites count as a time without WAL, for a table and for a partition. Each statement is a transaction.
func TestRewrites(t *testing.T) {
	t.Parallel()
	const (
		retype   = "alter table events alter payload type jsonb"
		unlogged = "alter table heap set unlogged"
		logged   = "alter table heap set logged"
	)
	layouts := map[string][]string{
		"events":   {"create table events (id int, payload json)"},
		"events_1": {"create table events (id int, payload json) partition by list (id)", "create table events_1 partition of events default"},
	}
	cases := map[string]struct {
		change []string
		want   error
	}{
		"new type":                      {[]string{retype}, nil},
		"new type, then not null":       {[]string{retype, "alter table events alter payload set not null"}, nil},
		"filled column, then not null":  {[]string{"alter table events add r float default random()", "alter table events alter r set not null"}, nil},
		"unlogged":                      {[]string{unlogged, logged}, ErrTable},
		"new type while unlogged":       {[]string{unlogged, retype, logged}, ErrTable},
		"unlogged, then a new column":   {[]string{unlogged, logged, "alter table events add note text"}, ErrTable},
		"unlogged, then not null":       {[]string{unlogged, logged, "alter table events alter payload set not null"}, ErrTable},
		"unlogged, then a dropped one":  {[]string{unlogged, logged, "alter table events drop payload"}, ErrTable},
		"unlogged, then a full vacuum":  {[]string{"alter table events add note text", unlogged, logged, "vacuum full events"}, ErrTable},
		"new type, unlogged afterwards": {[]string{retype, unlogged, logged}, ErrTable},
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
				slottest.Exec(t, conn, create...)
				before := check()
				for _, statement := range tc.change {
					slottest.Exec(t, conn, strings.ReplaceAll(statement, "heap", heap))
				}
				after := check()
				if err := after.ChangedSince(before.Mark()); !errors.Is(err, tc.want) {
					t.Errorf("%s of %s: got %v, want %v", name, heap, err, tc.want)
				}
				if heap != "events" {
					slottest.Exec(t, conn, "alter table events_1 rename to renamed")
				}
				if err := check().ChangedSince(after.Mark()); err != nil {
					t.Errorf("%s of %s is reported again: %v", name, heap, err)
				}
			}
		}
	})
}
