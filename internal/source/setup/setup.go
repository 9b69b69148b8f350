package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Options say what there shall be.
type Options struct {
	Slot        string
	Publication string
	Tables      []slot.Table
	// RelayFlags completes the commands in the notes of the steps. It may be nil.
	RelayFlags problem.Flags
	// Topic is the relay's topic template; empty: not known, as with a connector.
	Topic string
	// Messages says that events are logical messages, and that there are no Tables.
	Messages bool
	// Patterns allows empty Tables, because the relay selects tables later.
	Patterns bool
	// CreateTables makes the tables that are missing.
	CreateTables bool
	Payload      string // type of the payload column; default jsonb
	// CheckByTrigger gives new tables a trigger instead of check constraints.
	CheckByTrigger bool
	// Marks is for Poll: the column with the time when a row was published. The table stays as it is then.
	Marks    string
	Shares   int  // with Marks: into how many the aggregates are divided
	Failover bool // let standbys synchronize the slot, on 17 and later
	// Checkpoint makes the tables in which a relay leaves what its successor
	// needs to send nothing twice.
	Checkpoint bool
	// OnlySlot requires the publication to exist, and leaves it as it is.
	OnlySlot bool
	// Consumer adds the tables of a consumer in Go to what SQL gives. Run does not
	// make them: they belong to the consumer's database.
	Consumer bool
	// LaterSlot says that the relay begins with a snapshot of the existing rows. A missing slot is
	// created only after that is noted in the checkpoint, and is otherwise left to the relay.
	LaterSlot bool
	// NoSlot says that no stream follows that snapshot (snapshot.mode=initial_only).
	NoSlot bool
	// Switches says that a cursor publishes the events before a new slot, which therefore begins without a gap.
	Switches bool
	// NoteOlder notes in the checkpoint that rows are older than a new slot or cursor: status and the relay tell of them.
	NoteOlder bool
	// Wider takes a publication that has more than inserts of the outbox tables: a
	// connector's records are made of updates too.
	Wider bool
	// Change takes the place of walpost's own publication; nil: a connector asks for none.
	Change *PublicationChange
	// Copy says that the database is a copy, whose relay is an installation of its own,
	// and Original that it is not: see checkpoint.MarkCopy.
	Copy, Original bool
	// Wait bounds how long the slot waits for open transactions; default 30 s.
	Wait time.Duration
	// CheckTable says why a table's columns do not make an outbox; may be nil.
	CheckTable func(*slot.Definition) error
	// CheckIDs says why the ids of a table that exists are not those of events; may be nil.
	CheckIDs func(context.Context, *pgx.Conn, *slot.Definition) error
	// Progress announces a step of Poll that can take long; may be nil.
	Progress func(string)

	// Relays and Writers are the roles to which Grant, SQL and PollSQL give privileges.
	Relays, Writers []string
	Polls           bool // the relay polls the table
	Deletes         bool // the relay deletes published rows

	used bool // a relay has worked with the publication
}

// State of a step's object.
type State string

// What a step did.
const (
	Created   State = "created"
	Upgraded  State = "upgraded"
	Unchanged State = "unchanged"
	Later     State = "later"
	Granted   State = "granted"
)

// Step is one object that the relay needs.
type Step struct {
	Name   string `json:"name"`   // table, publication, checkpoint, slot, cursor, relay or writer
	Object string `json:"object"` // its own name
	State  State  `json:"state"`
	Note   string `json:"note,omitempty"`
}

// Result is what there is after Run.
type Result struct {
	Steps []Step
	// StartLSN is where a slot that was made begins; empty when it was there.
	StartLSN string
	// Gaps are what a slot that was made does not bring: events were published from
	// one of that name before.
	Gaps []checkpoint.Gap
	// Older are rows that a slot which was made does not bring either, where nothing was
	// ever published: at most one more than MostOlder, since they are counted.
	Older int
	// Undecided is true if the older rows that init has recorded, in this run or an earlier one, await the first relay.
	Undecided bool
	// Marked says that rows have marks, and that walpost's tables know of no relay that has set them.
	Marked bool
	// MaybePolled says that rows have a tx, and that nothing shows whether a relay has polled them.
	MaybePolled bool
	// CommentError is why the column tx did not get walpost's comment, which only its owner may set. Relays work without it.
	CommentError error
}

