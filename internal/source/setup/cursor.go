package setup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot/catalog"
)

// pollingState describes the polled table and its cursors.
type pollingState struct {
	columns  poll.Outbox
	cursors  map[string]*checkpoint.Cursor // nil for a missing one
	systemID string
	unfit    error

	// These are observed only if the first cursor is missing.
	touched bool // rows have marks or a tx, which may be another program's
	proven  bool // a checkpoint or the comment of tx shows that walpost has polled them
}

func (o *observer) readPolling(ctx context.Context) (err error) {
	s := &o.polling
	t := o.Tables[0]
	if o.tables[t].def != nil {
		s.columns, s.unfit = polledColumns(ctx, o.primary, t, o.MarkColumn)
	}
	if s.unfit != nil || o.tables[t].unfit != nil {
		return nil
	}
	s.cursors = make(map[string]*checkpoint.Cursor)
	for _, name := range o.names() {
		cursor, err := checkpoint.ReadCursor(ctx, o.primary, name)
		switch {
		case err != nil:
			return failed("check for the cursor", err)
		case cursor == nil:
			s.unfit = cmp.Or(s.unfit, poll.CheckMarks(ctx, o.primary, name, t, o.MarkColumn, false))
		case cursor.Outbox != t.String():
			s.unfit = cmp.Or(s.unfit, poll.Renamed(ctx, o.primary, name, cursor.Outbox, t))
		}
		s.cursors[name] = cursor
	}
	s.systemID, err = poll.SystemID(ctx, o.primary)
	if err != nil || s.unfit != nil || s.cursors[o.names()[0]] != nil {
		return failed("identify the server", err)
	}
	return failed("check for an earlier relay", o.readEarlierPolling(ctx, t))
}

// readEarlierPolling looks for the traces of a relay in a table that has no cursor.
func (o *observer) readEarlierPolling(ctx context.Context, t catalog.Table) error {
	s := &o.polling
	mayHaveRows := func(condition string) (found bool) {
		err := o.primary.QueryRow(ctx, "select exists (select from "+t.Quoted()+" where "+condition+")").Scan(&found)
		return found || err != nil // the role may lack SELECT
	}
	switch {
	case o.Source == Marks:
		s.touched = mayHaveRows(pg.QuoteIdent(o.MarkColumn) + " is not null")
		if s.touched && !o.own.lacking {
			sql := "select exists (select from walpost.checkpoint where $1 in (slot, " + stored.ShareCursorSQL("slot") + "))"
			return o.primary.QueryRow(ctx, sql, o.Slot).Scan(&s.proven)
		}
	case s.columns.Tx:
		s.unfit = s.columns.CheckTransactions(ctx, o.primary)
		s.touched = o.own.lacking && mayHaveRows("tx > '"+beforeAll+"'")
		if s.touched {
			return o.primary.QueryRow(ctx, "select "+polledTable{Table: t}.hasCommentSQL()).Scan(&s.proven)
		}
	}
	return nil
}

// CheckMarked returns why an existing table cannot be polled with this mark column, which may be empty.
func CheckMarked(ctx context.Context, conn *pgx.Conn, t catalog.Table, markColumn string) error {
	_, err := polledColumns(ctx, conn, t, markColumn)
	return err
}

// polledColumns returns what an existing table has for polling, or why it cannot be polled.
func polledColumns(ctx context.Context, conn *pgx.Conn, t catalog.Table, markColumn string) (poll.Outbox, error) {
	def, err := catalog.FindTable(ctx, conn, t)
	if err != nil {
		return poll.Outbox{}, err
	}
	return poll.Columns(ctx, conn, def, markColumn)
}

const droppedTablesSection = `see "When walpost's tables were dropped" in docs/troubleshooting.md`

// touchedWarnings are for a table that may have been polled before.
var touchedWarnings = map[Source]*problem.Error{
	Marks: newError(catalog.ErrTable, "some rows are already marked and count as published. "+
		"If walpost polled this table before, the rows that it had quarantined are marked but are not in Kafka",
		"no action is needed if another program set the marks. "+
			"Otherwise delete no rows yet, and clear the marks from the oldest quarantined event on: "+droppedTablesSection),
	Window: newError(catalog.ErrTable, "the table already has rows with a tx. "+
		"If walpost polled it before and its tables were dropped, events that were waiting or quarantined are not in Kafka",
		"no action is needed if the column was added in advance, or by an interrupted init. "+
			"Otherwise delete no rows yet: "+droppedTablesSection),
}

