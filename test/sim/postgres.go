package sim

import (
	"cmp"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	slotName = "walpost"
	// walSenderTimeout is when the server gives a silent client up.
	walSenderTimeout = 10 * time.Second
	walStart         = pglogrepl.LSN(1000)
)

// postgres is the server: WAL, one slot, and the checkpoint tables. WAL and
// tables are durable when they are written; the slot's position is not, and a
// crash takes it back to when it was last saved.
type postgres struct {
	world *world
	mu    sync.Mutex

	server
	database
	replicationSlot
	cursor *cursor // takes the place of the slot; nil unless the relay polls

	down        int // faults that keep it down
	runs        int // counts its starts
	stopping    bool
	active      *session
	reading     *instance   // it has a snapshot of the table
	keepingRows int         // instances that keep cleanup away
	noTables    bool        // walpost's tables do not exist
	forgetful   bool        // a clean restart takes the slot back, too (up to 16)
	backups     []*database // that will be restored
	changed     chan struct{}
	instances   []*instance

	// What the judge knows, and no restore takes back.
	written            int // transactions that were committed
	restores           int
	proven             int // those in the WAL that were found in Kafka
	fates              map[string]*fate
	forgotten          map[string]*row    // events that a restore has taken
	repeating          map[[2]string]bool // by topic and key; see keptForgotten
	applicationDeletes bool
	resets             int // of the statistics
}

func newPostgres(w *world) *postgres {
	return &postgres{
		world: w, changed: make(chan struct{}), fates: map[string]*fate{}, forgotten: map[string]*row{}, repeating: map[[2]string]bool{},
		server:          server{systemID: "7000", timeline: 1},
		database:        database{end: walStart, kafkaOnly: map[recordAt]checkpoint.KafkaOnly{}, snapshotDone: true},
		replicationSlot: replicationSlot{confirmed: walStart, saved: walStart},
	}
}

func (pg *postgres) notify() {
	close(pg.changed)
	pg.changed = make(chan struct{})
}

func (pg *postgres) with(f func()) { pg.mu.Lock(); f(); pg.notify(); pg.mu.Unlock() }

// write commits a transaction, or leaves only its WAL. It reports false when
// the server takes none.
func (pg *postgres) write(t *transaction) bool {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if pg.down > 0 || pg.stopping {
		return false
	}
	pg.end += aligned(t.Foreign)
	if t.Aborted {
		pg.end += pglogrepl.LSN(40*len(t.Events)) + 24
		pg.notify()
		return true
	}
	c := newCommitted(pg.end, t, time.Now())
	pg.wal = append(pg.wal, c)
	pg.end = c.end
	pg.written++
	for i := range c.events {
		pg.world.log("postgres", "commit %s at %v ending %v", c.events[i].ID, c.commit, c.end)
	}
	pg.notify()
	return true
}

// aligned is the room that records take.
func aligned(bytes int) pglogrepl.LSN { return pglogrepl.LSN(bytes+7) &^ 7 }

// foreign moves the WAL's end.
func (pg *postgres) foreign(bytes int) {
	pg.with(func() {
		if pg.down == 0 && !pg.stopping {
			pg.end += aligned(bytes)
		}
	})
}

// crash ends all sessions at once and takes the slot back.
func (pg *postgres) crash() {
	pg.with(func() {
		pg.world.log("postgres", "crash: slot back from %v to %v", pg.confirmed, pg.saved)
		pg.down++
		pg.stopping = false
		pg.confirmed, pg.reading = pg.saved, nil
		pg.resetStatistics()
		pg.drop(errReset)
	})
}

// stop is a fast shutdown: the walsender sends what there is and waits until the
// client has reported it. That must not take long, whatever Kafka does.
func (pg *postgres) stop() {
	pg.with(func() { pg.stopping = true })
	pg.world.log("postgres", "fast shutdown")
	began := time.Now()
	pg.mu.Lock()
	for _, i := range pg.instances {
		if f := i.shutdown; f != nil && !i.isDead() {
			pg.world.spawn(func() {
				if i.postgres.reach(context.Background()) == nil { // the message to a process that is held arrives later
					f()
				}
			})
		}
	}
	for pg.active != nil && !pg.active.reported() && pg.stopping {
		s := pg.active
		changed := pg.changed
		pg.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(100 * time.Millisecond):
		}
		pg.mu.Lock()
		if s.silent() {
			began = time.Now() // the server's timeout is for that
		}
		if took := time.Since(began); took > 3*time.Second && pg.active == s {
			pg.world.fail("R8", "a fast shutdown has waited %v for the relay", took)
			break
		}
	}
	if !pg.stopping { // it crashed meanwhile
		pg.down++ // the caller starts it too
		pg.mu.Unlock()
		return
	}
	pg.down++
	pg.stopping, pg.reading = false, nil
	pg.drop(io.ErrUnexpectedEOF)
	if pg.forgetful {
		pg.confirmed = pg.saved
	} else {
		pg.saved = pg.confirmed
	}
	pg.world.log("postgres", "down after %v, slot at %v", time.Since(began), pg.confirmed)
	pg.notify()
	pg.mu.Unlock()
}

