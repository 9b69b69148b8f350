package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestFixFromCheck(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/check-and-verify.md", "walpost check")
	s := newShop(t, options{})
	s.psql(ownerRole, `revoke update on walpost.checkpoint from walpost_relay`)
	check := page.Inline("walpost check")
	result := s.shExit(3, relayRole, check)
	s.psql(ownerRole, s.printed(result.Stdout, `fix \(as table owner\): (grant .*)`))
	s.sh(relayRole, check)
	s.finish(outcome{})
}
