package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRestoreToStagingNamesTheCloneFirst: a restored backup has no slot, and no relay has marked it as a clone.
// Advice to recover the slot would lead towards publishing staging's rows to production's topics.
func TestRestoreToStagingNamesTheCloneFirst(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{})
	production := o.publishTen()
	staging := o.copied(server)
	staging.dropSlot()
	staging.insertMany("order", 1001, 10, 3)
	original := "streams from " + server.Addr()

	if said := staging.says(4, original, "recover", "--wait", "1s"); !strings.Contains(said, "walpost init --copy") {
		t.Errorf("recover does not name the command for a clone:\n%s", said)
	}
	if query[bool](staging, `select exists (select from pg_replication_slots) or exists (select from walpost.gap)`) {
		t.Fatal("recover has created a slot or a gap in the clone")
	}

	r := staging.start()
	r.wantExit(4, original, "walpost init --copy")
	if before, _, _ := strings.Cut(r.logText(), original); strings.Contains(before, "walpost recover") {
		t.Errorf("run advises recover before it names the clone:\n%s", r.logText())
	}

	o.insertMany("order", 11, 10, 3)
	production.awaitPublished(20)
	production.stop()
	o.noRepeats("order", 20)
}
