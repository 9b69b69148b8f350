package slot

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/slot/catalog"
)

// StreamOptions say what to stream from where.
type StreamOptions struct {
	Connector   bool // the tables are those of a Debezium connector
	Config      *pgx.ConnConfig
	Slot        string
	Publication string
	Application string // application_name, shown by pg_stat_replication
	// Conn is an ordinary connection to the server of Config, which Open uses for its checks and leaves open.
	// If it is nil, Open connects.
	Conn *pgx.Conn
	// OnFree is called when Open has found the slot free, before it takes it. It may be nil.
	OnFree func()
	// Begin decides where the session begins. Nil: at the slot's own position.
	Begin Begin
	// Consumer lets the session use protocol 2, which streams large transactions. If it is nil, the session uses protocol 1.
	Consumer streaming.Consumer
	// Tables must be in the publication; when Expected is set, the same ones as
	// then.
	Tables   []catalog.Table
	Expected *catalog.Published
	// Select finds further outbox tables in the catalog. It may be nil.
	Select catalog.Selector
	// Fits says at the first start whether a table's columns make an event.
	Fits func(*catalog.Definition) error
	// LastMark returns the Mark that the slot's last relay has stored, or "". It saves Open from reading the history
	// of those tables again. Its error refuses the slot, also while another instance has it. It may be nil.
	LastMark func(context.Context, *pgx.Conn) (string, error)
	// Unmoved leaves the slot where it is: nothing is confirmed, wherever the
	// stream starts.
	Unmoved bool
	// Messages asks for logical messages too (pg_logical_emit_message).
	Messages bool
	// LongMessage is the size above which a message is handed over as a Reader. Zero: none is.
	LongMessage int
	// StatusInterval bounds the time between two status updates; it is lowered
	// to a third of wal_sender_timeout. Default and maximum 10 s.
	StatusInterval time.Duration
	// ConfirmInterval bounds how soon after another a moved position is sent.
	// Default 100 ms.
	ConfirmInterval time.Duration
	Log             *zap.Logger
}

// Stream is one replication session on a slot.
//
// Whose the memory is: a Message's Data is a piece of the buffer that the
// connection is read into. It is valid until the next call of Receive. A caller
// that wants to keep it has to copy it.
//
// Receive belongs to one goroutine. A second one, owned by the Stream, sends
// status updates, so that a reader that is held up does not make the server
// think we are gone. No read has a deadline: a context that ends in a read
// would set the deadline of the whole connection and tear a status update that
// is being written apart. To stop, call Close or Abort.
//
// Invariant I5: the flush position never goes backwards, and all three
// positions are always set explicitly. Zero is sent as the flush position only
// where the protocol gives it the meaning "nothing to confirm" (see
// sendStatus); the client library would turn it into the write position.
type Stream struct {
	opt     StreamOptions
	log     *zap.Logger
	conn    *pgconn.PgConn
	history History
	start   pglogrepl.LSN
	tables  *catalog.Published
	walEnd  pglogrepl.LSN
	warned  bool          // the server has warned of a standby, and has sent no data since
	lent    []byte        // the last message's data, which the caller may use until the next Receive
	slotAt  pglogrepl.LSN // its position when the stream began
	pid     int32         // of our walsender

	senderTimeout time.Duration // wal_sender_timeout; zero: none
	serverStart   *time.Time    // nil: the server does not tell

	moved  chan struct{} // the confirmable position moved
	asked  chan struct{} // the server wants an answer now
	stop   chan struct{} // closed by cut
	once   sync.Once
	ended  chan struct{} // closed when Receive returned its last error
	ending sync.Once
	done   chan struct{} // closed when the status goroutine has returned

	mu        sync.Mutex
	received  pglogrepl.LSN // newest position seen: the write position
	confirmed pglogrepl.LSN // may be sent as the flush position
	flushed   pglogrepl.LSN // the newest flush position sent; before the first, where the stream began
	lastSeen  time.Time
	closing   bool
	why       error // of EndFor
	held      held

	writing sync.Mutex // one message at a time
	silence silenceReader
	frames  *frames
	backlog backlog

	streamed streamed
}

// walSenderTimeoutDefault is asked for unless the DSN says otherwise: after an
// instance has frozen or its network is gone, the server frees the slot after
// this time instead of the usual minute.
const walSenderTimeoutDefault = "10s"

// readBuffer is the size of the socket reads: pgoutput sends small messages,
// and the default of 8 kB costs a system call for a handful of them.
const readBuffer = 256 << 10

