package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// Unpublished is a table that was seen with the name of an outbox table, and outside of the publication.
type Unpublished struct {
	Table
	OID uint32
}

// Lacks names those of the tables that are not published now: they have been dropped or renamed. The catalogue
// keeps no trace of a table that had the name between two others. Nil: it has them all.
func (p *Published) Lacks(seen []Unpublished) *problem.Error {
	var replaced []Table
	for _, was := range seen {
		if !slices.ContainsFunc(p.Tables, func(t PublishedTable) bool { return t.OID == was.OID }) && !slices.Contains(replaced, was.Table) &&
			slices.ContainsFunc(p.Tables, func(t PublishedTable) bool { return t.Table == was.Table }) { // else it is not configured any more
			replaced = append(replaced, was.Table)
		}
	}
	if replaced == nil {
		return nil
	}
	return AppendCause(&problem.Error{
		Kind: ErrTable, Text: fmt.Sprintf("a table %s was not in publication %q, and was then dropped or renamed", replaced[0], p.Name),
		Fix: ChangedHint, Err: &ReplacedError{replaced},
	})
}

// notPublished is the error of a table that is not in the publication. A relay that may not read the table cannot fill the gap
// at once, and newer events would come first. So the hint has the grant, too.
func notPublished(ctx context.Context, conn *pgx.Conn, p *Publication, def *Definition) *problem.Error {
	publication := p.Name
	fix := "alter publication " + pg.QuoteIdent(publication) + " add table " + def.Quoted()
	e := &problem.Error{
		Kind: ErrPublication, Err: &Cause{Unpublished: &Unpublished{def.Table, def.OID}},
		Text: fmt.Sprintf("table %s is not in publication %q", def.Table, publication),
		Fix:  problem.SQL(fix).Warn("rows written meanwhile are shown as a gap"),
	}
	if refusal, ok := Definite(CheckSelected(ctx, conn, def.Table)); ok {
		e.Text += ", and " + refusal.Text
		e.Fix = refusal.Remedy()
		return e
	}
	if p.Update || p.Delete {
		if lacks, _ := pg.FindNoIdentity(ctx, conn, []string{def.Quoted()}, p.Name); lacks != nil {
			e.Fix = problem.Do("%s, so its updates or deletes would fail in this publication. "+
				"Give it one, or first run: alter publication %s set (publish = 'insert'). Then: %s", lacks.String(), pg.QuoteIdent(publication), e.Remedy())
		}
	}
	var role string
	if conn.QueryRow(ctx, `select quote_ident(current_user) where not has_table_privilege($1::bigint::oid, 'select')`, int64(def.OID)).Scan(&role) == nil {
		e.Fix = e.Remedy().Warn("to publish them before newer events, first run: grant select on %s to %s", def.Quoted(), role)
	} else { // an administrator may be asking
		e.Fix = e.Remedy().Warn("grant the relay SELECT on the table first, to publish them before newer events")
	}
	return e
}
