package tablecheck

import (
	"testing"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestZoneUnknownToServer(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	for zone, want := range map[string]int{"": 0, "Asia/Tokyo": 0, "Asia/Nowhere": 1} {
		cfg := &config.Config{Retention: config.Retention{TimeZone: zone}}
		if got := RetentionWarnings(t.Context(), conn, cfg, nil); len(got) != want {
			t.Errorf("%q: got %v, want %d warnings", zone, got, want)
		}
	}
}

func TestZoneMissing(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, "create table local (created_at timestamp default now())",
		"create table zoned (created_at timestamptz default now(), due timestamp)")
	conn := testkit.Connect(t, dsn)
	for _, tt := range []struct {
		table     string
		retention config.Retention
		warnings  int
	}{
		{"local", config.Retention{}, 1},
		{"local", config.Retention{TimeZone: "UTC"}, 0},
		{"zoned", config.Retention{}, 0},
		{"zoned", config.Retention{TimeColumn: "due"}, 1},
	} {
		got := RetentionWarnings(t.Context(), conn, &config.Config{Retention: tt.retention}, []catalog.Table{{Schema: "public", Name: tt.table}})
		if len(got) != tt.warnings {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
