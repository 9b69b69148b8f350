package tablecheck

import (
	"testing"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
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
