package pg

const (
	// IsOpenRole is a condition on a row of aclexplode: the grantee is PUBLIC or a role of Supabase's API clients.
	IsOpenRole = `(grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))`

	// GranteeName is the grantee of such a row, as GRANT and REVOKE take it.
	GranteeName = `case when grantee = 0 then 'PUBLIC' else grantee::regrole::text end`
)

// OpenRoleRevokes returns a query for the statements that revoke the open roles' privileges on some relations.
// oids is a list or a query of their OIDs.
func OpenRoleRevokes(oids string) string {
	return `select distinct format('revoke all on table %s from %s', oid::regclass, ` + GranteeName + `)
    from pg_class, aclexplode(relacl)
   where grantee <> relowner and ` + IsOpenRole + `
     and oid in (` + oids + `)`
}
