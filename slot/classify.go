package slot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// typedError turns a server's refusal into a definite answer that names what to do. Errors
// of the connection come back as they are: they pass.
func (s *Stream) typedError(ctx context.Context, err error) error {
	var pe *pgconn.PgError
	if !errors.As(err, &pe) {
		return fmt.Errorf("replication stream: %w", pg.Describe(err))
	}
	slot := s.opt.Slot
	switch {
	case strings.HasPrefix(pe.File, "pool_"): // a source file of Pgpool-II, which opens the stream but drops the client's confirmations
		return &pg.Error{Text: "the connection pooler Pgpool-II has ended the replication stream: " + pe.Message, Fix: pg.UseDirectEndpoint, Err: pe}
	case pe.Code == pgerrcode.ObjectInUse:
		return s.inUse(ctx, pe)
	case pe.Code == pgerrcode.UndefinedObject && pe.Routine == "ReplicationSlotAcquire":
		return notFound(slot, pe)
	case pe.Code == pgerrcode.UndefinedFile:
		// The slot came from a copy of the data directory that is older than the WAL.
		return catalog.AppendCause(&problem.Error{
			Kind: ErrLost, Err: pe,
			Text: fmt.Sprintf("slot %s needs WAL that has been removed: %s", strconv.Quote(slot), pe.Message),
			Fix:  problem.Describe("%q recreates the slot and backfills the missing events from the table; preview it with --plan", walpost.Recover),
		})
	case pe.Code == pgerrcode.UndefinedObject:
		return publicationGone(s.opt.Publication, pe.Code, pe, pe.Where)
	case tooLong(pe):
		what, end := unsent(pe)
		e := &problem.Error{Kind: ErrUnsendable, Err: &catalog.Cause{MessageEnd: end, Err: pe}, Text: "PostgreSQL cannot send " + what + ": its text form exceeds 1 GB"}
		if pe.Code == "XX000" {
			if info, lookErr := s.look(ctx); lookErr == nil && info.runsOut() {
				e.Text = info.runsOutText()
				e.Fix = problem.Plain(info.runsOutHint())
			}
		}
		return catalog.AppendCause(e)
	case failsOnRow(pe):
		what, end := unsent(pe)
		return catalog.AppendCause(&problem.Error{Kind: ErrUnsendable, Err: &catalog.Cause{MessageEnd: end, Err: pe}, Text: "PostgreSQL cannot send " + what + ": " + pe.Message})
	case unreadable(pe):
		e := pg.Describe(err)
		anew := problem.Do("stop the relay, run %q and %q, and start it again", walpost.SlotDropLeaveGap, walpost.Recover)
		e.Fix = problem.Do("PostgreSQL cannot use its own files: fix the cause in the server log, and the relay resumes automatically").
			Or("If the WAL is permanently damaged, %s", anew)
		if pe.Code == "XX000" && s.history.Timeline > 1 { // before 16, PostgreSQL does not invalidate such a slot
			e.Fix = problem.Do("check the server log for a file error that you can fix").
				Or("If the WAL is permanently damaged, or vacuum on the primary removed catalog rows that the slot needs while this server "+
					"was a standby, %s; the skipped events are backfilled from the table", anew)
		}
		if pe.Code == "XX000" {
			e.Fix = e.Fix.Then("The same steps apply if a restore left a slot that is newer than the data")
		}
		return fmt.Errorf("replication stream: %w", e)
	case pe.Code == pgerrcode.ObjectNotInPrerequisiteState:
		// One code and one routine (CreateDecodingContext) for all that can be wrong
		// with a slot, and the text is in the server's language: the slot tells.
		info, lookErr := s.look(ctx)
		if lookErr != nil {
			break
		}
		if e, ok := catalog.Definite(CheckSlot(info, s.opt.Config.Database)); ok {
			e.Err = &catalog.Cause{SQLState: pe.Code}
			return e
		}
	}
	return fmt.Errorf("replication stream: %w", pg.Describe(err))
}

// unsent says what the server cannot send. Of a logical message it also gives the end.
func unsent(pe *pgconn.PgError) (what string, end pglogrepl.LSN) {
	found := messagePosition.FindStringSubmatch(pe.Where)
	if found == nil {
		return "a row", 0
	}
	end, _ = pglogrepl.ParseLSN(found[1])
	return "a logical message", end
}

