package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// otherReaders are those that may receive the rows of walpost's tables. PostgreSQL does not record which publication
// a slot reads.
type otherReaders struct {
	publications []string // FOR ALL TABLES
	slots        []string
}

const otherReadersSQL = `
select array(select quote_ident(pubname) from pg_publication where puballtables order by 1),
       array(select slot_name::text from pg_replication_slots
              where database = current_database() and plugin = 'pgoutput' and not temporary and slot_name <> $1::text
              order by 1)`

const (
	otherReadersPage    = "docs/production.md#other-readers-of-the-database"
	otherReadersComment = `Every publication FOR ALL TABLES also publishes walpost's tables, which can stop
another connector or a subscriber. Prepare those first: see ` + otherReadersPage
)

func (o *observer) readOtherReaders(ctx context.Context) error {
	var slots []string
	err := pg.InquireRow(ctx, o.primary, otherReadersSQL, o.Slot).Scan(&o.readers.publications, &slots)
	if err != nil || len(o.readers.publications) == 0 {
		return failed("check for publications of all tables", err)
	}
	for _, name := range slots {
		ours, err := readCheckpoint(ctx, o.primary, name)
		if err != nil {
			return err
		}
		if ours == nil {
			o.readers.slots = append(o.readers.slots, name)
		}
	}
	return nil
}

func (r otherReaders) warning() *problem.Error {
	if len(r.publications) == 0 || len(r.slots) == 0 {
		return nil
	}
	text := fmt.Sprintf("publication %s is FOR ALL TABLES, so the reader of slot %s may receive the rows of walpost's tables, "+
		"including quarantined payloads: a connector can fail on them, and a subscriber stops",
		strings.Join(r.publications, ", "), strings.Join(r.slots, ", "))
	return newError(catalog.ErrPublication, text, "first add walpost to schema.exclude.list of each connector without an include list, "+
		"unless it has slot.drop.on.stop=true, and give each subscriber a publication that lists its tables: see "+otherReadersPage)
}

// planOtherReaders makes the warning the first step if walpost's tables are about to be created.
func (p *planner) planOtherReaders() {
	warning := p.readers.warning()
	if p.script {
		p.steps = slices.Insert(p.steps, 1, Step{phase: preparing, comment: otherReadersComment}) // below the heading
	} else if warning != nil && !p.own.exist {
		p.steps = slices.Insert(p.steps, 0, Step{phase: preparing, Warning: warning, run: (*applier).confirm})
	}
}

// confirm passes the step's warning to Desired.Confirm instead of the report.
func (a *applier) confirm(context.Context) error {
	if a.Confirm == nil {
		return nil
	}
	warning := a.step.Warning
	a.step.Warning = nil
	return a.Confirm(warning)
}

// OtherReadersWarning returns the plan's warning about the readers of other slots than the named one, or nil.
func OtherReadersWarning(ctx context.Context, conn *pgx.Conn, name string) (*problem.Error, error) {
	o := observer{Conn: borrow(conn), Desired: Desired{Slot: name}}
	err := o.readOtherReaders(ctx)
	return o.readers.warning(), err
}
