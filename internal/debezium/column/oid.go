package column

// The pg_type.oid of the types that package pgtype lacks. Types of extensions are known by name only.
const (
	oidMoney     = 790
	oidRefcursor = 1790
)
