package recipes

import (
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// slotRename runs the steps for renaming the slot "walpost" to "shop".
type slotRename struct {
	*shop
	page manual.Section
}

// beginRename takes steps 1 and 2.
func beginRename(s *shop) slotRename {
	page := manual.Read(s.t, switchingPage, "Renaming a slot")
	s.psql(adminRole, page.Step(1).Inline("alter role"))
	s.sh(ownerRole, manual.Fill(s.t, page.Step(2).Inline("init"), "NEW", "shop"))
	return slotRename{s, page}
}

// drainOldSlot takes step 3.
func (r slotRename) drainOldSlot() {
	r.sh(relayRole, manual.Fill(r.t, r.page.Step(3).Inline("drain"), "OLD", "walpost"))
	r.stopWithBacklog()
}

// startNewSlot takes step 4.
func (r slotRename) startNewSlot() {
	r.startRelayWith(relayRole, manual.Fill(r.t, r.page.Step(4).Inline("run"), "NEW", "shop"))
	r.env["WALPOST_SLOT"] = "shop"
}

// dropUnusedSlot takes steps 5 and 6.
func (r slotRename) dropUnusedSlot(name string) {
	r.sh(relayRole, manual.Fill(r.t, r.page.Step(5).Inline("slot drop"), "OLD", name))
	r.psql(adminRole, r.page.Step(6).Inline("alter role"))
}

func TestRenameSlot(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	r := beginRename(newShop(t, options{}))
	r.drainOldSlot()
	r.psql(ownerRole, `delete from outbox_events`) // the rename must not rely on a backfill
	r.startNewSlot()
	r.awaitReady()
	r.dropUnusedSlot("walpost")
	r.finish(outcome{})
	r.wantTopicInOrder()
}

func TestUndoRename(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	r := beginRename(newShop(t, options{}))
	r.drainOldSlot()
	r.startNewSlot()
	r.awaitFlow()
	r.awaitStatus(3, "abandoned_reader")
	r.stopWithBacklog()
	delete(r.env, "WALPOST_SLOT")
	r.startRelay()
	r.awaitReady()
	r.dropUnusedSlot("shop")
	r.finish(outcome{})
	r.wantTopicInOrder()
}

func TestHandOverQuarantine(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	s.writeOversized("large")
	s.stopWithBacklog()
	s.shExit(4, adminRole, "walpost init --slot shop")
	page := manual.Read(t, switchingPage, "If the old slot has quarantined events")
	s.sh(relayRole, manual.Fill(t, page.Block("slot drop"), "OLD", "walpost"))
	s.app.write("large", `{}`)
	beginRename(s).startNewSlot()
	s.awaitStatus(3, "quarantined")
	s.allowOversized()
	retryQuarantined(s, "MESSAGE_TOO_LARGE")
	s.finish(outcome{})
	s.wantTopicInOrder()
}

// TestHandOverAfterBothSlotsRan has an event that the old and the new slot have both quarantined.
func TestHandOverAfterBothSlotsRan(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	beginRename(s)
	oldRelay := s.relay
	s.startRelayWith(relayRole, "walpost run --slot shop --admin-listen 127.0.0.1:0")
	s.awaitReady()
	s.writeOversized("large")
	s.sh(relayRole, "walpost drain")
	oldRelay.End(syscall.SIGTERM)
	s.awaitEffectOf(s.app.write("pending", `{}`))
	s.stopWithBacklog()

	page := manual.Read(t, switchingPage, "If the old slot has quarantined events")
	s.allowOversized()
	s.sh(relayRole, manual.Fill(t, page.Inline("quarantine retry"), "OLD", "walpost"))
	s.sh(relayRole, manual.Fill(t, page.Block("slot drop"), "OLD", "walpost", "--leave-gap", page.Inline("--skip-undelivered")))
	beginRename(s).startNewSlot()
	s.finish(outcome{repeats: true})
}
