package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// defaultRoleSQL returns the role that the login acts as, if that is another one and lacks REPLICATION.
// Managed services grant a role such as rds_replication instead of the attribute.
const defaultRoleSQL = `
select rolname from pg_roles r
 where rolname = current_user and current_user <> session_user and not rolsuper and not rolreplication
   and not exists (select from pg_roles m where m.rolname like '%\_replication' and pg_has_role(r.oid, m.oid, 'member'))`

// CheckDefaultRole returns an error if the login's default role may not manage slots. A replication connection
// needs only the login's own attribute, so it does not show that.
func CheckDefaultRole(ctx context.Context, conn *pgx.Conn) *Error {
	var role string
	if conn.QueryRow(ctx, defaultRoleSQL).Scan(&role) != nil {
		return nil
	}
	return &Error{
		Text: "the login acts as role " + QuoteIdent(role) + ", which needs REPLICATION to create, advance or drop a slot",
		Fix:  grantReplication(QuoteIdent(role)),
	}
}
