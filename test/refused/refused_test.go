package main

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRefused is the short form: fewer events, and no look at how long they wait.
func TestRefused(t *testing.T) {
	tier.Long(t, tier.Chaos)
	testkit.DependOn(t, "../..")
	for _, tt := range []struct {
		name string
		kill time.Duration
	}{{"", 0}, {"killed", 10 * time.Second}} {
		t.Run(tt.name, func(t *testing.T) {
			o := options{rate: 200, aggregates: 100, phase: 8 * time.Second, kill: tt.kill, missing: 2 * time.Second, out: t.Output()}
			must.OK(t, run(t.Context(), o))
		})
	}
}
