package sim

import (
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/slot"
)

// replicationSlot is the relay's slot. Its position is saved now and then, and a crash takes it back there.
type replicationSlot struct {
	gone             error // slot.ErrNotFound or slot.ErrLost; nil: it is usable
	confirmed, saved pglogrepl.LSN
	used             bool // a session has read from it
	synced           bool // it came to this server by synchronization
}

// server is what identifies the running server, and its statistics.
type server struct {
	systemID  string
	timeline  int32
	ended     map[int32]pglogrepl.LSN // older timelines
	life      int                     // counts restores and upgrades; no connection outlives one
	startedAt time.Time
	resetAt   time.Time // of the statistics; zero: never
	counted   int64     // rows deleted from the outbox since then
}

func (pg *postgres) history(lsn pglogrepl.LSN) slot.History {
	return slot.History{SystemID: pg.systemID, Timeline: pg.timeline, LSN: lsn}
}

// countedIn names the life of the statistics.
func (pg *postgres) countedIn() string { return fmt.Sprint(pg.life, "/", pg.resetAt.UnixNano()) }

func (pg *postgres) resetStatistics() {
	pg.resetAt, pg.counted, pg.used = time.Now(), 0, false
	pg.resets++
}

// found is what a session learns before it streams. The mutex is held.
func (pg *postgres) found() slot.Found {
	s, used := pg.server, pg.used
	return slot.Found{
		SystemID: s.systemID, Timeline: s.timeline, WALEnd: pg.end, Slot: pg.confirmed, Synced: pg.synced, Published: published(),
		Unused:  func(since time.Time) (bool, error) { return !used && s.resetAt.Before(since), nil },
		Started: func(since time.Time) (bool, error) { return s.startedAt.After(since), nil },
		Ended: func(timeline int32) (pglogrepl.LSN, bool, error) {
			end, ok := s.ended[timeline]
			return end, ok, nil
		},
	}
}

// createSlot creates the slot at the end of the WAL. The mutex is held.
func (pg *postgres) createSlot(why cause) {
	pg.end += 56
	pg.replicationSlot = replicationSlot{confirmed: pg.end, saved: pg.end}
	pg.world.log("postgres", "slot created at %v", pg.end)
	pg.skipped(pg.end, why, false)
}

// dropSlot drops or invalidates the slot. The mutex is held.
func (pg *postgres) dropSlot(how error) {
	pg.drop(errReset)
	pg.world.log("postgres", "slot at %v is gone: %v", pg.confirmed, how)
	pg.replicationSlot = replicationSlot{gone: how}
}

// advanceSlot is pg_replication_slot_advance to the end of the WAL. The mutex is held.
func (pg *postgres) advanceSlot() {
	pg.drop(errReset)
	pg.world.log("postgres", "slot advanced from %v to %v", pg.confirmed, pg.end)
	pg.confirmed, pg.used = pg.end, true
	c := pg.checkpoint
	withinReserve := c.Ahead != nil && pg.end <= c.LSN+pglogrepl.LSN(*c.Ahead) // a clean stop leaves no reserve
	pg.skipped(pg.end, slotAdvanced, withinReserve)
}
