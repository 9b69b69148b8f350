package setup

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Report is the result of Apply.
type Report struct {
	Items     []Item // the last one is the slot or a cursor
	Grants    []Item
	Warnings  []*problem.Error
	StartLSN  string           // where a new slot begins
	Gaps      []checkpoint.Gap // the open gaps, if this run may have added one
	Older     int              // the rows before a new slot or cursor that no gap covers, up to MostOlder+1
	Undecided bool             // older rows await the first relay's decision; the caller sets it
}

// Install connects, observes, plans and applies.
func Install(ctx context.Context, cfg *pgx.ConnConfig, d Desired) (*Report, error) {
	if err := d.validate(); err != nil {
		return nil, err
	}
	conn, err := Connect(ctx, cfg, d)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	state, err := Observe(ctx, conn, d)
	if err != nil {
		return nil, err
	}
	steps, err := Plan(d, state)
	if err != nil {
		return nil, err
	}
	if state.own.outdated && d.hasOwnTables() {
		return upgradeFirst(ctx, conn, d, state.own.migration)
	}
	return Apply(ctx, conn, d, steps)
}

// upgradeFirst upgrades outdated tables before it plans the rest, which depends on their checkpoints and gaps.
func upgradeFirst(ctx context.Context, conn *Conn, d Desired, migration string) (*Report, error) {
	step := newStep(creating, "checkpoint", "walpost.checkpoint")
	step.State, step.sql = Upgraded, []string{migration}
	if _, err := Apply(ctx, conn, d, []Step{step}); err != nil {
		return nil, err
	}
	state, err := Observe(ctx, conn, d)
	if err != nil {
		return nil, err
	}
	state.own.renumber = true // reports the tables as upgraded
	steps, err := Plan(d, state)
	if err != nil {
		return nil, err
	}
	return Apply(ctx, conn, d, steps)
}

// applier runs steps.
type applier struct {
	*Conn
	Desired
	report      Report
	step        Step // the running step, which may amend its Item and set its Warning
	mayHaveGaps bool // this run may have recorded a gap
	committed   bool // this run has changed the outbox table
}

// Apply runs the steps of a plan. If only the grants fail, it returns the report with the error.
func Apply(ctx context.Context, conn *Conn, d Desired, steps []Step) (*Report, error) {
	if d.Progress == nil {
		d.Progress = func(string) {}
	}
	a := &applier{Conn: conn, Desired: d}
	if err := a.runSteps(ctx, inPhase(steps, preparing)); err != nil {
		return nil, err
	}
	if err := a.runAtomically(ctx, inPhase(steps, creating)); err != nil {
		return nil, explainStandby(err, inPhase(steps, creating))
	}
	if err := a.runSteps(ctx, inPhase(steps, finishing)); err != nil {
		return nil, err
	}
	grants := inPhase(steps, granting)
	if len(grants) == 0 {
		return &a.report, nil
	}
	return &a.report, pg.InTransaction(ctx, a.primary, func() error { return a.runSteps(ctx, grants) })
}

func inPhase(steps []Step, in phase) []Step {
	return slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return s.phase != in })
}

func (a *applier) runSteps(ctx context.Context, steps []Step) error {
	for _, step := range steps {
		a.step = step
		if step.run == nil {
			step.run = (*applier).runSQL
		}
		if err := step.run(a, ctx); err != nil {
			return err
		}
		switch {
		case a.step.Warning != nil:
			a.report.Warnings = append(a.report.Warnings, a.step.Warning)
		case step.State == Granted:
			a.report.Grants = append(a.report.Grants, a.step.Item)
		case step.Name != "":
			a.report.Items = append(a.report.Items, a.step.Item)
		}
	}
	return nil
}

// replaceTrigger matches the one statement that PostgreSQL 13 lacks.
var replaceTrigger = regexp.MustCompile(`(?m)^create or replace (trigger (\w+) [\w ]+ on ([\w.]+))`)

func (a *applier) runSQL(ctx context.Context) error {
	for _, statement := range a.step.sql {
		if a.version < 140000 {
			statement = replaceTrigger.ReplaceAllString(statement, "drop trigger if exists $2 on $3; create $1")
		}
		if _, err := a.primary.Exec(ctx, statement); err != nil {
			return a.rolledBack("create "+a.step.Name+" "+a.step.Object, err)
		}
	}
	return nil
}

// runAtomically runs steps in one transaction. It checks who owns the schema walpost before and after them, because
// another session may create it at the same moment.
func (a *applier) runAtomically(ctx context.Context, steps []Step) error {
	hasWork := slices.ContainsFunc(steps, func(s Step) bool { return len(s.sql) > 0 || s.run != nil })
	if !hasWork {
		return a.runSteps(ctx, steps)
	}
	checkOwners := Step{run: func(a *applier, ctx context.Context) error {
		return pg.CheckSchemaOwners(ctx, a.primary.PgConn())
	}}
	steps = slices.Concat([]Step{{sql: []string{lockTimeoutSQL}}, checkOwners}, steps, []Step{checkOwners})
	// Inside the transaction, endGap would hold its locks while it waits for WAL that an idle server flushes only at the commit.
	for i := range steps {
		if err := a.endGap(ctx, &steps[i].gap); err != nil {
			return failed("record the gap", err)
		}
	}
	var stepErr error
	err := pg.InTransaction(ctx, a.primary, func() error {
		stepErr = a.runSteps(ctx, steps)
		return stepErr
	})
	return cmp.Or(stepErr, a.rolledBack("commit", err))
}

// failed adds the operation and a remedy to an error. It returns nil for nil.
func failed(doing string, err error) error {
	if err == nil {
		return nil
	}
	cause, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return catalog.Describe(doing, err)
	}
	e := &problem.Error{Kind: catalog.ErrServer, Text: doing + ": " + err.Error(), Err: err, Fix: problem.Plain(cause.Hint)}
	switch cause.Code {
	case pgerrcode.InsufficientPrivilege:
		e.Kind = catalog.ErrDenied
		e.Fix = problem.Do("run the output of %q as the owner of the tables, with the CREATE privilege on the database", walpost.InitPrint)
	case pgerrcode.ObjectInUse:
		e.Kind = catalog.ErrInUse
	case pgerrcode.LockNotAvailable: // the server's hint names the other session
		e.Fix = problem.Plain(cmp.Or(cause.Hint, "another session holds a lock on the table: run the command again once the lock is released"))
	}
	return e
}

// rolledBack is failed for a transaction. If that was the run's first, the remedy says that nothing was changed.
func (a *applier) rolledBack(doing string, err error) error {
	err = failed(doing, err)
	e, ok := catalog.Definite(err)
	if ok && !a.committed && (e.Kind == catalog.ErrDenied || e.Kind == catalog.ErrInUse || pg.SQLState(err) == pgerrcode.LockNotAvailable) {
		e.Fix = problem.Do("nothing was changed; %s", e.Remedy())
		return e
	}
	return err
}
