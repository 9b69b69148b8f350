package outboxkafka

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

const lostEffectsWarning = "has lost committed effects"

// midHistory are the options of a group that does not read its aggregates' first events.
var midHistory = Options{Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstAny}}

func (r *rig) exec(statements string) {
	r.Helper()
	if err := r.db.Exec(r.Context(), statements); err != nil {
		r.Fatal(err)
	}
}

// restore sets the database back to its state after a version of the only aggregate.
func (r *rig) restore(version int) {
	r.Helper()
	r.exec(fmt.Sprintf(`delete from processed_events where event_id in (select event_id from effects where version > %[1]d);
		delete from effects where version > %[1]d;
		update consumer_positions set version = %[1]d;
		update consumer_starts set next_offset = %[1]d`, version))
}

func (r *rig) awaitBookmark(next int) {
	r.Helper()
	testkit.Await(r.T, fmt.Sprint("a bookmark at ", next), func() bool {
		return r.scalar("select count(*) from consumer_starts where next_offset = $1", next) == 1
	})
}

// consumeTo runs a member until the group has committed an offset.
func (r *rig) consumeTo(next int64, o Options) *member {
	r.Helper()
	m := r.start(o)
	testkit.Await(r.T, fmt.Sprint("offset ", next), func() bool { return r.committed()[0] == next })
	m.stop()
	return m
}

func TestStartAtBookmark(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 6)...)
	r.consumeTo(6, Options{})

	r.exec("update consumer_starts set next_offset = 2") // as after a crash
	r.publish(r.some(7, 7)...)
	if m := r.consumeTo(7, Options{}); m.log.count(lostEffectsWarning) != 0 {
		t.Errorf("duplicates caused a warning:\n%s", m.log)
	}

	r.restore(3)
	r.publish(r.some(8, 8)...)
	if m := r.consumeTo(8, Options{Workers: 2}); m.log.count(lostEffectsWarning) != 1 {
		t.Errorf("want one warning:\n%s", m.log)
	}
	r.check(8)
}

func TestForwardResetIsRespected(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	o := Options{Consumer: outbox.ConsumerOptions{Dedup: outbox.ByID}}
	r.publish(r.some(1, 2)...)
	r.consumeTo(2, o)
	r.publish(r.some(3, 6)...)
	r.setOffsets(5)
	// Only the reset itself can be stored, as if each process crashed after its first commit.
	r.exec("alter table consumer_starts add check (next_offset <= 5)")
	r.consumeTo(6, o)
	r.publish(r.some(7, 7)...)
	r.consumeTo(7, o)
	if sum := r.scalar("select sum(version)::int from effects"); sum != 1+2+6+7 {
		t.Errorf("the applied versions add up to %d; want versions 1, 2, 6 and 7", sum)
	}
}

func TestResetWithTheMarkIsUndone(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 2)...)
	m := r.consumeTo(2, Options{})
	r.publish(r.some(3, 6)...)
	r.setOffsetsWith(m.opt.commitMark(), 5)
	r.consumeTo(6, Options{})
	r.check(6)
}

// TestTakeoverFromTheSQLFunctions restores the database of a consumer that committed with confluent-kafka for Python.
func TestTakeoverFromTheSQLFunctions(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(r.some(1, 6)...)
	m := r.consumeTo(6, Options{})
	r.restore(3)
	const open = "select count(*) from open_partition($1, $1, $2, 0, 3, null, 0) where mark = $3"
	if r.scalar(open, m.opt.Group, m.opt.Topics[0], m.opt.commitMark()) != 1 {
		t.Fatal("open_partition returns another mark")
	}
	r.setOffsetsWith(m.opt.commitMark()+"\x00", 6)
	r.publish(r.some(7, 7)...)
	r.consumeTo(7, Options{})
	r.check(7)
}

