package e2e

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9PublicationToggledBeforeTheStream changes and restores the publication while a relay's first snapshot or
// backfill waits for a topic.
func TestI9PublicationToggledBeforeTheStream(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	for _, tc := range []struct{ snapshot, restart bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			t.Parallel()
			var o *outbox
			flags := []string{"--quarantine=false"}
			if tc.snapshot {
				o = beforeSlot(t, testkit.Postgres(t, 0).NewDB(t), 10)
				o.insertMany("late", 100, 1, 1)
				flags = append(flags, "--snapshot", "initial")
			} else {
				o = afterTen(t, 0)
				o.dropSlot()
				o.insertMany("late", 100, 1, 1)
				o.recoverAlone()
			}
			r := o.start(flags...)
			r.awaitReason("topic_missing")
			if query[bool](o, `select publication = '' from walpost.checkpoint`) {
				t.Error("the checkpoint has no fingerprint, as if the slot was dropped")
			}
			o.statements("alter publication PUB drop table outbox_events")
			o.insertMany("order", 11, 5, 3)
			o.statements("alter publication PUB add table outbox_events")
			o.insertMany("order", 16, 5, 3)
			if tc.restart {
				r.kill()
				r = o.start(flags...)
			}
			o.createTopic("late")
			o.awaitCount("order", 20)
			o.awaitClosed(o.usualDoubt())
			r.awaitReady()
			o.awaitConfirmed()
			r.stop()
			o.noRepeats("order", 20)
		})
	}
}

// TestI9PublicationRestoredAfterTheSnapshot leaves the comparison to another process than the one that took the snapshot.
func TestI9PublicationRestoredAfterTheSnapshot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := beforeSlot(t, testkit.Postgres(t, 0).NewDB(t), 10)
	o.insertMany("late", 100, 1, 1)
	r := o.start("--quarantine=false", "--snapshot", "initial")
	r.awaitReason("topic_missing")
	o.statements("alter publication PUB set (publish = 'truncate')")
	o.insertMany("order", 11, 5, 3)
	o.createTopic("late")
	r.awaitSaid("snapshot delivered")
	r.kill()
	o.statements("alter publication PUB set (publish = 'insert')")
	r = o.start()
	o.heals(r, "publication_changed")
	r.stop()
	o.noRepeats("order", 15)
}

// TestI9PublicationToggledWithoutCheckpoint demands a gap of a relay that can store no fingerprint.
func TestI9PublicationToggledWithoutCheckpoint(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := beforeSlot(t, testkit.Postgres(t, 0).NewDB(t), 10)
	o.insertMany("late", 100, 1, 1)
	o.exec("drop schema walpost cascade")
	r := o.start("--quarantine=false", "--snapshot", "initial")
	r.awaitReason("topic_missing")
	o.statements("alter publication PUB drop table outbox_events; alter publication PUB add table outbox_events")
	o.createTopic("late")
	r.awaitReason("gap")
}

// TestPublicationDroppedBeforeBackfill leaves WAL in the new slot that PostgreSQL cannot decode.
func TestPublicationDroppedBeforeBackfill(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, 0)
	o.dropSlot()
	o.insertMany("order", 11, 5, 3)
	o.recoverAlone()
	o.insertMany("order", 16, 5, 3)
	o.statements("drop publication PUB")
	o.insertMany("order", 21, 5, 3)
	o.must("init")
	r := o.start()
	o.awaitCount("order", 25)
	o.insertMany("order", 26, 5, 3)
	o.awaitCount("order", 30)
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 30)
}
