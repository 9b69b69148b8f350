package poll

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

const (
	// DefaultLease is how long the other instances wait after one has died.
	DefaultLease = 10 * time.Second
	// An outbox is looked at again after shortest, and after up to longest while nothing comes.
	shortest = 5 * time.Millisecond
	longest  = 1500 * time.Millisecond
	// mostWindows bounds how much is handed over while something older is not published.
	mostWindows = 512
	// leap is what the positions of a new window leave free after one that another session has begun. Rows
	// that were at its end may have been deleted, and no other row must have the position of one that is in
	// quarantine.
	leap = 1 << 32
	// widest is how far the numbers of a window may lie apart. Positions grow with them, and must not run out.
	widest = 1 << 40
)

// Options say what to read.
type Options struct {
	Config      *pgx.ConnConfig // with pg.Pooled
	Cursor      string          // its name
	Application string          // application_name
	Instance    string          // who takes the lease
	Table       slot.Table
	// Fits says whether the table's columns make an event; may be nil.
	Fits func(*slot.Definition) error
	// Begin decides where the session begins. Nil: where the cursor is.
	Begin slot.Begin
	// Timeline is that of the server; may be nil.
	Timeline func() int32
	// Initial takes also the rows that were there before the cursor, if no relay has polled yet.
	Initial bool
	// Marks is the column with the time when a row was published, for a table without a column tx. Empty: there is none.
	Marks string
	// Key is needed where Cursor is the name of a share.
	Key Key
	// ID names the column with the id of the event, which tells rows with marks apart; may be nil.
	ID Key
	// Payload names the column with the payload; may be nil.
	Payload Key
	// Unmoved looks without taking: no lease, and the cursor stays where it is.
	Unmoved bool
	// LongMessage is the size above which a row is handed over as a Reader. Zero: none is.
	LongMessage int
	// ConfirmInterval is the shortest time between two writes of the same window; default 100 ms.
	ConfirmInterval time.Duration
	Lease           time.Duration // default DefaultLease
	Log             *zap.Logger
}

// Stream is one session that polls. Receive belongs to one goroutine; a second one, owned by the
// Stream, keeps the lease and writes how far everything is confirmed.
type Stream struct {
	opt       Options
	log       *zap.Logger
	ctx       context.Context
	cancel    context.CancelCauseFunc
	done      chan struct{} // closed when nothing is written any more
	moved     chan struct{} // a token: the confirmed position grew
	settling  chan struct{} // a token for the goroutine that receives: the confirmed position grew
	history   slot.History
	published *slot.Published
	walEnd    pglogrepl.LSN

	// Of the goroutine that receives:
	outbox    *outbox
	reader    *pgx.Conn
	page      page
	resumed   []window // windows that another session has begun, and this one has not read
	spans     []span   // of the window, after the current one
	span      *span    // the current one; nil: the page is the first of a new window
	beginning edge     // of the window; what is visible there was handed over before
	end       edge
	lastLook  time.Time // by the server's clock
	newSince  time.Time // the window's rows were committed after it; zero: unknown
	number    int64     // to go on with
	highest   int64     // number that a look has found, see watchOrder
	next      int64     // the position after what was handed over
	first     int64     // number with which the window began
	shift     int64     // position - number, in this window
	step      int       // of the row under way
	described []byte
	message   []byte
	rest      bytes.Reader
	pause     time.Duration // before the next look
	looked    time.Time     // time of the last look
	patience  time.Duration // for an answer of the server; zero: there is no end
	windows   int           // number of open windows
	leaps     bool          // the next window keeps its distance
	again     []taken       // rows with marks that another session has begun with
	named     bool          // the cursor names those of the page
	since     time.Time     // when another session found the row where this one began; zero: not known
	backlog   backlog       // for rows with marks
	looks     looks         // for rows with marks

	writing sync.Mutex // guards cursor
	cursor  cursor
	closed  bool         // nothing is written any more
	until   atomic.Int64 // the lease, since started
	wrote   atomic.Int64 // when the cursor was written last, since started
	skew    atomic.Int64 // the server's clock against ours
	undated atomic.Int64 // rows below this position may wait for longer than their time says

	mu        sync.Mutex
	received  pglogrepl.LSN
	confirmed pglogrepl.LSN
	flushed   pglogrepl.LSN
	lastSeen  time.Time
	written   checkpoint.Cursor
	opened    time.Time // see noteOpened
	unmarked  *pg.Error // why published rows have no marks
}

