package slot

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// PreviewOptions say what to look at.
type PreviewOptions struct {
	Config      *pgx.ConnConfig
	Application string
	Slot        string
	Publication string
	Messages    bool // logical messages too
	LongMessage int  // as in StreamOptions

	// RequireCopy makes it an error that no slot is free for the copy. The slot itself is then never read.
	RequireCopy bool
	// Follow waits for new transactions at the end of the WAL.
	Follow bool
	// Confirm advances the copy as it is read, so that it retains no WAL. It is ignored without RequireCopy.
	// A session that confirms becomes a synchronous standby if synchronous_standby_names matches Application.
	Confirm bool
	// NewSlot reads a new temporary slot in place of a copy of Slot. Its creation waits for open transactions.
	// Set RequireCopy with it. The first message is then a keepalive, which reports that the slot exists.
	NewSlot bool
}

// Previewed says how far a Preview came.
type Previewed struct {
	Reached pglogrepl.LSN // what commits before it was looked at
	End     pglogrepl.LSN // of the WAL, at the start
	All     bool          // there was nothing more to come
}

// Preview hands over what a slot will send, in its order, until each wants no more, ctx
// ends, or the WAL does. The slot stays where it is. It may be in use: what is read is a
// copy of it, which is gone with the connection. Where no slot is free for the copy, the
// slot itself is read. If a relay uses it, the error is an ErrInUse.
//
// The end of ctx is no error: Previewed tells how far it came.
func Preview(ctx context.Context, opt PreviewOptions, each func(*Message) (more bool, err error)) (p Previewed, err error) {
	conf := pg.ReplicationConfig(opt.Config, opt.Application)
	if deadline, ok := ctx.Deadline(); ok { // until then we do not answer the server
		conf.RuntimeParams["wal_sender_timeout"] = fmt.Sprintf("%ds", int(time.Until(deadline).Seconds())+30)
	}
	var gone error // PostgreSQL 18 only warns that it leaves rows out
	conf.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.Code == pgerrcode.ObjectNotInPrerequisiteState && n.Routine != standbyRoutine {
			gone = publicationGone(opt.Publication, n.Code, errors.New(n.Message), "")
		}
	}
	var from *frames
	conf.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		from = &frames{from: bufio.NewReaderSize(r, readBuffer), most: opt.LongMessage}
		return pgproto3.NewFrontend(from, w)
	}
	repl, err := pg.ConnectReplication(ctx, conf)
	if err != nil {
		return p, err
	}
	defer func() { _ = repl.Close(context.WithoutCancel(ctx)) }()
	// The library watches ctx only while it reads itself, and each may read the rest of a long message.
	defer context.AfterFunc(ctx, func() { _ = repl.Conn().SetReadDeadline(time.Now()) })()
	if pg.AnyBytes(repl) {
		if _, err := repl.Exec(ctx, "set client_encoding = SQL_ASCII").ReadAll(); err != nil {
			return p, catalog.Describe("check slot "+strconv.Quote(opt.Slot), err)
		}
	}
	id, err := pglogrepl.IdentifySystem(ctx, repl)
	if err != nil {
		return p, catalog.Describe("check slot "+strconv.Quote(opt.Slot), err)
	}
	p.End = id.XLogPos
	var name string
	if opt.NewSlot {
		name, err = createTemporary(ctx, repl)
		if err == nil {
			_, err = each(&Message{Keepalive: true})
		}
	} else {
		name, err = copySlot(ctx, repl, opt.Slot, opt.RequireCopy)
	}
	if err != nil {
		return p, err
	}
	arguments := []string{"proto_version '1'", "publication_names " + pg.QuoteLiteral(pg.QuoteIdent(opt.Publication))}
	if opt.Messages {
		arguments = append(arguments, "messages 'true'")
	}
	err = pglogrepl.StartReplication(ctx, repl, pg.QuoteIdent(name), 0, pglogrepl.StartReplicationOptions{PluginArgs: arguments})
	var reported time.Time
	for err == nil && gone == nil {
		var m Message
		if m, err = nextMessage(ctx, repl, from); err != nil {
			break
		}
		if opt.RequireCopy && (m.Keepalive || time.Since(reported) > time.Second) {
			reported = time.Now()
			err = reportPosition(repl, max(p.Reached, m.ServerWALEnd), opt.Confirm)
		}
		if p.Reached = max(p.Reached, m.WALStart); m.Keepalive {
			if p.Reached = max(p.Reached, m.ServerWALEnd); p.Reached >= p.End && !opt.Follow {
				p.All = true
				return p, nil
			}
			continue
		}
		if more, err := each(&m); err != nil || !more {
			if m.Rest != nil && ctx.Err() != nil {
				return p, nil
			}
			return p, err
		}
	}
	if gone != nil {
		return p, gone
	}
	if ctx.Err() != nil {
		return p, nil
	}
	return p, previewFailed(&opt, err)
}

