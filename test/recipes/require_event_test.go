package recipes

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestChangeGuardWhileWriting(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	const page = "reference/require-event.md"
	const withoutEvent = `update orders set total = total + 1 where id = '1';`
	commands := manual.Read(t, page, "No change without its event")
	guard := commands.Line("walpost require-event orders --columns status,total")
	remove := "walpost require-event orders " + commands.Inline("--remove")
	s := newShop(t, options{})

	s.sh(ownerRole, remove)
	s.psql(ownerRole, `alter table orders alter total type numeric`)
	s.sh(ownerRole, commands.Line("--warn"))
	warned := s.tryPsql(writerRole, withoutEvent)
	if warned.Code != 0 || !strings.Contains(warned.Stderr, "WARNING") {
		t.Errorf("with --warn: %+v", warned)
	}
	s.sh(ownerRole, guard)
	s.wantRefused(missingEvent, writerRole, withoutEvent)

	waivers := manual.Read(t, page, "Migrations and tests")
	s.psql(writerRole, "begin;"+waivers.Block("set local")+withoutEvent+"commit;")
	s.sh(writerRole, waivers.Inline("PGOPTIONS")+` psql "$WALPOST_DSN" -c `+shell.Quote(withoutEvent))

	s.sh(ownerRole, remove)
	s.psql(ownerRole, s.sh(ownerRole, guard+" --print"))
	s.wantRefused(missingEvent, writerRole, withoutEvent)
	s.sh(relayRole, "walpost check")
	s.finish(outcome{})
}