// Open checks the slot and starts to stream. What is wrong with the slot comes
// back as a *problem.Error with a kind; other errors are passing faults of the
// connection.
func Open(ctx context.Context, opt StreamOptions) (*Stream, error) {
	if opt.StatusInterval <= 0 || opt.StatusInterval > 10*time.Second {
		opt.StatusInterval = 10 * time.Second
	}
	if opt.ConfirmInterval <= 0 {
		opt.ConfirmInterval = 100 * time.Millisecond
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	var err error
	side := opt.Conn
	if opt.Conn = nil; side == nil { // the stream keeps opt
		if side, err = pg.Connect(ctx, unprepared(opt.Config), opt.Application); err != nil {
			return nil, err
		}
		defer func() { _ = side.Close(context.WithoutCancel(ctx)) }()
	}
	s := &Stream{
		opt:   opt,
		log:   opt.Log,
		moved: make(chan struct{}, 1),
		asked: make(chan struct{}, 1),
		stop:  make(chan struct{}),
		ended: make(chan struct{}),
		done:  make(chan struct{}),
	}
	info, err := s.preflight(ctx, side)
	if err != nil {
		return nil, err
	}
	if opt.OnFree != nil {
		opt.OnFree()
	}
	if opt.Expected.IsElsewhere(info.SystemID) {
		s.opt.Expected = nil // Begin decides about that
	}
	conf := pg.ReplicationConfig(opt.Config, opt.Application)
	if pg.AnyBytes(side.PgConn()) {
		pg.TakeAnyBytes(conf)
	}
	conf.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		s.silence.Reader = r
		s.frames = &frames{from: bufio.NewReaderSize(&s.silence, readBuffer), most: opt.LongMessage}
		return pgproto3.NewFrontend(s.frames, w)
	}
	conf.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.Routine == standbyRoutine {
			return // it comes every few seconds; see heldBack
		}
		s.log.Warn("notice from PostgreSQL", zap.String("sqlstate", n.Code), zap.String("notice", n.Message))
	}
	pg.SetDefault(conf, "wal_sender_timeout", walSenderTimeoutDefault)
	if err = s.connect(ctx, conf, side); err != nil {
		return nil, err
	}
	socket.LimitWindow(s.conn.Conn())
	err = s.begin(ctx, side, info)
	if err == nil {
		err = s.recheckSlot(ctx, side)
	}
	if err != nil {
		_ = s.conn.Close(ctx)
		return nil, err
	}
	go s.statusLoop()
	return s, nil
}

// Published is the publication with the outbox tables, as it was found at the
// start.
func (s *Stream) Published() *catalog.Published { return s.tables }

// begin finds out where to begin and sends START_REPLICATION.
func (s *Stream) begin(ctx context.Context, side *pgx.Conn, info *Info) error {
	if s.opt.Begin != nil {
		if err := s.opt.Begin.Before(); err != nil {
			return err
		}
	}
	id, err := pglogrepl.IdentifySystem(ctx, s.conn)
	if err != nil {
		return fmt.Errorf("identify system: %w", err)
	}
	s.walEnd, s.tables.SystemID = id.XLogPos, id.SystemID
	if info.SystemID != "" && info.SystemID != id.SystemID {
		return anotherServer("system identifiers %s and %s", info.SystemID, id.SystemID)
	}
	if id.XLogPos < info.position() {
		return &problem.Error{
			Kind: ErrForeign,
			Text: fmt.Sprintf("the slot's position %s is not in the WAL of the connected server (system identifier %s, at %s)", info.position(), id.SystemID, id.XLogPos),
			Fix:  problem.Plain("check that all hosts in the DSN belong to one cluster and include its primary"),
		}
	}
	s.slotAt, s.start, s.confirmed = info.position(), info.position(), info.position()
	if s.opt.Begin != nil {
		from, delivered, err := s.opt.Begin.At(s.found(ctx, side, info, id))
		if err != nil {
			return err
		}
		if s.start = max(s.start, from); delivered {
			s.confirmed = s.start
		}
	}
	s.received, s.flushed = s.confirmed, s.confirmed
	s.history = History{SystemID: id.SystemID, Timeline: id.Timeline, LSN: s.start}
	names := pg.QuoteIdent(s.opt.Publication)
	if s.opt.Messages && len(s.opt.Tables) == 0 && !s.opt.Connector && info.ServerVersion >= 170000 {
		// Logical messages need none. An older server demands a name, and cannot decode other
		// tables' rows from a time when there was no such publication.
		names = ""
	}
	arguments := append(s.chooseProtocol(info), "publication_names "+pg.QuoteLiteral(names))
	if s.opt.Messages {
		arguments = append(arguments, "messages 'true'")
	}
	err = pglogrepl.StartReplication(ctx, s.conn, pg.QuoteIdent(s.opt.Slot), s.start, pglogrepl.StartReplicationOptions{PluginArgs: arguments})
	if s.refusedStreaming(err) {
		return &streaming.FallbackError{Reason: streaming.Refused, LSN: s.start, Cause: err}
	}
	if err != nil {
		return s.typedError(ctx, err)
	}
	return nil
}

