package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestBlueGreenUpgrade imitates RDS: the green server is an upgraded copy of the disk, which then subscribes to all
// tables. Events are written before the slot is dropped, before the copy, during the subscription and after the switchover.
func TestBlueGreenUpgrade(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "managed-services.md", "RDS blue/green deployments")
	s := newShop(t, options{postgres: pgserver.Options{Major: 17}})
	s.stopRelay()
	s.app.awaitWrites()
	s.sh(relayRole, page.Step(2).Inline("walpost"))
	s.app.awaitWrites()

	s.app.stop()
	s.psql(adminRole, `create publication upgrade for all tables`)
	green := s.startClone()
	green.runPgUpgrade(18)
	green.psql(adminRole, `create subscription upgrade connection '`+s.dsn(adminRole)+`' publication upgrade with (copy_data = false)`)
	s.app.start()
	s.app.awaitWrites()
	s.app.stop()
	s.switchOverTo(green)
	s.app.start()
	s.app.awaitWrites()

	s.sh(relayRole, page.Step(4).Inline("walpost"))
	s.startRelay()
	s.finish(outcome{})
	s.wantTopicInOrder()
}