// messagePosition finds a logical message in the context of an error. The server does not translate the names of the plugin and of its callback.
var messagePosition = regexp.MustCompile(`\bpgoutput\b.*\bmessage\b.*\b([0-9A-F]{1,8}/[0-9A-F]{1,8})\b`)

// failsOnRow says that the server fails on the values of a row in the WAL, as it will each time. A character has
// no equivalent in UTF-8, or the row filter that the publication had then raises an error.
func failsOnRow(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(pe.Code, "22") && changePosition.MatchString(pe.Where)
}

// unreadable says that the server cannot read its WAL, or cannot use the slot's folder. The classes are those of internal
// errors and of the operating system. A file without permission has the code of a missing grant.
func unreadable(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (strings.HasPrefix(pe.Code, "XX") || strings.HasPrefix(pe.Code, "58") ||
		pe.Code == pgerrcode.InsufficientPrivilege && (strings.Contains(pe.Message, "pg_replslot/") || strings.Contains(pe.Message, "pg_wal/")))
}

// IsPassing says whether an error of this package goes away by itself. What it
// does not know does not pass.
func IsPassing(err error) bool {
	if e, ok := catalog.Definite(err); ok {
		return errors.Is(e.Kind, catalog.ErrInUse)
	}
	return errors.Is(err, errServerEnded) || errors.Is(err, ErrClosed) || pg.IsPassing(err)
}

// inUse names the session that streams from the slot.
func (s *Stream) inUse(ctx context.Context, pe *pgconn.PgError) error {
	info, _ := s.look(ctx) // the refusal is reported either way
	return refusedInUse(info, pe)
}

// refusedInUse returns a standby's error for the server's refusal of an active slot. info is nil if it is unknown.
func refusedInUse(info *Info, pe *pgconn.PgError) error {
	if info != nil && info.Active {
		return heldBy(info)
	}
	return catalog.AppendCause(&problem.Error{Kind: catalog.ErrInUse, Text: pe.Message, Fix: problem.Plain(inUseHint), Err: pe})
}

const inUseHint = "another instance is active; this instance takes over when it stops"

// Printer begins the application_name of a relay that prints events and publishes none. No slot
// can have that name, so that it is no other relay's.
const Printer = "walpost/to-stdout/"

// OnlyPrinted says that such a relay has the slot; nil: none has.
func OnlyPrinted(info *Info) *problem.Error {
	if !info.Active || info.ActivePID == nil || !strings.HasPrefix(info.HolderApplication, Printer) {
		return nil
	}
	at := cmp.Or(info.HolderAddress, "the PostgreSQL host")
	return &problem.Error{
		Kind: ErrOnlyPrinted, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse},
		Text: fmt.Sprintf("nothing is published to Kafka: a relay with --sink stdout is using slot %q and only prints the events (client on %s, PID %d in PostgreSQL)", info.Name, at, *info.ActivePID),
		Fix:  problem.Plain("stop that relay. Printed events are not confirmed, so the publishing relay then takes the slot and receives all of them"),
	}
}

// Stranger says that a program has the slot that is no walpost; nil: none has, or it gives no name.
func Stranger(info *Info) *problem.Error {
	if !info.Active || info.HolderApplication == "" || strings.HasPrefix(info.HolderApplication, "walpost/") {
		return nil
	}
	return &problem.Error{
		Kind: ErrStranger, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse},
		Text: "walpost publishes nothing: another program is using slot " + strconv.Quote(info.Name) + ". It is active" + holder(info),
		Fix: problem.Do("stop that program: walpost never receives the events that it confirms").
			Warn("If it is Debezium, follow docs/from-debezium.md instead, because stopping a connector with slot.drop.on.stop=true drops the slot"),
	}
}