// edge is a snapshot with the server's time when it was taken.
type edge struct {
	snapshot snapshot
	at       time.Time
}

// started is what our own deadlines count from, by the monotonic clock.
var started = time.Now()

// Open takes the lease, and begins where Begin says.
func Open(ctx context.Context, opt Options) (_ *Stream, err error) {
	if opt.Lease <= 0 {
		opt.Lease = DefaultLease
	}
	if opt.ConfirmInterval <= 0 {
		opt.ConfirmInterval = 100 * time.Millisecond
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	s := &Stream{opt: opt, log: opt.Log, done: make(chan struct{}), moved: make(chan struct{}, 1), settling: make(chan struct{}, 1)}
	if opt.Begin != nil {
		if err := opt.Begin.Before(); err != nil {
			return nil, err
		}
	}
	if s.reader, err = pg.Connect(ctx, opt.Config, opt.Application); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			_ = s.reader.Close(ctx)
			if s.cursor.conn != nil {
				_ = s.cursor.conn.Close(ctx)
			}
		}
	}()
	outbox, def, err := outboxOf(ctx, s.reader, opt)
	if err != nil {
		return nil, err
	}
	outbox.identify(def, opt.ID)
	if opt.Payload != nil {
		outbox.payload = opt.Payload(def)
	}
	s.outbox, outbox.writes = outbox, !opt.Unmoved
	s.page.oid, s.page.table, s.page.patience = def.OID, opt.Table, opt.Lease/2
	s.page.number, outbox.most = outbox.number, min(opt.LongMessage, longRow)
	for _, c := range def.Generated {
		s.page.generated = append(s.page.generated, c.Name)
	}
	if err := s.reader.QueryRow(ctx, columnsSQL, int64(def.OID), outbox.payload).Scan(&outbox.wide, &outbox.printed, &outbox.payloadAt); err != nil {
		return nil, pg.Describe(err)
	}
	if s.cursor.conn, err = pg.Connect(ctx, opt.Config, opt.Application); err != nil {
		return nil, err
	}
	s.cursor.name, s.cursor.owner, s.cursor.lease, s.cursor.outbox = opt.Cursor, opt.Instance, opt.Lease, outbox
	if err := s.cursor.claim(ctx, opt.Table, opt.Initial, opt.Unmoved); err != nil {
		return nil, needsPrimary(err)
	}
	claimed := time.Now()
	err = s.hold(ctx, func(ctx context.Context) error { return s.begin(ctx, def) })
	if err == nil && !opt.Unmoved {
		err = s.cursor.write(ctx, false)
	}
	s.patience = s.patienceAfter(time.Since(claimed))
	if err != nil {
		if !opt.Unmoved {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			_ = s.cursor.write(ctx, true)
		}
		return nil, err
	}
	s.until.Store(int64(s.cursor.until.Sub(started)))
	s.written, s.opened = s.cursor.state(opt.Table), s.cursor.marking.since
	s.noteOpened()
	s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	go s.keep()
	return s, nil
}

// columnsSQL gives the columns whose values can be large, and of these all but text, JSON as text, bytes and numbers.
// Last comes the place of column $2.
const columnsSQL = `select coalesce(array_agg(attname::text) filter (where attlen = -1), '{}'),
       coalesce(array_agg(attname::text) filter (where attlen = -1 and typcategory not in ('S', 'N') and atttypid not in ('json'::regtype, 'xml'::regtype, 'bytea'::regtype)), '{}'),
       coalesce(min(attnum) filter (where attname = $2::text), 0)::smallint
  from pg_attribute join pg_type t on t.oid = atttypid where attrelid = $1::bigint::oid and attnum > 0 and not attisdropped`

