package stored

import "fmt"

// HoldScope is the run of the entries in walpost.operator_log that exempt tables from a legal hold. Their arguments
// are a HoldKey followed by an ExemptTable for each table.
const HoldScope = "hold scope"

// HoldKey is an SQL expression that identifies the hold h. The number alone does not, because it is reused.
const HoldKey = "concat_ws(' ', h.id, extract(epoch from h.held_at), h.tenant_id)"

// ExemptTable identifies a table for as long as it belongs to the same tenant.
func ExemptTable(oid uint32, tenant string) string { return fmt.Sprintf("%d %s", oid, tenant) }