// heldBy is the refusal of a slot that is active.
func heldBy(info *Info) *problem.Error {
	if e := OnlyPrinted(info); e != nil {
		return e
	}
	if e := Stranger(info); e != nil {
		return e
	}
	if info.ConfirmedFlushLSN == nil { // PostgreSQL sets it when the slot is made
		e := &problem.Error{
			Kind: catalog.ErrInUse, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse}, Text: "nothing is published yet: slot " + strconv.Quote(info.Name) + " is being created" + holder(info),
			Fix: problem.Plain("PostgreSQL waits for open transactions before it creates a slot; the relay continues when they finish"),
		}
		if p := cmp.Or(info.RestartPinner, info.Unaged); p != nil {
			e.Fix = e.Remedy().Then("The oldest is %s; to end it: %s", p.name(), p.End())
		}
		return e
	}
	return &problem.Error{Kind: catalog.ErrInUse, Err: &catalog.Cause{SQLState: pgerrcode.ObjectInUse}, Text: "slot " + strconv.Quote(info.Name) + " is active" + holder(info), Fix: problem.Plain(inUseHint)}
}

// holder names the session that has the slot.
func holder(info *Info) (text string) {
	if info.ActivePID != nil {
		text = fmt.Sprintf(" for PID %d", *info.ActivePID)
	}
	if info.HolderApplication != "" {
		text += " (" + info.HolderApplication
		if info.HolderAddress != "" {
			text += " from " + info.HolderAddress
		}
		text += ")"
	}
	return text
}

// look asks about the slot on a connection of its own.
func (s *Stream) look(ctx context.Context) (*Info, error) {
	conn, err := pg.Connect(ctx, unprepared(s.opt.Config), s.opt.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return Inspect(ctx, conn, s.opt.Slot)
}

func notFound(slot string, cause error) *problem.Error {
	return catalog.AppendCause(&problem.Error{
		Kind: ErrNotFound, Err: &catalog.Cause{SQLState: pgerrcode.UndefinedObject, Err: cause},
		Text: fmt.Sprintf("slot %q does not exist", slot),
		Fix: problem.Describe("for a first setup, run %q", walpost.Init).
			OrElse(problem.Describe("if the slot was dropped or is missing on this server, %q recreates it and backfills the missing events from the table",
				walpost.Recover)),
	})
}

// WithoutTable gives an error the way out that there is where events are logical messages: nothing
// can publish them from a table.
func WithoutTable(err error) error {
	const lost = "unsent logical messages cannot be backfilled, so the application must write them again"
	e, ok := catalog.Definite(err)
	switch {
	case !ok:
	case e.Kind == ErrLost:
		e.Fix = problem.Do("%q recreates the slot; %s", walpost.Recover, lost)
	case e.Kind == ErrNotFound && catalog.SQLState(err) != "": // from notFound
		e.Fix = problem.Describe("for a first setup, run %q", walpost.Init).
			Or("if the slot was dropped or is missing on this server, %q recreates it; %s", walpost.Recover, lost)
	case isSkipping(err):
		e.Fix = problem.If("the publication is missing", "run %q to create it", walpost.Init).
			Else(`If it exists, or the error persists, see "Messages were written without a publication" in docs/troubleshooting.md`)
	}
	return err
}

// isSkipping says that the server cannot decode, or leaves out, rows that were written
// when the publication did not exist, whatever it is now.
func isSkipping(err error) bool {
	e, ok := catalog.Definite(err)
	return ok && e.Kind == catalog.ErrPublication && catalog.SQLState(err) != ""
}

// changePosition is how the server writes the position of a change. The text around it is in the server's language.
var changePosition = regexp.MustCompile(`\b[0-9A-F]{1,8}/[0-9A-F]{1,8}\b`)

// publicationGone is the error for a change that was written before the publication existed. where is the context of the
// server's message, which ends with the change's position.
func publicationGone(publication, code string, cause error, where string) *problem.Error {
	var at pglogrepl.LSN
	if found := changePosition.FindAllString(where, -1); len(found) > 0 {
		at, _ = pglogrepl.ParseLSN(found[len(found)-1])
	}
	return catalog.AppendCause(&problem.Error{
		Kind: catalog.ErrPublication, Err: &catalog.Cause{SQLState: code, At: at, Err: cause},
		Text: fmt.Sprintf("publication %q did not exist at this point of the WAL", publication),
		Fix: problem.If("the publication is missing",
			"run %q to create it; the relay then skips that part of the WAL and backfills it from the table", walpost.Init).
			Else("If it exists, or the error persists, stop the relay, run %q, start it again, and backfill with %q", walpost.SlotSkip, walpost.Recover),
	})
}