// begin asks where to go on. A window that is open is read from there.
func (s *Stream) begin(ctx context.Context, def *slot.Definition) error {
	if err := s.checkWaiting(ctx, def); err != nil {
		return err
	}
	c := &s.cursor
	s.end, s.next = c.done, c.position
	table, err := slot.PolledTable(ctx, s.reader, def, s.outbox.tx)
	if err != nil {
		return err
	}
	s.page.form = formOf(&table)
	last := c.position + int64(len(c.marking.rows))
	done := c.done
	for _, w := range c.windows {
		if last, err = s.queueWindow(done.snapshot, w); err != nil {
			return err
		}
		done = w.end
	}
	s.published = &slot.Published{
		// The mark of the table that the checkpoint keeps. What waits in a table when another one takes its name
		// is a gap.
		Publication: slot.Publication{Name: "poll", Insert: true},
		Tables:      []slot.PublishedTable{table},
		SystemID:    c.systemID,
	}
	timeline := int32(1)
	if s.opt.Timeline != nil {
		timeline = max(s.opt.Timeline(), 1)
	}
	start, confirmed := c.position, c.position
	if s.opt.Begin != nil {
		from, delivered, err := s.opt.Begin.At(slot.Found{
			SystemID: c.systemID, Timeline: timeline, WALEnd: pglogrepl.LSN(last), Slot: pglogrepl.LSN(c.position),
			Synced:    true, // the cursor comes with the database
			Published: s.published,
			Ended:     func(int32) (pglogrepl.LSN, bool, error) { return 0, false, nil },
			Unused:    func(time.Time) (bool, error) { return false, nil },
		})
		if err != nil {
			return err
		}
		if start = max(start, int64(from)); delivered {
			confirmed = start
		}
	}
	for len(s.resumed) > 1 && start >= s.resumed[1].position {
		s.end, s.resumed = s.resumed[0].end, s.resumed[1:]
	}
	if len(s.resumed) > 0 {
		w := &s.resumed[0]
		w.number, w.position = w.number+start-w.position, start
	}
	s.again = c.marking.rows[min(max(start-c.position, 0), int64(len(c.marking.rows))):]
	if start == c.position {
		s.since = c.marking.since
	}
	s.next, s.windows, s.leaps = start, len(c.windows), len(c.windows) > 0
	s.confirmed, s.flushed, s.received = pglogrepl.LSN(confirmed), pglogrepl.LSN(c.position), pglogrepl.LSN(start)
	s.history = slot.History{SystemID: c.systemID, Timeline: timeline, LSN: pglogrepl.LSN(start), Server: c.server}
	s.walEnd = pglogrepl.LSN(last)
	if c.marking.column != "" {
		return s.countMarked(ctx)
	}
	return s.present(ctx)
}

// present makes a window of what is there now, which the caller writes. A standby that was promoted can have rows that a relay has published, and
// lack their window: so the relay has to look for them in Kafka, too.
func (s *Stream) present(ctx context.Context) error {
	c := &s.cursor
	from, position := c.done, int64(s.walEnd)
	if n := len(c.windows); n > 0 {
		from, position = c.windows[n-1].end, position+leap
	}
	first := s.outbox.firstPage(from.snapshot)
	err := s.ask(func(_ string, most int) (string, error) { return first(unprinted, most) }, math.MinInt64, 1)
	if err != nil {
		return err
	}
	if len(s.page.list) == 0 {
		if len(c.windows) == 0 {
			// All that is visible is published. The old snapshot may be of another table that had the name: what waits there
			// would count as not published yet, and "walpost replay" would leave it out.
			s.end = edge{s.page.before, s.page.now}
			c.done = s.end
		}
		return nil
	}
	w := window{end: edge{s.page.taken, s.page.now}, number: s.page.list[0].number, position: max(position, s.next)}
	last, err := s.queueWindow(from.snapshot, w)
	if err != nil {
		return err
	}
	s.walEnd = pglogrepl.LSN(last)
	c.windows = append(c.windows, w)
	s.leaps = false
	s.windows = len(c.windows)
	return nil
}

// after is the position after a row, in a window that begins at this position with the row first. A number that no sequence can have
// given so soon is an error: the positions of all later rows would come to their end, and these rows would look published.
func (s *Stream) after(position, first, number int64) (int64, error) {
	if uint64(number)-uint64(first) >= widest {
		return 0, apart(s.opt.Table, first, number)
	}
	if position > math.MaxInt64-widest {
		return 0, fmt.Errorf("the cursor is at position %d and has run out of positions for new rows", position)
	}
	return position + number - first + 1, nil
}

// count gives the number that a query finds.
func (s *Stream) count(ctx context.Context, sql string) (n int64, err error) {
	err = pg.InTransaction(ctx, s.reader, func() error {
		if _, err := s.reader.Exec(ctx, patient); err != nil {
			return err
		}
		return s.reader.QueryRow(ctx, sql).Scan(&n)
	})
	return n, err
}

// Published names the table.
func (s *Stream) Published() *slot.Published { return s.published }

// History is what the positions belong to; its LSN is where the stream began.
func (s *Stream) History() slot.History { return s.history }

