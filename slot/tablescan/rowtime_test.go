package tablescan_test

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

func TestRowTimeColumn(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	const now, clock = " timestamptz default now()", " timestamptz default clock_timestamp()"
	for columns, want := range map[string]string{
		"next_attempt_at" + now + ", created_at" + now:       `"created_at"`,
		`"AvailableAt"` + now + `, "DateCreated"` + now:      `"DateCreated"`,
		"updated_at" + clock + ", inserted_at" + now:         `"inserted_at"`,
		"updated_at" + now + ", occurred_on" + now:           `"occurred_on"`,
		"a" + now + ", b" + clock:                            `"b"`,
		"available_at" + now + ", creation_time timestamptz": `"creation_time"`,
		"created_at timestamptz, at" + now:                   `"at"`,
		"created_by text, available_at" + now:                `"available_at"`,
		"created_at timestamp default now()":                 `("created_at" at time zone 'Asia/Tokyo')`,
	} {
		testkit.Exec(t, dsn, "drop table if exists o", "create table o ("+columns+")")
		def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "o"})
		must.OK(t, err)
		def.TimeZone = "Asia/Tokyo"
		if got, err := tablescan.WrittenAt(t.Context(), conn, def, ""); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", columns, got, err, want)
		}
	}
}

// TestRowTimeRanges checks that adjoining ranges select each row once, also when daylight saving time ends.
func TestRowTimeRanges(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, "create table o (created_at timestamp default now())",
		"insert into o values ('2026-10-25 01:30'), ('2026-10-25 02:30'), ('2026-10-25 03:30')")
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "o"})
	must.OK(t, err)
	def.TimeZone = "Europe/Berlin"
	for hour, want := range []int64{0, 1, 0, 1, 1, 0} {
		from := time.Date(2026, 10, 24, 22+hour, 0, 0, 0, time.UTC)
		c, err := tablescan.OpenCursor(t.Context(), conn, def, tablescan.Selection{From: from, To: from.Add(time.Hour)})
		must.OK(t, err)
		if c.Total() != want {
			t.Errorf("the hour from %s has %d rows, want %d", from, c.Total(), want)
		}
	}
}
