package tablescan

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// SnapshotOptions say what to look at.
type SnapshotOptions struct {
	Config      *pgx.ConnConfig
	Application string
	// Primary leads to the primary, where Config leads to a standby; nil: the DSN does not name it.
	Primary *pgx.ConnConfig
	// Slot is the one that will be streamed from.
	Slot     string
	Failover bool // for a slot that is made; 17 and later
	// Wait bounds how long open transactions are waited for. Default 30 s.
	Wait time.Duration
	// Existing says that the slot is there and stays as it is: what it will give
	// overlaps with the snapshot.
	Existing bool
	// NoSlot says that MakeSlot is not going to be called.
	NoSlot bool
	// Tables are those that Rows will be asked for.
	Tables []*catalog.Definition
	// Order is the column, or the expression, by which rows are sorted; empty: see
	// the method of that name.
	Order string
	// LongRow is the size of a row that is too large to be read; zero: there is none.
	LongRow int
	// WrittenSince leaves out the rows of transactions that are older than this
	// transaction id. Empty: none.
	WrittenSince string
	// Check looks whether a snapshot is still wanted, now that no other instance
	// can begin or end one; nil: it is.
	Check func(context.Context, *pgx.Conn) error
	// GaveWay is called, by another goroutine, when the snapshot has ended for the sake of the session with that PID: see
	// giveway.go. Its methods fail then, as when the server has ended the connection. Nil: it never gives way.
	GaveWay func(pid string)
}

// Snapshot is what the database holds at one position of the WAL: the rows of
// every transaction that committed before it, and of no other.
//
// It is taken with a temporary slot, which keeps the WAL from there on. MakeSlot
// creates the permanent slot at the same position. A caller that does so before
// the rows are delivered must first record that they are still owed.
//
// It is not safe for concurrent use.
type Snapshot struct {
	opt       SnapshotOptions
	repl      *pgconn.PgConn // owns the temporary slot
	replMu    sync.Mutex     // held while repl is used, once the snapshot is open
	endWatch  func()         // ends watchWriters; nil: it does not run
	conn      *pgx.Conn      // in a transaction with the snapshot
	temporary string
	history   slot.History
	taken     time.Time
	version   int
	confirmed pglogrepl.LSN // of a slot that is there
	standby   bool

	tables map[uint32]*tableState // by OID
	limits []string               // see LimitRows
}

// OpenSnapshot waits until every transaction that was open before has ended,
// and takes the snapshot. It needs one free slot, and MakeSlot another one. What
// is wrong with the server comes back as a *problem.Error.
func OpenSnapshot(ctx context.Context, opt SnapshotOptions) (*Snapshot, error) {
	if err := slot.CheckName(opt.Slot); err != nil {
		return nil, err
	}
	if opt.Wait <= 0 {
		opt.Wait = slot.DefaultWait
	}
	s := &Snapshot{opt: opt, tables: make(map[uint32]*tableState)}
	if err := s.open(ctx); err != nil {
		s.Close(ctx)
		return nil, err
	}
	if opt.GaveWay != nil {
		s.watchWriters(ctx)
	}
	return s, nil
}