// WALEnd is after all that was there at the start: earlier relays have handed over nothing beyond.
func (s *Stream) WALEnd() pglogrepl.LSN { return s.walEnd }

// Positions are the newest that was handed over, the newest that the cursor has, and when the server
// has answered last.
func (s *Stream) Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.received, s.flushed, s.lastSeen
}

// Confirm says that everything below lsn is published, or in quarantine.
func (s *Stream) Confirm(lsn pglogrepl.LSN) {
	s.mu.Lock()
	s.confirmed = max(s.confirmed, lsn)
	s.mu.Unlock()
	for _, token := range []chan struct{}{s.moved, s.settling} {
		select {
		case token <- struct{}{}:
		default:
		}
	}
}

func (s *Stream) serverNow() time.Time { return time.Now().Add(time.Duration(s.skew.Load())) }

func (s *Stream) below() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.confirmed)
}

// Done is closed when the session has ended, for any reason.
func (s *Stream) Done() <-chan struct{} { return s.done }

// HeldBack is always nil: only a walsender withholds events.
func (*Stream) HeldBack() error { return nil }

// Abort ends it at once. Receive returns slot.ErrClosed. The lease stays until it is over, or this
// instance takes it again.
func (s *Stream) Abort() {
	s.cancel(slot.ErrClosed)
	<-s.done
}

// EndFor ends it for a reason, which Receive returns.
func (s *Stream) EndFor(why error) {
	s.cancel(why)
	<-s.done
}

// Close writes what is confirmed, gives the lease back and ends the session.
func (s *Stream) Close(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { s.cancel(slot.ErrClosed) })() // another write may wait for the server
	var err error
	if !s.opt.Unmoved {
		err = s.keepConfirmed(ctx, true)
	}
	s.Abort()
	if err != nil {
		return fmt.Errorf("release the cursor's lease: %w", err)
	}
	return nil
}