func TestPostdatedRecordIsNoLossInAFreshDatabase(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	records := r.some(1, 3)
	records[0].Time = time.Now().Add(30 * time.Minute)
	for _, record := range records {
		r.publish(record)
	}
	r.consumeTo(3, Options{})
	r.exec("select reset_consumer(consumer) from consumer_groups")
	r.publish(r.some(4, 4)...)
	if lost := r.consumeTo(4, midHistory).progress().Lost; lost != 0 {
		t.Errorf("%d records were reported lost", lost)
	}
	r.check(4)
}

// TestStartWithoutBookmark forgets the processed events of three partitions, so that any rewind has effects.
func TestStartWithoutBookmark(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change string
		lost   int64 // records of each partition
	}{
		"older backup, or early start": {"delete from consumer_starts", 2},
		"fresh database":               {"select reset_consumer(consumer) from consumer_groups", 0},
		"tables just migrated":         {"update consumer_starts set next_offset = null, sample_offset = null, sample_checksum = null", 0},
		"tables without bookmarks":     {"delete from consumer_starts; alter table consumer_starts drop column failing", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := setup(t, 3)
			awaitOffsets := func(next int64) {
				testkit.Await(t, fmt.Sprint("offset ", next), func() bool { return slices.Min(r.committed()) == next })
			}
			older := r.some(1, 1)
			for i := range older { // Kafka's timestamps are too coarse for a record just before the consumer's registration
				older[i].Time = time.Now().Add(-time.Second)
			}
			r.publish(older...)
			m := r.start(Options{})
			awaitOffsets(1)
			r.publish(r.some(2, 3)...)
			awaitOffsets(3)
			m.stop()
			r.exec("truncate effects, processed_events, consumer_positions; " + c.change)
			r.publish(r.some(4, 4)...)
			m = r.start(midHistory)
			awaitOffsets(4)
			m.stop()
			if got := m.progress().Lost; got != 3*c.lost {
				t.Errorf("%d records were reported lost, want %d", got, 3*c.lost)
			}
			r.publish(r.some(5, 5)...)
			m = r.start(midHistory)
			awaitOffsets(5)
			if got := m.progress().Lost; got != 0 {
				t.Errorf("%d records were reported lost again", got)
			}
			if got := r.scalar("select count(*) from effects"); got != 3*2 {
				t.Errorf("got %d effects, want those of versions 4 and 5 in three partitions", got)
			}
		})
	}
}

func TestRestoreWhileRunning(t *testing.T) {
	t.Parallel()
	for name, reveal := range map[string]func(*rig) (events int){
		"the timer of an idle member finds other tables": func(r *rig) int {
			r.exec("cluster consumer_starts using consumer_starts_pkey") // gives the table a new file
			return 6
		},
		"a save finds another bookmark": func(r *rig) int {
			r.publish(r.some(7, 7)...)
			return 7
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := setup(t, 1)
			r.publish(r.some(1, 6)...)
			m := r.start(Options{})
			r.awaitBookmark(6)
			r.restore(3)
			events := reveal(r)
			r.awaitEffects(events)
			m.stop()
			r.check(events)
			if m.log.count("partitions assigned") != 1 {
				t.Errorf("reopening caused a rebalance:\n%s", m.log)
			}
		})
	}
}

// TestLateGroupIsAsked restarts the group before it chooses. Its first event is refused, although that is a version 1.
func TestLateGroupIsAsked(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(event(0, "a", 1), event(0, "b", 1), event(0, "a", 2))
	r.setOffsets(1)
	for _, o := range []Options{{}, {Workers: 2}} {
		m := r.start(o)
		m.awaitLog("FirstVersion")
		m.stop()
		if offset := r.committed()[0]; offset != 1 || r.scalar("select count(*) from parked_events") != 0 {
			t.Fatalf("the event was parked or skipped; the group's offset is %d", offset)
		}
	}
	r.consumeTo(3, midHistory)
	r.awaitEffects(2)
}

// TestOnlyALateGroupIsAsked delivers version 2 before version 1, after a restart above offset 0.
func TestOnlyALateGroupIsAsked(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.publish(event(0, "a", 1))
	r.consumeTo(1, Options{})
	r.publish(event(0, "b", 2), event(0, "b", 1))
	r.consumeTo(3, Options{})
	r.check(3)
}