func (s *Snapshot) open(ctx context.Context) error {
	var err error
	if s.conn, err = pg.Connect(ctx, s.opt.Config, s.opt.Application); err != nil {
		return err
	}
	if s.opt.LongRow > 0 {
		const uncounted = 8 << 20 // small values are not counted, and may be larger when they are printed
		s.conn.PgConn().Frontend().SetMaxBodyLen(s.opt.LongRow + uncounted)
	}
	if s.version, err = slot.CheckServer(ctx, s.conn); err != nil {
		return err
	}
	if _, err := s.conn.Exec(ctx, readingSettings); err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	if err := s.lock(ctx); err != nil {
		return err
	}
	if s.opt.Check != nil {
		if err := s.opt.Check(ctx, s.conn); err != nil {
			return err
		}
	}
	if err := s.checkCapacity(ctx); err != nil {
		return err
	}
	files, err := s.files(ctx)
	if err != nil {
		return err
	}
	if err := s.syncWithPrimary(ctx); err != nil {
		return err
	}
	conf := pg.ReplicationConfig(s.opt.Config, s.opt.Application)
	conf.RuntimeParams["statement_timeout"] = fmt.Sprint(s.opt.Wait.Milliseconds())
	conf.RuntimeParams["lock_timeout"] = fmt.Sprint(s.opt.Wait.Milliseconds())
	if s.repl, err = pg.ConnectReplication(ctx, conf); err != nil {
		return err
	}
	if _, err := s.repl.Exec(ctx, readingSettings).ReadAll(); err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	id, err := pglogrepl.IdentifySystem(ctx, s.repl)
	if err != nil {
		return catalog.Describe("identify system", err)
	}
	s.temporary = fmt.Sprintf("walpost_snapshot_%d", s.repl.PID())
	stop := slot.NameOpenTransaction(ctx, s.conn.Config(), "")
	// lock_timeout applies to each transaction in turn, so only a cancel request bounds the whole wait. A standby waits for its primary instead.
	expiry := time.AfterFunc(s.opt.Wait, func() {
		if !s.standby {
			_ = s.repl.CancelRequest(ctx)
		}
	})
	created, err := pglogrepl.CreateReplicationSlot(ctx, s.repl, s.temporary, "pgoutput", pglogrepl.CreateReplicationSlotOptions{
		Temporary: true, SnapshotAction: "EXPORT_SNAPSHOT", Mode: pglogrepl.LogicalReplication,
	})
	expiry.Stop()
	if stop(); err != nil {
		return slot.AsPassing(slot.DescribeCreation(ctx, s.conn, slot.CreateOptions{Name: s.temporary, Wait: s.opt.Wait}, err))
	}
	lsn, err := pglogrepl.ParseLSN(created.ConsistentPoint)
	if err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	s.history = slot.History{SystemID: id.SystemID, Timeline: id.Timeline, LSN: lsn}
	// The exported snapshot is gone with the next command on that connection.
	for _, statement := range []string{
		"set statement_timeout = 0",
		"begin isolation level repeatable read read only",
		"set transaction snapshot " + pg.QuoteLiteral(created.SnapshotName),
	} {
		if _, err := s.conn.Exec(ctx, statement); err != nil {
			return catalog.Describe("take a snapshot", err)
		}
	}
	rememberKeys(s.conn)
	for _, def := range s.opt.Tables {
		// A table that cannot be read is found before anything is published. The statement
		// also locks the table: from here on, a session that wants to rewrite or truncate it
		// has to wait. To a snapshot, a table that was rewritten later looks empty.
		statement := selectRows(s.filtered(def))
		if def.Select == "" && s.opt.Order != "" {
			statement += " order by " + configuredOrder(def, s.opt.Order).By
		}
		if err := s.inPath(ctx, def, func() error {
			_, err := s.conn.Exec(ctx, statement+" limit 0")
			return err
		}); err != nil {
			return s.refused(def, catalog.Describe("read "+def.String(), err))
		}
	}
	if now, err := s.files(ctx); err != nil {
		return err
	} else if now != files {
		return &problem.Error{Kind: catalog.ErrInUse, Text: "a table was rewritten while the snapshot was taken", Fix: problem.Plain("no action is needed: the relay takes a new snapshot")}
	}
	if err := s.conn.QueryRow(ctx, "select now()").Scan(&s.taken); err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	return nil
}

// syncWithPrimary waits until a standby has caught up with its primary, if the DSN names that.
func (s *Snapshot) syncWithPrimary(ctx context.Context) error {
	if !s.standby || s.opt.Primary == nil {
		return nil
	}
	primary, err := pg.Connect(ctx, s.opt.Primary, s.opt.Application)
	if err != nil {
		return err
	}
	defer func() { _ = primary.Close(context.WithoutCancel(ctx)) }()
	return s.awaitReplay(ctx, primary)
}

// lock keeps other instances away: there is no slot yet that could, or no relay streams from it meanwhile.
func (s *Snapshot) lock(ctx context.Context) error {
	var ours bool
	err := s.conn.QueryRow(ctx, "select pg_try_advisory_lock("+slot.SnapshotLockSQL+")", s.opt.Slot).Scan(&ours)
	if err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	if !ours {
		e := &problem.Error{Kind: catalog.ErrInUse, Text: "another instance is taking the snapshot for slot " + strconv.Quote(s.opt.Slot), Fix: problem.Plain("no action is needed: this instance waits for the snapshot to finish")}
		if who, hint := pg.Holder(ctx, s.conn, pg.SnapshotLock+s.opt.Slot); who != "" { // it may be none of ours
			e.Text = e.Text + ": " + who
			e.Fix = problem.Plain(hint)
		}
		return e
	}
	info, err := slot.Inspect(ctx, s.conn, s.opt.Slot)
	if err != nil {
		return err
	}
	if info.Exists && !s.opt.Existing {
		return &problem.Error{Kind: catalog.ErrInUse, Text: "slot " + strconv.Quote(s.opt.Slot) + " was created by another instance", Fix: problem.Plain("no action is needed: this instance waits for the slot")}
	}
	if info.Exists && info.Active {
		return &problem.Error{Kind: catalog.ErrInUse, Text: "slot " + strconv.Quote(s.opt.Slot) + " is in use", Fix: problem.Plain("no action is needed: this instance waits for the slot")}
	}
	s.standby = info.InRecovery
	if info.ConfirmedFlushLSN != nil {
		s.confirmed = *info.ConfirmedFlushLSN
	}
	return nil
}

