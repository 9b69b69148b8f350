package start

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Options of Run.
type Options struct {
	Spec *connectorconfig.Spec
	Slot string
	// Tables take the place of what the connector's lists select.
	Tables []catalog.Table
	// Select finds the published tables if some of those that the lists select cannot be added. Only Run needs it.
	Select catalog.Selector
	// Look makes nothing that is missing.
	Look bool
	Log  *zap.Logger
}

// checkAndSelect checks the server and returns the tables of opt, or else those that the connector selects, in one round trip.
func checkAndSelect(ctx context.Context, conn *pgx.Conn, opt Options) (Selected, error) {
	if len(opt.Tables) > 0 {
		_, err := slot.CheckServer(ctx, conn)
		return Selected{Outbox: opt.Tables}, err
	}
	var b pg.Batch
	server := slot.AddServerCheck(&b, conn)
	found, err := selectWith(ctx, conn, opt.Spec, &b)
	return found, cmp.Or(server.Err, err)
}

// Plan returns the step that Run would take for the publication, or nil if it needs none.
func Plan(ctx context.Context, conn *pgx.Conn, opt Options) (*Step, error) {
	if len(opt.Tables) > 0 {
		return Publication(ctx, conn, opt.Spec, Selected{Outbox: opt.Tables})
	}
	found, err := Select(ctx, conn, opt.Spec)
	if err != nil {
		return nil, err
	}
	return Publication(ctx, conn, opt.Spec, found)
}

// Run finds the outbox tables and makes the publication where it is missing. Errors
// that are not a *problem.Error, or of the configuration, are passing faults.
func Run(ctx context.Context, conn *pgx.Conn, opt Options) ([]catalog.Table, error) {
	found, err := checkAndSelect(ctx, conn, opt)
	if err != nil {
		return nil, err
	}
	if found.Unrouted() {
		opt.Log.Warn("the router's predicate excludes every captured table; their changes are published unrouted",
			zap.String("hint", "if these are outbox tables, correct the predicate's pattern: "+wayToMatch(opt.Spec, found.Outbox[0])))
	}
	outbox := found.Outbox
	if err := snapshotHasAll(opt.Spec, outbox); err != nil {
		return nil, err
	}
	for _, t := range opt.Tables { // those that the lists select exist
		if def, err := catalog.FindTable(ctx, conn, t); err != nil {
			return nil, err
		} else if def == nil {
			if err := catalog.Moved(ctx, conn, t); err != nil {
				return nil, err
			}
			return nil, &problem.Error{
				Kind: catalog.ErrTable, Text: "table " + t.String() + " does not exist",
				Fix: problem.Plain("name the outbox table in postgres.tables, or in table.include.list; names are case sensitive"),
			}
		}
	}
	err = ensurePublication(ctx, conn, opt, found)
	if err == nil {
		return outbox, nil
	}
	if opt.Look && !pg.IsNotPlain(err) || len(opt.Tables) > 0 || slot.IsPassing(err) && !pg.IsLocked(err) {
		return nil, err
	}
	if pg.IsNotPlain(err) { // the publication gets the other tables
		refused, again := tables.Refusals(ctx, conn, outbox, false)
		found.Outbox = slices.DeleteFunc(slices.Clone(outbox), func(t catalog.Table) bool { return refused[t] != nil })
		if again == nil && len(found.Outbox) > 0 {
			again = ensurePublication(ctx, conn, opt, found)
		}
		if again != nil && !pg.IsNotPlain(again) {
			err = again
		}
	}
	// A table that cannot be added does not stop the others. The relay reports it for as long as it is missing.
	matches, again := opt.Select(ctx, conn, false)
	if again == nil {
		_, again = catalog.CheckPublication(ctx, conn, opt.Spec.PublicationName, matches.Tables)
	}
	if again != nil {
		return nil, err
	}
	return matches.Tables, nil
}

// ensurePublication creates the publication, or adds the tables that it lacks.
func ensurePublication(ctx context.Context, conn *pgx.Conn, opt Options, found Selected) error {
	if found.published {
		return nil
	}
	step, err := Publication(ctx, conn, opt.Spec, found)
	if err != nil || opt.Look || step == nil {
		return err
	}
	info, err := slot.Inspect(ctx, conn, opt.Slot)
	if err != nil {
		return err
	}
	p, err := catalog.FindPublication(ctx, conn, opt.Spec.PublicationName)
	if err != nil {
		return err
	}
	if p == nil && info.Exists {
		// The server looks publications up as of the WAL that it decodes.
		return &problem.Error{
			Kind: catalog.ErrPublication,
			Text: fmt.Sprintf("slot %q exists, but publication %q does not; a new publication would not apply to the slot's retained WAL",
				opt.Slot, opt.Spec.PublicationName),
			Fix: problem.Do("set publication.name to the slot's publication").
				Or("if walpost has published from the slot, %q recreates the publication", walpost.Init),
		}
	}
	err = pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
		if _, err := conn.Exec(ctx, step.Statement); err != nil || p != nil {
			return err
		}
		return catalog.FirstStart{Publication: opt.Spec.PublicationName, Slot: opt.Slot}.Begin(ctx, conn)
	})
	if err != nil {
		d := pg.Describe(err)
		if pg.SQLState(d) == pgerrcode.DuplicateObject || pg.SQLState(d) == pgerrcode.UniqueViolation {
			// Another instance did it at this moment: look again.
			return &problem.Error{Kind: catalog.ErrInUse, Text: "cannot set up publication " + opt.Spec.PublicationName + ": " + d.Text, Err: err}
		}
		kind := catalog.ErrServer
		if pg.SQLState(d) == pgerrcode.InsufficientPrivilege {
			kind = catalog.ErrDenied
		}
		return &problem.Error{
			Kind: kind, Text: "cannot set up publication " + opt.Spec.PublicationName + ": " + d.Text, Err: err,
			Fix: problem.Plain("run this as the owner of the tables, with the CREATE privilege on the database: " + step.Statement),
		}
	}
	opt.Log.Info(step.Text, zap.String("statement", step.Statement))
	return nil
}
