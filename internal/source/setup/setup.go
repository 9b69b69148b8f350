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
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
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
		if err := slot.CheckSlot(info, cfg.Database); err != nil && !(replace && errors.Is(err, slot.ErrLost)) {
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

// plan looks at tables and publication and says what is to be done. there says that the slot
// exists, and known that walpost has made it or published from it.
func plan(ctx context.Context, conn *pgx.Conn, opt Options, there, known bool) ([]step, error) {
	steps, missing, err := planTables(ctx, conn, opt)
	if err != nil {
		return nil, err
	}
	publication, err := slot.FindPublication(ctx, conn, opt.Publication)
	if err != nil {
		return nil, err
	}
	s := step{Step: Step{Name: "publication", Object: opt.Publication, State: Unchanged}}
	switch {
	case opt.OnlySlot:
		if err := fits(ctx, conn, opt); err != nil {
			return nil, err
		}
	case opt.Change != nil && (publication != nil || !there || known):
		s = connectorStep(opt, publication != nil)
	case publication != nil && missing != nil:
		if s.statements, err = addTables(ctx, conn, opt, known); err != nil {
			return nil, err
		}
		s.State = Upgraded
	case publication != nil:
		if err := fits(ctx, conn, opt); err != nil {
			return nil, err
		}
	case there && !known:
		return nil, &slot.Error{
			Kind: slot.ErrPublication,
			Text: fmt.Sprintf("slot %q was not created by walpost, and publication %q does not exist: a publication created now could not decode the WAL that the slot retains",
				opt.Slot, opt.Publication),
			HintText: "name the slot's publication with --publication, or choose another name with --slot; to remove an unused slot, see docs/operator-commands.md#drain-and-drop",
		}
	default:
		s.State = Created
		s.statements = []string{publicationStatement(opt.Publication, opt.Tables)}
	}
	steps = append(steps, s)
	if !opt.Checkpoint {
		return steps, nil
	}
	s, err = planCheckpoint(ctx, conn, missing != nil)
	return append(steps, s), err
}

// addTables puts the tables that are made into the publication of a relay whose outbox table was
// dropped. It does not change a publication that has other tables, or of which nothing is known:
// that one may belong to another application.
func addTables(ctx context.Context, conn *pgx.Conn, opt Options, known bool) (statements []string, err error) {
	there := &slot.Published{Publication: slot.Publication{Name: opt.Publication}}
	var missing []slot.Table
	for _, t := range opt.Tables {
		def, err := slot.FindTable(ctx, conn, t)
		if err != nil {
			return nil, err
		}
		if def == nil {
			missing = append(missing, t)
			statements = append(statements, "alter publication "+pg.QuoteIdent(opt.Publication)+" add table "+pg.QuoteQualified(t.Schema, t.Name))
			continue
		}
		there.Tables = append(there.Tables, slot.PublishedTable{Table: t, OID: def.OID})
	}
	others, err := slot.OtherTables(ctx, conn, there)
	if err != nil || known && len(others) == 0 {
		return statements, err
	}
	e := &slot.Error{
		Kind:     slot.ErrPublication,
		Text:     fmt.Sprintf("publication %q already exists without table %s, which does not exist", opt.Publication, missing[0]),
		HintText: "choose another name with --publication",
	}
	if len(others) > 0 {
		e.Fix = problem.Do("if %s, which it publishes, is the outbox: --table %s", others[0].String(), shell.Quote(others[0].String())).
			Else("if not, %s", e.Remedy())
	}
	return nil, e
}

// planTables also gives the first table that does not exist yet.
func planTables(ctx context.Context, conn *pgx.Conn, opt Options) (steps []step, missing *slot.Table, err error) {
	defs, err := slot.FindTables(ctx, conn, opt.Tables)
	if err != nil {
		return nil, nil, err
	}
	if err := slot.CheckExtensions(ctx, conn, opt.Tables); err != nil {
		return nil, nil, err
	}
	for _, t := range opt.Tables {
		def := defs[t]
		if def == nil {
			if err := slot.Moved(ctx, conn, t); err != nil {
				return nil, nil, err
			}
		}
		s := step{Step: Step{Name: "table", Object: t.String(), State: Unchanged}}
		switch {
		case def != nil:
			if err := def.Check(opt.CheckTable); err != nil {
				return nil, nil, err
			}
			if opt.CheckIDs != nil {
				if err := opt.CheckIDs(ctx, conn, def); err != nil {
					return nil, nil, err
				}
			}
			if !def.Partitioned {
				if err := slot.CheckChildren(ctx, conn, t, def.OID, opt.Tables); err != nil {
					return nil, nil, err
				}
			}
		case !opt.CreateTables:
			return nil, nil, &slot.Error{
				Kind: slot.ErrTable,
				Text: "table " + t.String() + " does not exist",
				Fix:  problem.Do("create it with %q, or name the outbox table with --table; names are case sensitive", walpost.InitCreateTable),
			}
		default:
			if err := checkCreated(opt, t); err != nil {
				return nil, nil, err
			}
			if missing == nil {
				missing = &t
				if s.statements, err = guardStatements(ctx, conn); err != nil {
					return nil, nil, err
				}
			}
			s.State = Created
			statements, err := tableStatements(t, opt)
			if err != nil {
				return nil, nil, err
			}
			s.statements = append(s.statements, statements...)
		}
		steps = append(steps, s)
	}
	return steps, missing, nil
}

// CheckTables says whether the outbox tables are there and have what the configuration
// names.
func CheckTables(ctx context.Context, conn *pgx.Conn, opt Options) error {
	opt.CreateTables = false
	_, _, err := planTables(ctx, conn, opt)
	return err
}

// guardStatements makes what the triggers need, where it is missing.
func guardStatements(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	guard, err := createGuard()
	if err != nil {
		return nil, err
	}
	var statements []string
	for _, part := range []struct{ query, statement string }{
		{guardSchemaSQL, createSchema},
		{guardFunctionSQL, guard},
	} {
		var there bool
		if err := conn.QueryRow(ctx, part.query).Scan(&there); err != nil {
			return nil, failed("check for the append-only trigger", err)
		}
		if !there {
			statements = append(statements, part.statement)
		}
	}
	return statements, nil
}

// fits refuses a publication that publishes less than the events, or more.
func fits(ctx context.Context, conn *pgx.Conn, opt Options) error {
	published, err := slot.CheckPublication(ctx, conn, opt.Publication, opt.Tables)
	if err != nil {
		return err
	}
	misfit := func(text string, fix *problem.Remedy) error {
		return &slot.Error{Kind: slot.ErrPublication, Text: "publication " + fmt.Sprintf("%q ", opt.Publication) + text, Fix: fix}
	}
	if (opt.Wider || len(opt.Tables) == 0) && !opt.Messages {
		return nil
	}
	// The relay refuses the same. It works with a publication that has more, and a failover is no time for tidying up.
	if err := slot.CheckComplete(ctx, conn, published, opt.Tables); err != nil || opt.Messages || opt.used {
		return err
	}
	quoted := pg.QuoteIdent(opt.Publication)
	switch {
	case published.AllTables:
		return misfit("is for all tables: it publishes more than the outbox",
			problem.Do("choose another name with --publication: the outbox tables can be in several publications"))
	case published.Update || published.Delete || published.Truncate:
		return misfit("publishes "+published.Operations()+": only an insert is an event",
			problem.SQL("alter publication "+quoted+" set (publish = 'insert')").Warn(", or choose another name with --publication"))
	}
	others, err := slot.OtherTables(ctx, conn, published)
	if err != nil {
		return err
	}
	if len(others) > 0 && !opt.Patterns { // a tenant that was renamed out of the pattern stays in the publication
		names := make([]string, len(others))
		for i, t := range others {
			names[i] = t.String()
		}
		return misfit("publishes tables that are not configured as outboxes: "+strings.Join(names, ", "),
			problem.SQL("alter publication "+quoted+" drop table "+pg.QuoteQualified(others[0].Schema, others[0].Name)).
				Warn(", name them with --table, or choose another name with --publication"))
	}
	return nil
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

// MostOlder rows are counted, and not more.
const MostOlder = 1000

// countOlder counts the rows that are there. It gives none for tables that the role may not read.
func countOlder(ctx context.Context, conn *pgx.Conn, tables []slot.Table) (all int) {
	for _, t := range tables {
		var n int
		sql := fmt.Sprintf("select count(*) from (select from %s limit %d) r", pg.QuoteQualified(t.Schema, t.Name), MostOlder+1)
		if pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name)) == nil && conn.QueryRow(ctx, sql).Scan(&n) == nil {
			all += n
		}
	}
	return min(all, MostOlder+1)
}