func (pg *postgres) start() {
	pg.with(func() { pg.down, pg.runs, pg.startedAt = pg.down-1, pg.runs+1, time.Now() })
}

// save makes the slot's position durable, as the server does now and then.
func (pg *postgres) save() { pg.with(func() { pg.saved = pg.confirmed }) }

var errReset = &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}

// drop ends the walsender, or the connection that polls.
func (pg *postgres) drop(err error) {
	if pg.cursor != nil {
		pg.cursor.session = nil
	}
	if s := pg.active; s != nil {
		pg.active = nil
		s.err = err
	}
}

// terminate is pg_terminate_backend, or a connection that is cut.
func (pg *postgres) terminate() {
	pg.with(func() {
		pg.world.log("postgres", "walsender ended")
		pg.drop(errReset)
	})
}

// unreachable says why a connection to that life of the server carries no statement. The mutex is held.
func (pg *postgres) unreachable(who *instance, life int) error {
	if pg.down > 0 || who.isDead() {
		return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	if life != pg.life {
		return errReset
	}
	return nil
}

// reader is the instance whose session has the slot or cursor, if any, and when that was opened. The mutex is held.
func (pg *postgres) reader() (*instance, time.Time) {
	if s := pg.active; s != nil {
		return s.who, s.opened
	}
	if c := pg.cursor; c != nil && c.session != nil && time.Now().Before(c.leaseUntil) {
		return c.owner, c.session.opened
	}
	return nil, time.Time{}
}

// refused says why there is no session now. The mutex is held.
func (pg *postgres) refused() error {
	if pg.down > 0 || pg.stopping {
		return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	if pg.gone != nil {
		return &problem.Error{Kind: pg.gone, Text: pg.gone.Error()}
	}
	if pg.active != nil {
		return &problem.Error{Kind: catalog.ErrInUse, Text: "slot is active for " + pg.active.who.name}
	}
	return nil
}

// isTableRead says that an instance has the advisory lock of a snapshot or backfill. The mutex is held.
func (pg *postgres) isTableRead() bool { return pg.reading != nil && !pg.reading.isDead() }

// open is START_REPLICATION with what slot.Open does around it.
func (pg *postgres) open(who *instance, begin slot.Begin) (*session, error) {
	if err := begin.Before(); err != nil {
		return nil, err
	}
	pg.mu.Lock()
	found, life, err := pg.found(), pg.life, pg.refused()
	pg.mu.Unlock()
	if err != nil {
		return nil, err
	}
	start, delivered, err := begin.At(found)
	if err != nil {
		return nil, err
	}
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if err := cmp.Or(pg.unreachable(who, life), pg.refused()); err != nil {
		return nil, err
	}
	if pg.isTableRead() {
		return nil, &problem.Error{Kind: catalog.ErrInUse, Text: pg.reading.name + " reads the table"}
	}
	if pg.confirmed > found.Slot {
		return nil, &problem.Error{Kind: catalog.ErrInUse, Text: "the slot moved while it was taken"}
	}
	if start > pg.end {
		pg.world.fail("R6", "%s asks for %v, the WAL ends at %v", who.name, start, pg.end)
	}
	start = max(start, pg.confirmed)
	confirmed := pg.confirmed
	if delivered {
		confirmed = start
		pg.check("start", who, start)
	}
	s := &session{
		pg: pg, who: who, history: pg.history(start), life: life, opened: time.Now(),
		sent: start, confirmed: confirmed, flushed: confirmed, walEnd: pg.end, done: make(chan struct{}),
	}
	for s.next < len(pg.wal) && pg.wal[s.next].commit < start {
		s.next++
	}
	pg.active, pg.used = s, true
	who.sent = max(who.sent, start)
	pg.world.spawn(s.beat)
	pg.world.log("postgres", "%s streams from %v, the slot is at %v", who.name, start, pg.confirmed)
	return s, nil
}

// check is invariant I1: whatever commits below lsn is in Kafka, where nothing
// can lose it; the server would never send it again. What an incident has taken is left to I9.
func (pg *postgres) check(what string, who *instance, lsn pglogrepl.LSN) {
	if pg.cursor != nil {
		pg.checkCursor(what, who, lsn)
		return
	}
	w := pg.world
	if at, found := slices.BinarySearchFunc(pg.wal, lsn, func(c *committed, lsn pglogrepl.LSN) int { return cmp.Compare(c.commit, lsn) }); found {
		w.fail("R1", "%s: %s of %v, the start of a commit record: %d events come again for ever", who.name, what, lsn, len(pg.wal[at].events))
	}
	w.cluster.mu.Lock()
	defer w.cluster.mu.Unlock()
	for ; pg.proven < len(pg.wal) && pg.wal[pg.proven].commit < lsn; pg.proven++ {
		for i := range pg.wal[pg.proven].events {
			if id := pg.wal[pg.proven].events[i].ID; !pg.safe(id) && pg.fate(id).missed == 0 {
				w.failEvent("I1", id, "%s: %s of %v although %s, committed at %v, is neither in Kafka nor in quarantine", who.name, what, lsn, id, pg.wal[pg.proven].commit)
				return
			}
		}
	}
}
