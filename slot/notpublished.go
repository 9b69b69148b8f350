package slot

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// notPublished is the error of a table that is not in the publication. A relay that may not read the table cannot fill the gap
// at once, and newer events would come first. So the hint has the grant, too.
func notPublished(ctx context.Context, conn *pgx.Conn, publication string, def *Definition) *Error {
	e := &Error{
		Kind: ErrPublication,
		Text: fmt.Sprintf("table %s is not in publication %q", def.Table, publication),
		HintText: "alter publication " + pg.QuoteIdent(publication) + " add table " + def.quoted() +
			"; rows written meanwhile are shown as a gap",
	}
	var role string
	if conn.QueryRow(ctx, `select quote_ident(current_user) where not has_table_privilege($1::bigint::oid, 'select')`, int64(def.OID)).Scan(&role) == nil {
		e.HintText += ". So that they come before newer ones, first: grant select on " + def.quoted() + " to " + role
	} else { // an administrator may be asking
		e.HintText += ". If the relay has another role, grant SELECT on the table to it first, so that they come before newer ones"
	}
	return e
}
