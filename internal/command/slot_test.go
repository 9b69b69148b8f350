package command

import (
	"testing"

	"github.com/walpost/walpost/internal/config"
)

// TestInspectPolled: where a relay polls, the server is not asked for a slot. It may refuse to tell where its WAL ends.
func TestInspectPolled(t *testing.T) {
	t.Parallel()
	cfg := &config.Config{Source: config.SourcePoll}
	cfg.Postgres.Slot = "orders.poll"
	if info, err := Inspect(t.Context(), nil, cfg); err != nil || info.Name != "orders.poll" || info.Exists {
		t.Errorf("got %+v, %v", info, err)
	}
}