func (s *Stream) sleep(d time.Duration) bool {
	if d <= 0 {
		return s.ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// Receive gives the next message. Its Data is valid until the next call.
func (s *Stream) Receive() (slot.Message, error) {
	m, err := s.receive()
	if err == nil {
		return m, nil
	}
	if cause := context.Cause(s.ctx); cause != nil {
		err = cause
	}
	s.cancel(err)
	return slot.Message{}, err
}

func (s *Stream) receive() (slot.Message, error) {
	for s.ctx.Err() == nil {
		var err error
		found := true
		switch {
		case s.page.next < len(s.page.list):
			return s.event()
		case s.page.open():
			if err = s.answered(s.page.read); err != nil {
				err = told(err)
			} else if s.outbox.marks != "" {
				err = s.saveRead()
			}
		case s.outbox.marks != "":
			found, err = s.nextMarked()
		case s.page.full() && s.span == nil:
			s.spans, err = s.findSpans(s.beginning.snapshot, s.end.snapshot, s.number)
		case s.page.full():
			err = s.readSpan()
		case len(s.spans) > 0:
			s.span = &s.spans[0]
			s.spans = s.spans[1:]
			err = s.readSpan()
		case len(s.resumed) > 0:
			s.resume()
		case s.crowded():
			found = s.settled()
		default:
			found, err = s.look()
		}
		if err != nil {
			return slot.Message{}, err
		}
		if !found {
			return slot.Message{Keepalive: true, ServerWALEnd: pglogrepl.LSN(s.next), ServerTime: s.serverNow()}, nil
		}
	}
	return slot.Message{}, s.ctx.Err()
}

// resume takes the next window that was begun before this session.
func (s *Stream) resume() {
	w := s.resumed[0]
	s.beginning, s.end, s.resumed = s.end, w.end, s.resumed[1:]
	s.number, s.first, s.shift = w.number, w.number, w.position-w.number
	s.spans = w.spans
	s.next = max(s.next, w.position)
}

// crowded says that no more windows may be open.
func (s *Stream) crowded() bool {
	if s.windows < mostWindows {
		return false
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.cursor.settle(s.below())
	s.windows = len(s.cursor.windows)
	return s.windows >= mostWindows
}

// settled waits until something is confirmed. It is false when that takes long.
func (s *Stream) settled() bool {
	timer := time.NewTimer(longest)
	defer timer.Stop()
	select {
	case <-s.settling:
		return true
	case <-timer.C:
		return false
	case <-s.ctx.Done():
		return true
	}
}

// look asks for rows that are new since the last window. Those that it finds are the next one. The first of
// them are read already, and it is made durable before they are handed over.
func (s *Stream) look() (found bool, err error) {
	if !s.wait() {
		return true, nil
	}
	s.span = nil
	if err := s.askNew(fewRows, s.outbox.firstPage(s.end.snapshot)); err != nil {
		return false, err
	}
	s.noteLook()
	if len(s.page.list) == 0 {
		s.pause = min(max(2*s.pause, shortest), longest)
		s.passed()
		return false, s.finish()
	}
	if list := s.page.list; uint64(list[len(list)-1].number)-uint64(list[0].number) >= widest { // before the window is durable
		return false, apart(s.opt.Table, list[0].number, list[len(list)-1].number)
	}
	if err := s.watchOrder(); err != nil {
		return false, err
	}
	s.beginning, s.end = s.end, edge{s.page.taken, s.page.now}
	if s.leaps {
		s.next, s.leaps = s.next+leap, false
	}
	s.number = s.page.list[0].number
	s.first, s.shift = s.number, s.next-s.number
	if err := s.add(window{end: s.end, number: s.number, position: s.next}); err != nil {
		return false, err
	}
	s.pause = pauseAfter(s.windows)
	return true, nil
}

// pauseAfter is longer where many windows are open, because something is not published for long: so there is room for some minutes.
func pauseAfter(windows int) time.Duration { return min(shortest<<min(windows/8, 10), longest) }

// passed is called when all is handed over that was there at the start, also where rows were deleted since.
func (s *Stream) passed() {
	s.next = max(s.next, int64(s.walEnd))
	s.mu.Lock()
	s.received = max(s.received, pglogrepl.LSN(s.next))
	s.mu.Unlock()
}

// wait lets the pause since the last look pass. It is false when the session has ended.
func (s *Stream) wait() bool {
	if s.pause > 0 && !s.sleep(s.pause+rand.N(s.pause/4+1)-time.Since(s.looked)) {
		return false
	}
	s.looked = time.Now()
	return true
}

// event gives the messages of a row, one after the other: each is a transaction of its own.
func (s *Stream) event() (slot.Message, error) {
	r := &s.page.list[s.page.next]
	position := r.number + s.shift
	committed := r.started
	if committed.IsZero() {
		if committed = s.looks.since; !s.looks.all {
			s.undated.Store(math.MaxInt64)
		}
	}
	switch {
	case s.outbox.marks == "":
		committed = clamp(committed, s.beginning.at, s.end.at)
	case !committed.IsZero(): // marks have no windows
	case !s.since.IsZero() && position == int64(s.history.LSN):
		committed = s.since
	default:
		committed = s.page.now
	}
	m := slot.Message{WALStart: pglogrepl.LSN(position), ServerWALEnd: pglogrepl.LSN(position), ServerTime: s.serverNow()}
	s.message = s.message[:0]
	switch {
	case s.step == begin:
		if s.outbox.marks == "" { // else the rows are counted
			if _, err := s.after(s.first+s.shift, s.first, r.number); err != nil {
				return slot.Message{}, err
			}
		}
		if err := s.leased(); err != nil {
			return slot.Message{}, err
		}
		s.message, s.step = appendBegin(s.message, position, committed, uint32(r.id)), insert
	case s.step == insert && !bytes.Equal(s.described, s.page.relation):
		s.described = bytes.Clone(s.page.relation)
		s.message = append(s.message, s.described...)
	case s.step == insert && r.long:
		s.step = commit
		err := s.long(r, &m)
		return m, err
	case s.step == insert:
		m.Data, s.step = r.insert, commit
		if most := s.opt.LongMessage; most > 0 && len(r.insert) > most {
			s.rest.Reset(r.insert[headOfLong:])
			m.Data, m.Rest, m.Size = r.insert[:headOfLong], &s.rest, int64(len(r.insert))
		}
		return m, nil
	default:
		s.message, s.step = appendCommit(s.message, position, committed), begin
		s.page.next++
		s.number, s.next = r.number+1, position+1
		s.mu.Lock()
		s.received = max(s.received, pglogrepl.LSN(s.next))
		s.mu.Unlock()
	}
	m.Data = s.message
	return m, nil
}

// headOfLong is how much of a long message is Data.
const headOfLong = 1 << 10

// The messages of a row.
const (
	begin = iota
	insert
	commit
)
