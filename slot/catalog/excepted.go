package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// A publication of all tables has entries in pg_publication_rel only for the tables in its EXCEPT clause (PostgreSQL 19).
const exceptedSQL = `
select n.nspname, c.relname, c.oid
  from pg_publication_rel r join pg_publication p on p.oid = r.prpubid
  join pg_class c on c.oid = r.prrelid join pg_namespace n on n.oid = c.relnamespace
 where p.pubname = $1 and p.puballtables order by 1, 2`

// Excepted lists the tables that a publication of all tables leaves out. Their partitions are left out, too.
func Excepted(ctx context.Context, conn *pgx.Conn, publication string) ([]Unpublished, error) {
	return QueryAll[Unpublished](ctx, conn, "look up publication "+quote(publication), exceptedSQL, publication)
}

// excepts returns the error for an outbox table that the EXCEPT clause leaves out. entry is the OID
// of the table in the clause: the outbox table, or the one of which it is a partition.
//
// A change of the clause does not rewrite the publication's catalog row. The hint's second statement does, so the
// next relay records a gap even if none was running while the table was left out.
func (p *Publication) excepts(ctx context.Context, conn *pgx.Conn, def *Definition, entry uint32) error {
	tables, err := Excepted(ctx, conn, p.Name)
	if err != nil {
		return err
	}
	var others []string
	for _, t := range slices.DeleteFunc(tables, func(t Unpublished) bool { return t.OID == entry }) {
		others = append(others, "only "+t.Quoted())
	}
	alter := "alter publication " + pg.QuoteIdent(p.Name) + " set "
	fix := alter + "all tables"
	if len(others) > 0 {
		fix += " except (table " + strings.Join(others, ", ") + ")"
	}
	return &problem.Error{
		Kind: ErrPublication, Err: &Cause{Unpublished: &Unpublished{def.Table, def.OID}},
		Text: fmt.Sprintf("publication %q excludes table %s in its EXCEPT clause", p.Name, def.Table),
		Fix:  problem.Plain("begin; " + fix + "; " + alter + "(publish = '" + p.Operations() + "'); commit; rows written meanwhile are shown as a gap"),
	}
}
