package pg

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPrimariesOfAStandby: a session reads from a standby of an old primary, and another standby was promoted. The
// session says so. What only a primary can do does not wait for a host that says nothing.
func TestPrimariesOfAStandby(t *testing.T) {
	tier.Long(t, tier.Timing)
	t.Parallel()
	c := &cluster{t: t}
	c.old = c.start(pgserver.Options{Major: 18})
	c.stop(c.old)
	c.newer = c.start(pgserver.Options{Major: 18, Data: c.old.Dir(), Standby: true})
	c.standby = c.start(pgserver.Options{Major: 18, Data: c.old.Dir(), Standby: true})
	must.OK(t, c.old.StartAgain(t.Context()))
	silent, line := forward(t, c.old.Addr()), forward(t, c.old.Addr())
	silent.Stall()
	h := hosts(t, "&target_session_attrs=standby&connect_timeout=2", silent.Addr(), line.Addr(), c.standby.Addr(), c.newer.Addr())
	must.OK(t, h.Locate(t.Context()))
	writes := func() int {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		conn, err := Connect(ctx, h.Writable(), "walpost/test")
		must.OK(t, err)
		defer conn.Close(t.Context())
		return port(t, conn)
	}
	if got := writes(); got != c.old.Port() {
		t.Errorf("it writes to %d", got)
	}
	h.Streamed(systemID(t, c.old), 1)
	look := func(want error) {
		t.Helper()
		if err := h.Newer(t.Context()); err != nil {
			t.Errorf("the session ends: %v", err)
		}
		if err := h.Elsewhere(); !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), c.newer.Addr()) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	look(nil)
	must.OK(t, c.newer.Promote(t.Context()))
	look(ErrTwoPrimaries)
	if got := writes(); got != c.old.Port() {
		t.Errorf("it writes to %d, and the old primary is there", got)
	}
	line.Refuse()
	look(ErrTwoPrimaries)
	if got := writes(); got != c.newer.Port() {
		t.Errorf("it writes to %d, and the old primary is gone", got)
	}
}