// ensureSlot makes the slot on a server, which may be another one than conn's.
func ensureSlot(ctx context.Context, conn, server *pgx.Conn, opt Options, info *slot.Info, steps []step, lost *checkpoint.Gap, replace bool) (*Result, error) {
	result := &Result{}
	for _, s := range steps {
		result.Steps = append(result.Steps, s.Step)
	}
	s := Step{Name: "slot", Object: opt.Slot, State: Unchanged}
	slots, err := existing(ctx, conn, server)
	if err != nil {
		return nil, err
	}
	var later string
	if opt.LaterSlot && !info.Exists {
		if later, err = noteOwed(ctx, conn, server, opt, info); err != nil {
			return nil, err
		}
	}
	owed := opt.LaterSlot && later == ""
	if info.Exists {
		if result.Gaps, err = inherit(ctx, conn, opt, info, slots); err != nil {
			return nil, err
		}
		if opt.Failover && info.Failover != nil && !*info.Failover && !info.InRecovery { // a standby's own slot is never synchronized
			s.Note = "standbys do not synchronize it; to enable that, stop the relay and run on a replication connection: ALTER_REPLICATION_SLOT " +
				opt.Slot + " (FAILOVER true)"
		}
	} else if later != "" && !replace {
		s.State, s.Note = Later, later
	} else {
		var gap bool
		if owed { // the snapshot covers all older rows
			s.Note = "the relay publishes a snapshot of the existing rows first"
		} else if gap, err = noteGap(ctx, conn, opt, info, slots); err != nil {
			return nil, err
		}
		older := countOlder(ctx, conn, opt.Tables)
		lsn, err := checkpoint.Begin(ctx, conn, opt.Slot, info.SystemID, func() (pglogrepl.LSN, error) {
			return createOnStandby(ctx, conn, server, func() (pglogrepl.LSN, error) {
				if replace {
					if err := slot.Drop(ctx, server, opt.Slot); err != nil {
						return 0, err
					}
				}
				return slot.Create(ctx, server, slot.CreateOptions{Name: opt.Slot, Failover: opt.Failover, Standby: info.InRecovery, Wait: opt.Wait, WaitFlag: "--wait"})
			})
		})
		if err == nil {
			err = notePublication(ctx, conn, opt)
		}
		if err != nil {
			return nil, err
		}
		s.State, result.StartLSN = Created, lsn.String()
		if replace {
			s.Note = "replaces a slot that was never read, such as one created by Patroni"
		}
		if !gap && !opt.LaterSlot {
			result.Older = older
		}
		if result.Older > 0 && opt.NoteOlder {
			if err := checkpoint.NoteUndecided(ctx, conn, opt.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
				return nil, failed("record that rows are older than the slot", err)
			}
		}
		if gap {
			if err := checkpoint.NewSlot(ctx, conn, opt.Slot, info.SystemID, lsn); err != nil {
				return nil, failed("record where the new slot begins", err)
			}
			if result.Gaps, err = checkpoint.OpenGaps(ctx, conn, opt.Slot); err != nil {
				return nil, failed("read the gaps", err)
			}
		}
	}
	notes, err := adopt(ctx, conn, opt, info, slots)
	if err != nil {
		return nil, err
	}
	if s.Note != "" {
		notes = append(notes, s.Note)
	}
	s.Note = strings.Join(notes, "; ")
	result.Steps = append(result.Steps, s)
	if lost != nil && result.Gaps == nil {
		var err error
		if result.Gaps, err = checkpoint.OpenGaps(ctx, conn, opt.Slot); err != nil {
			return nil, failed("read the gaps", err)
		}
	}
	return result, nil
}

// notePublication notes for which outbox the slot is made.
func notePublication(ctx context.Context, conn *pgx.Conn, opt Options) error {
	published, err := slot.CheckPublication(ctx, conn, opt.Publication, opt.Tables)
	if err != nil {
		return err
	}
	published.Incomplete = len(opt.Tables) == 0 && !opt.Messages // unlike a slot for logical messages, it awaits tables
	if err := checkpoint.NotePublication(ctx, conn, opt.Slot, published.Mark()); err != nil {
		return failed("record the slot's publication", err)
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
