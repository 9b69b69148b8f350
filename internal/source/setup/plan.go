package setup

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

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