func (p *planner) planCursors() error {
	s := p.polling
	if s.unfit != nil {
		return s.unfit
	}
	orphan := slices.IndexFunc(p.others, func(n neighbour) bool { return n.isOrphan() && n.Events > 0 })
	if p.Shares > 1 && orphan >= 0 { // a share blocks only the events of its own aggregates
		e := p.others[orphan].describe(p.names()[0], false)
		e.Fix = problem.Do("shares cannot take over quarantined events: run %q and %q, "+
			"and empty the quarantine before you change the number of shares", walpost.InitShares.With("1"), walpost.RunShares.With("1"))
		return e
	}
	for i, name := range p.names() {
		p.add(p.cursorStep(name, i == 0))
	}
	first := s.cursors[p.names()[0]]
	if p.own.lacking && (first != nil || s.proven) {
		p.planGap(creating, continuity.CheckpointMissing(fmt.Sprintf("table %s was polled", p.Tables[0])))
	} else if s.touched && !s.proven {
		p.add(Step{Warning: touchedWarnings[p.Source]})
	}
	if p.Source == Window {
		p.planTxComment()
	}
	if p.Source == Window && first == nil {
		p.add(Step{phase: preparing, run: func(a *applier, ctx context.Context) error {
			a.report.Older = a.countRows(ctx)
			return nil
		}})
		p.add(Step{phase: creating, run: (*applier).recordRowsBeforeCursor})
	}
	p.add(Step{phase: finishing, run: (*applier).markDatabase})
	p.add(Step{phase: finishing, run: (*applier).reportGaps})
	if p.Shares <= 1 {
		p.add(Step{phase: finishing, run: (*applier).adoptByCursor})
	}
	return nil
}

// cursorStep creates a cursor, or lets it follow a renamed table. The first one also brings the cursors' tables.
func (p *planner) cursorStep(name string, first bool) Step {
	step := newStep(creating, "cursor", name)
	cursor := p.polling.cursors[name]
	if first && cursor == nil {
		step.comment = cursorComments[p.Source]
		step.sql = []string{checkpoint.WithGrants(checkpoint.CreateCursor)}
	}
	if first && p.Shares > 1 {
		step.sql = append(step.sql, checkpoint.WithGrants(checkpoint.CreateWorkers))
	}
	systemID := pg.QuoteLiteral(p.polling.systemID)
	if p.script {
		systemID = "(select system_identifier::text from pg_control_system())"
	}
	switch t := p.Tables[0]; {
	case cursor == nil:
		step.State = Created
		begin := beginCheckpointSQL(name)
		if p.script && first && p.asksInScript() {
			begin = p.scriptOlderRows(name, begin)
		}
		step.sql = append(step.sql, poll.CreateSQL(name, t, p.MarkColumn, systemID), begin)
		step.run = func(a *applier, ctx context.Context) error {
			a.mayHaveGaps = true // poll.CreateSQL records one for a cursor that existed before
			return a.runSQL(ctx)
		}
	case cursor.Outbox != t.String():
		step.State = Upgraded
		step.sql = append(step.sql, poll.RenameSQL(name, t))
	}
	return step
}

// recordRowsBeforeCursor records the older rows, unless a gap covers them. A clone is about to give its gaps up.
func (a *applier) recordRowsBeforeCursor(ctx context.Context) error {
	gaps, err := checkpoint.OpenGaps(ctx, a.primary, a.Slot)
	if err != nil || len(gaps) > 0 && !a.Copy {
		a.report.Older = 0
		return failed("read the gaps", err)
	}
	return a.recordOlderRows(ctx)
}

func (a *applier) adoptByCursor(ctx context.Context) error {
	cursor, err := checkpoint.ReadCursor(ctx, a.primary, a.Slot)
	if err != nil {
		return failed("check for the cursor", err)
	}
	return a.adoptQuarantines(ctx, cursor != nil && cursor.Held)
}