// createTemporary creates a slot that is dropped with the connection.
func createTemporary(ctx context.Context, repl *pgconn.PgConn) (string, error) {
	name := fmt.Sprintf("walpost_preview_%d", repl.PID())
	// A session that waits for a transaction does not notice that its client has exited, so the wait needs a limit.
	statement := "set lock_timeout = '10s'; select pg_create_logical_replication_slot('" + name + "', 'pgoutput', true)"
	_, err := repl.Exec(ctx, statement).ReadAll()
	if pg.IsLocked(err) {
		return "", catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrServer, Err: err, Text: "an open transaction keeps a temporary slot from being created",
			Fix: problem.Plain("try again when it has ended; pg_stat_activity shows it with a backend_xid"),
		})
	}
	if err != nil {
		return "", catalog.Describe("create a temporary slot", err)
	}
	return name, nil
}

// copySlot makes the copy, or gives the slot itself.
func copySlot(ctx context.Context, repl *pgconn.PgConn, slot string, required bool) (name string, err error) {
	name = fmt.Sprintf("walpost_preview_%d", repl.PID())
	statement := "select pg_copy_logical_replication_slot(" + pg.QuoteLiteral(slot) + ", " + pg.QuoteLiteral(name) + ", true)"
	_, err = repl.Exec(ctx, statement).ReadAll()
	switch pg.SQLState(err) {
	case "":
	case pgerrcode.ConfigurationLimitExceeded: // no slot is free
		if !required {
			return slot, nil
		}
		return "", catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrServer, Err: err, Fix: problem.Plain(moreSlotsHint),
			Text: "no replication slot is free for a temporary copy of slot " + strconv.Quote(slot),
		})
	case pgerrcode.UndefinedObject:
		return "", notFound(slot, err)
	}
	if err != nil {
		return "", catalog.Describe("copy slot "+strconv.Quote(slot), err)
	}
	return name, nil
}

// reportPosition tells the server how far a copy has been read. Without that, a fast shutdown would wait for the reader.
func reportPosition(repl *pgconn.PgConn, read pglogrepl.LSN, confirm bool) error {
	var flush pglogrepl.LSN
	if confirm {
		flush = read
	}
	_, err := repl.Conn().Write(statusUpdate(read, flush, false))
	return err
}

func nextMessage(ctx context.Context, repl *pgconn.PgConn, from *frames) (Message, error) {
	for {
		msg, err := repl.ReceiveMessage(ctx)
		if err != nil {
			return Message{}, err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyData:
			m, _, err := from.message(msg.Data)
			return m, err
		case *pgproto3.ErrorResponse:
			return Message{}, pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete, *pgproto3.ReadyForQuery:
			return Message{}, errServerEnded
		}
	}
}

func previewFailed(opt *PreviewOptions, err error) error {
	switch state := pg.SQLState(err); state {
	case pgerrcode.ObjectInUse:
		return catalog.AppendCause(&problem.Error{
			Kind: catalog.ErrInUse, Err: err, Text: "slot " + strconv.Quote(opt.Slot) + " is in use, and no replication slot is free for a temporary copy of it",
			Fix: problem.Plain(moreSlotsHint),
		})
	case pgerrcode.UndefinedObject:
		return publicationGone(opt.Publication, state, err, "")
	}
	return catalog.Describe("preview what slot "+strconv.Quote(opt.Slot)+" will send", err)
}
