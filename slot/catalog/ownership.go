package catalog

// Ownership is the owner of a publication or a table. ALTER … OWNER TO writes the same catalog entry as the changes
// that hide rows, and must not be taken for one of them.
type Ownership struct {
	// Role is zero if a stored mark lacks it.
	Role uint32
	// Written is the transaction that gave the object to the role. PostgreSQL does not record it for its built-in roles.
	Written string `json:"-"`
}

// ownerWrittenSQL returns SQL for Ownership.Written of an object in a catalog.
func ownerWrittenSQL(catalog, oid string) string {
	return `coalesce((select d.xmin::text from pg_shdepend d
   where d.dbid = (select oid from pg_database where datname = current_database())
     and d.classid = '` + catalog + `'::regclass and d.objid = ` + oid + ` and d.deptype = 'o'), '')`
}

// explains reports whether a change of the owner since before accounts for the transaction that last wrote the object's entry.
func (o Ownership) explains(transaction string, before Ownership) bool {
	if o.Written != "" {
		return o.Written == transaction
	}
	return before.Role != 0 && o.Role != before.Role
}