// WALEnd is where the server's WAL ended when the slot had become ours. The relay that had
// the slot before was sent nothing beyond.
func (s *Stream) WALEnd() pglogrepl.LSN { return s.walEnd }

// A walsender sends what is flushed, or on a standby what is replayed.
const recheckSQL = `
select active_pid, confirmed_flush_lsn::text,
       (case when pg_is_in_recovery() then coalesce(pg_last_wal_replay_lsn(), '0/0') else pg_current_wal_flush_lsn() end)::text
  from pg_catalog.pg_replication_slots where slot_name = $1`

// recheckSlot reads the slot's position and the end of the WAL again, now that no other
// instance can move the slot or is sent anything from it. Between the first look and
// START_REPLICATION one may have gone on and stopped: where to begin was then decided
// by a position that is not the slot's any more. Or one may have begun a backfill. That
// takes its lock and then checks the slot, so at least one of the two sees the other.
func (s *Stream) recheckSlot(ctx context.Context, side *pgx.Conn) error {
	var active *int32
	var confirmed, current string
	var held error
	var b pg.Batch
	b.Add(recheckSQL, []any{s.opt.Slot}, []any{&active, &confirmed, &current}, nil)
	addSnapshotQuery(&b, s.opt, &held)
	if err := b.Inquire(ctx, side); err != nil {
		return catalog.Describe("read the slot's position", err)
	}
	if err := cmp.Or(s.checkWalSender(active), held); err != nil {
		return err
	}
	now, err := pglogrepl.ParseLSN(confirmed)
	if err != nil {
		return fmt.Errorf("read the slot's position: %w", err)
	}
	end, err := pglogrepl.ParseLSN(current)
	if err != nil {
		return fmt.Errorf("read the end of the WAL: %w", err)
	}
	s.walEnd = max(s.walEnd, end)
	if now != s.slotAt {
		return &problem.Error{
			Kind: catalog.ErrInUse, Text: fmt.Sprintf("slot %q moved from %s to %s while the relay was acquiring it", s.opt.Slot, s.slotAt, now),
			Fix: problem.Plain("no action is needed: another instance was using the slot, and the relay retries"),
		}
	}
	return nil
}

// History is what this stream's positions belong to; its LSN is where the
// stream started.
func (s *Stream) History() History { return s.history }

// Confirm lets the server forget everything below lsn, with the next status
// update. Positions only grow; an older one is ignored.
func (s *Stream) Confirm(lsn pglogrepl.LSN) {
	s.mu.Lock()
	grew := lsn > s.confirmed
	if grew {
		s.confirmed = lsn
		s.received = max(s.received, lsn)
	}
	s.mu.Unlock()
	if grew {
		select {
		case s.moved <- struct{}{}:
		default:
		}
	}
}

// Positions are the newest position received and the newest flush position sent
// (before the first, where the stream began), with the time of the last message
// from the server.
func (s *Stream) Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.received, s.flushed, s.lastSeen
}

// Close sends a last status update with what is confirmable, ends the copy and
// closes the connection. Another goroutine must call Receive until it returns
// ErrClosed: it reads the server's answer to the end of the copy, which proves that
// the server has read the update. When ctx ends first, the connection is closed anyway.
func (s *Stream) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	// A server that has stopped reading would hold a write for ever, ours or the
	// one of the status goroutine that we wait for.
	inTime := context.AfterFunc(ctx, s.cut)
	err := s.finish(ctx)
	if !inTime() {
		err = ctx.Err() // the cut looks like an end, or like a fault
	}
	if err != nil {
		err = fmt.Errorf("close replication stream: %w", err)
	}
	s.Abort()
	return err
}

// finish says the last words, and waits for the answer as long as ctx lasts.
func (s *Stream) finish(ctx context.Context) error {
	if err := s.sendStatus(false); err != nil {
		return err
	}
	if err := failpoint.Fail("slot.before-copy-done"); err != nil {
		return err
	}
	if err := s.copyDone(); err != nil {
		return err
	}
	select {
	case <-s.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Done is closed when the connection is gone, whether the server or we have ended it. It
// is for a caller that does not call Receive for a while. It comes some seconds later
// than the error of Receive.
func (s *Stream) Done() <-chan struct{} { return s.done }

// Abort closes the connection at once. Receive returns ErrClosed. The slot keeps
// the position of the last status update.
func (s *Stream) Abort() {
	s.cut()
	<-s.done
}

// cut ends reads and writes that wait for the server.
func (s *Stream) cut() {
	s.once.Do(func() { close(s.stop) })
	_ = s.conn.Conn().Close()
}
