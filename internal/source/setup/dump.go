package setup

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
)

// cannotDumpSQL lists the owners of the database and of the outbox tables that cannot read all of the schema walpost.
const cannotDumpSQL = `
with owners (owner) as (
  select datdba from pg_database where datname = current_database()
  union select relowner from unnest($1::text[]) t join pg_class on oid = to_regclass(t))
select array(
  select distinct owner::regrole::text from owners, pg_class c join pg_namespace n on n.oid = relnamespace
   where nspname = 'walpost' and relkind in ('r', 'S')
     and not (has_schema_privilege(owner, n.oid, 'usage') and has_table_privilege(owner, c.oid, 'select'))
   order by 1)`

// dumpWarning returns a warning if walpost's tables make an owner's pg_dump fail, or nil. The grant is left to the
// operator, because the quarantine contains payloads.
func dumpWarning(ctx context.Context, conn *pgx.Conn, outbox []slot.Table) (*slot.Error, error) {
	var roles []string
	if err := conn.QueryRow(ctx, cannotDumpSQL, tables.QuoteEach(outbox)).Scan(&roles); err != nil || len(roles) == 0 {
		return nil, err
	}
	grant := fmt.Sprintf("grant usage on schema walpost to %[1]s; grant select on all tables in schema walpost to %[1]s; "+
		"grant select on all sequences in schema walpost to %[1]s", strings.Join(roles, ", "))
	return &slot.Error{
		Kind:     slot.ErrDenied,
		Text:     "pg_dump of this database fails as role " + strings.Join(roles, " or ") + ", which cannot read everything in the schema walpost",
		HintText: "if that role takes backups, and may see the payloads of quarantined events: " + grant,
	}, nil
}