// step is a Step and what it takes to get there.
type step struct {
	Step
	statements []string
	check      func(context.Context, *pgx.Conn) error // runs after the statements, before they commit; may be nil
	denied     string                                 // the hint for a missing privilege; empty: the usual one
}

func (o *Options) check() error {
	if o.Payload == "" {
		o.Payload = Payloads[0]
	}
	if !slices.Contains(Payloads[:], o.Payload) {
		return &pg.Error{
			Text:     fmt.Sprintf("%q is not a supported payload type", o.Payload),
			HintText: "choose one of " + strings.Join(Payloads[:], ", "),
		}
	}
	if o.Publication == "" || len(o.Publication) > 63 {
		return &slot.Error{
			Kind:     slot.ErrPublication,
			Text:     fmt.Sprintf("%q is not a valid publication name", o.Publication),
			HintText: "use a name of 1 to 63 bytes",
		}
	}
	if len(o.Tables) == 0 && !o.Messages && !o.Patterns {
		return &slot.Error{Kind: slot.ErrTable, Text: "no outbox table is configured", HintText: "name one with --table"}
	}
	return slot.CheckName(o.Slot)
}

// Run makes what is missing. Until everything has been looked at it changes
// nothing.
func Run(ctx context.Context, cfg *pgx.ConnConfig, opt Options) (*Result, error) {
	if err := opt.check(); err != nil {
		return nil, err
	}
	application, given := "walpost/"+opt.Slot+"/init", cfg
	cfg = pg.Newest(ctx, cfg, opt.Slot, application)
	conn, err := pg.Connect(ctx, cfg, application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()

	if _, err := slot.CheckServer(ctx, conn); err != nil {
		return nil, err
	}
	if opt.Checkpoint {
		if err := checkSchemaAccess(ctx, conn, opt); err != nil {
			return nil, err
		}
	}
	info, err := slot.Inspect(ctx, conn, opt.Slot)
	if err != nil {
		return nil, err
	}
	owner := conn
	if info.InRecovery {
		if owner = primary(ctx, given, conn, application); owner != conn {
			defer func() { _ = owner.Close(context.WithoutCancel(ctx)) }()
		}
	}
	replace, err := slotNeverRead(ctx, owner, conn, opt, info)
	if err != nil {
		return nil, err
	}
	if info.Exists {
		if err := slot.CheckSlot(info, cfg.Database); err != nil && (!replace || !errors.Is(err, slot.ErrLost)) {
			return nil, err
		}
	} else if err := slot.CheckCapacity(ctx, conn); err != nil {
		return nil, err
	}
	if info.Exists = info.Exists && !replace; !info.Exists {
		if err := mayReplicate(ctx, cfg, application); err != nil {
			return nil, err
		}
	}
	lost, err := lostCheckpoint(ctx, owner, opt, info)
	if err != nil {
		return nil, err
	}
	left, err := read(ctx, owner, opt.Slot)
	if err != nil {
		return nil, err
	}
	if left.Known() && info.InRecovery && owner == conn && !info.Exists {
		return nil, onlyPrimary("the gap before a new slot must be recorded on the primary", nil)
	}
	if left != nil {
		if err := slot.CheckOwner(ctx, owner, opt.Slot, left.Publication, opt.Publication, opt.Tables); err != nil {
			return nil, err
		}
	}
	if err := checkOldSlots(ctx, owner, conn, opt, info, left); err != nil {
		return nil, err
	}
	if left != nil && left.LSN > 0 {
		opt.used = true
	}
	steps, err := plan(ctx, owner, opt, info.Exists, left.Known())
	if err != nil {
		return nil, err
	}
	if err := apply(ctx, owner, steps, opt.Slot, lost); err != nil {
		return nil, readOnly(err, steps)
	}
	if info.Exists && made(steps, "publication") {
		if err := noteUnpublished(ctx, owner, opt, left); err != nil {
			return nil, err
		}
	}
	if err := markDatabase(ctx, owner, opt); err != nil {
		return nil, err
	}
	return ensureSlot(ctx, owner, conn, opt, info, steps, lost, replace)
}

// slotNeverRead says that a slot is there, and that no relay has read from it: walpost knows nothing of it,
// there is no publication, and the server has counted nothing. Patroni makes such slots from its
// configuration. Whether a connector had the slot is not told by a publication that is missing.
func slotNeverRead(ctx context.Context, conn, server *pgx.Conn, opt Options, info *slot.Info) (bool, error) {
	if !info.Exists || info.Active || opt.Wider {
		return false, nil
	}
	left, err := read(ctx, conn, opt.Slot)
	if err != nil || left.Known() {
		return false, err
	}
	publication, err := slot.FindPublication(ctx, conn, opt.Publication)
	if err != nil || publication != nil {
		return false, err
	}
	used, err := slot.Used(ctx, server, opt.Slot)
	return !used, err
}

// mayReplicate tries, because no catalogue tells: managed servers give the
// right in their own ways. Only a definite no counts here.
func mayReplicate(ctx context.Context, cfg *pgx.ConnConfig, application string) error {
	conn, err := pg.ConnectReplication(ctx, pg.ReplicationConfig(cfg, application))
	if err == nil {
		return conn.Close(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return nil
	}
	d := pg.Describe(err)
	return &slot.Error{
		Kind: slot.ErrDenied, Text: d.Text, SQLState: d.SQLState, Err: d,
		Fix: d.Remedy().Or("or have an administrator run the output of %q", walpost.InitPrint),
	}
}

const lockTimeoutSQL = `select set_config('lock_timeout', '5s', false)`

// apply makes everything but the slot, all of it or nothing, and notes the gap if there is one.
func apply(ctx context.Context, conn *pgx.Conn, steps []step, slotName string, gap *checkpoint.Gap) error {
	if !slices.ContainsFunc(steps, func(s step) bool { return s.State != Unchanged }) {
		return nil
	}
	if _, err := conn.Exec(ctx, lockTimeoutSQL); err != nil {
		return rolledBack("set lock_timeout", err)
	}
	tx, err := conn.Begin(ctx)
	if err != nil {
		return rolledBack("begin", err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	// Also after the statements: another session may make the schema at the same moment.
	if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil {
		return err
	}
	for _, s := range steps {
		for _, statement := range s.statements {
			if _, err := tx.Exec(ctx, statement); err != nil {
				return s.explain(err)
			}
		}
		if s.check != nil {
			if err := s.check(ctx, conn); err != nil {
				return err
			}
		}
	}
	if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil {
		return err
	}
	if gap != nil {
		if err := checkpoint.NoteGap(ctx, tx, slotName, *gap); err != nil {
			return rolledBack("record the gap", err)
		}
	}
	if err := tx.Commit(ctx); err != nil {
		return rolledBack("commit", err)
	}
	return nil
}

// markDatabase notes whether the database is the original or a copy, if the operator says so. That
// comes before a new slot is compared with the checkpoint.
func markDatabase(ctx context.Context, conn *pgx.Conn, opt Options) error {
	var err error
	switch {
	case opt.Copy:
		err = checkpoint.MarkCopy(ctx, conn, opt.Slot)
	case opt.Original:
		err = checkpoint.MarkOriginal(ctx, conn)
	}
	if err != nil {
		return failed("record whether this database is a clone or the original", err)
	}
	return nil
}

// failed passes on the server's own words, and for a missing right says who can
// do it.
func failed(doing string, err error) error {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		d := pg.Describe(err)
		return &pg.Error{Text: doing + ": " + d.Text, Fix: d.Remedy(), Err: err}
	}
	e := &slot.Error{Kind: slot.ErrServer, Text: doing, SQLState: pe.Code, Err: err, HintText: pe.Hint}
	switch pe.Code {
	case pgerrcode.InsufficientPrivilege:
		e.Kind = slot.ErrDenied
		e.Fix = problem.Do("run the output of %q as the owner of the tables, with the CREATE privilege on the database", walpost.InitPrint)
	case pgerrcode.LockNotAvailable:
		// The server's hint names that session.
		e.Fix = problem.Plain(cmp.Or(pe.Hint, "another session holds a lock on the table: run the command again once the lock is released"))
	}
	return e
}

// rolledBack is failed for the transaction in which init makes its first changes. Only there is it true that nothing
// was changed: after it, the publication and the slot stay.
func rolledBack(doing string, err error) error {
	err = failed(doing, err)
	if e, ok := errors.AsType[*slot.Error](err); ok && (e.Kind == slot.ErrDenied || e.SQLState == pgerrcode.LockNotAvailable) {
		e.Fix = problem.Do("nothing was changed; %s", e.Remedy())
	}
	return err
}
