package source

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestPendingHintOfABrokenSlot: drain refuses each of these slots.
func TestPendingHintOfABrokenSlot(t *testing.T) {
	t.Parallel()
	for kind, want := range map[error]string{slot.ErrLost: "walpost recover", slot.ErrNotFound: "walpost recover", catalog.ErrUnfit: "walpost status"} {
		if hint := drainHint(&problem.Error{Kind: kind}); !strings.HasPrefix(hint.String(), want) {
			t.Errorf("%v: %s", kind, hint)
		}
	}
}

// TestPendingHintNamesASupportedCommand: a cursor with marks cannot be drained.
func TestPendingHintNamesASupportedCommand(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, marks string }{{config.SourceSlot, ""}, {config.SourcePoll, ""}, {config.SourcePoll, "published_at"}} {
		cfg := &config.Config{Source: c.kind}
		cfg.Postgres.MarkColumn = c.marks
		src := Of(cfg)
		hint := src.PendingHint(t.Context(), func() (*pgx.Conn, error) { return nil, errors.New("unreachable") })
		if drains := src.CheckSupported("drain", false) == nil; strings.Contains(hint.String(), "drain") != drains || drains != (c.marks == "") {
			t.Errorf("%v: drain is supported: %t; hint: %s", c, drains, hint)
		}
	}
}