// Start is where the stream from the slot will begin: the snapshot's position,
// or the slot's if it is there.
func (s *Snapshot) Start() pglogrepl.LSN {
	if s.opt.Existing {
		return s.confirmed
	}
	return s.history.LSN
}

// History gives the snapshot's position and what it belongs to.
func (s *Snapshot) History() slot.History { return s.history }

// Taken is the server's clock when the snapshot was taken.
func (s *Snapshot) Taken() time.Time { return s.taken }

// inPath lets a query that the user has written find the names that it has no schema for.
func (s *Snapshot) inPath(ctx context.Context, def *catalog.Definition, f func() error) error {
	if def.Select == "" {
		return f()
	}
	_, err := s.conn.Exec(ctx, pg.OwnPath)
	if err == nil {
		err = f()
	}
	if err == nil {
		_, err = s.conn.Exec(ctx, pg.SafePath)
	}
	return err // after an error nothing more is read from this connection
}

// selected are the rows of such a query.
func (s *Snapshot) selected(ctx context.Context, def *catalog.Definition, each func(row [][]byte, long *Long) error) error {
	reader := s.conn.PgConn().ExecParams(ctx, selectRows(s.filtered(def)), nil, nil, nil, nil)
	for reader.NextRow() {
		var err error
		if row := reader.Values(); len(row) == len(def.Columns) {
			err = each(row, nil)
			pg.Forget(row)
		} else {
			err = pg.WrongAnswer()
		}
		if err != nil {
			// Waiting for the rest would read it all; the connection goes.
			s.Close(context.WithoutCancel(ctx))
			return err
		}
	}
	_, err := reader.Close()
	if long, ok := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err); ok {
		return catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrTable, Err: err, Text: fmt.Sprintf("a row of %s has %d bytes, which exceeds the event size limit", def, long.ActualBodyLen),
			Fix: problem.Plain("raise relay.max_event_bytes"),
		})
	}
	if err != nil {
		return catalog.Describe("read "+def.String(), err)
	}
	return nil
}

// MakeSlot makes the permanent slot at the snapshot's position, unless it is
// there. It does nothing else to the snapshot.
func (s *Snapshot) MakeSlot(ctx context.Context) error {
	if s.opt.Existing {
		return nil
	}
	s.replMu.Lock()
	defer s.replMu.Unlock()
	doing := "create slot " + strconv.Quote(s.opt.Slot)
	statement := "select pg_copy_logical_replication_slot(" + pg.QuoteLiteral(s.temporary) + ", " + pg.QuoteLiteral(s.opt.Slot) + ", false)"
	if _, err := s.repl.Exec(ctx, statement).ReadAll(); err != nil {
		if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == pgerrcode.DuplicateObject {
			return catalog.AppendCause(&problem.Error{
				Kind: catalog.ErrInUse, Text: doing, Err: err,
				Fix: problem.Plain("no action is needed: another instance created the slot, and this instance waits for it"),
			})
		}
		return slot.DescribeCreation(ctx, s.conn, slot.CreateOptions{Name: s.opt.Slot, Wait: s.opt.Wait}, err)
	}
	if !s.opt.Failover || s.standby || s.version < 170000 {
		return nil
	}
	alter := "ALTER_REPLICATION_SLOT " + pg.QuoteIdent(s.opt.Slot) + " ( FAILOVER true )"
	if _, err := s.repl.Exec(ctx, alter).ReadAll(); err != nil {
		// Another attempt would take it for a slot that is as it should be.
		_, _ = s.repl.Exec(ctx, "select pg_drop_replication_slot("+pg.QuoteLiteral(s.opt.Slot)+")").ReadAll()
		return catalog.Describe(doing+": failover", err)
	}
	return nil
}

// Close ends the transaction and drops the temporary slot.
func (s *Snapshot) Close(ctx context.Context) {
	if s.endWatch != nil {
		s.endWatch()
	}
	if s.conn != nil {
		_ = s.conn.Close(ctx)
	}
	if s.repl != nil {
		_ = s.repl.Close(ctx)
	}
}
