package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// The SQLSTATEs of the outbox's protections.
const (
	missingEvent          = "23000"
	insufficientPrivilege = "42501"
)

// TestRoles checks that the privileges of the three steps suffice for both sources, and restrict the writers.
func TestRoles(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	for name, polling := range map[string]bool{"slot": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, options{polling: polling})
			s.wantRefused(missingEvent, writerRole, `update orders set total = 0 where id = '1'`)
			s.wantRefused(insufficientPrivilege, writerRole, `insert into outbox_events (created_at) values (now())`)
			s.wantRefused(insufficientPrivilege, relayRole, `select from orders`)
			s.sh(relayRole, "walpost check")
			s.finish(outcome{})
		})
	}
}
