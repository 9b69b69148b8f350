package pg

import "strings"

// leastRowAge is SQL for the age of the newest row that a statement can see. Other transactions' rows precede its
// snapshot. Its own can follow it, and no function returns the ids of its subtransactions, so a writer gets a margin.
const leastRowAge = `(select age(greatest(pg_snapshot_xmax(pg_current_snapshot()), own)::xid)::bigint` +
	` + case when own is null then 1 else -1000000 end from pg_current_xact_id_if_assigned() own)`

// RowAge is SQL for how many transactions ago a visible row was written, given its xmin. A frozen row keeps its xmin, so
// PostgreSQL's age() turns negative after 2^31 transactions. RowAge is exact for 2^32. An older row has the age of
// the last transaction that reused its id.
func RowAge(xmin string) string {
	return "(((age(" + xmin + ") - " + leastRowAge + ") & 4294967295) + " + leastRowAge + ")"
}

// Age is SQL for the age of an xid that rows are compared with, on the scale of RowAge. The xid may be up to 100 million
// beyond the snapshot, as when a standby lags, and is then newer than every row.
func Age(xid string) string {
	return "(((age(" + xid + ")::bigint + 100000000) & 4294967295) - 100000000)"
}

// AgeOf is that for an xid8 whose transaction may have been longer ago. One of which the ids have
// come again since, or that another database has given out, says nothing about rows: its age is
// above that of all of them.
func AgeOf(xid8 string) string {
	return "case when pg_snapshot_xmax(pg_current_snapshot())::text::bigint - " + xid8 + "::text::bigint between -100000000 and 4000000000" +
		" then " + Age(xid8+"::xid") + " else 4294967296 end"
}

// WrittenSince is a condition: a row was written by that transaction (SQL that gives an xid8), or
// by one that began later. The server works out the second half once, and the first for each row.
func WrittenSince(xid8 string) string {
	return RowAge("xmin") + " <= (select " + AgeOf(xid8) + ")"
}

// NeverTruncated is a condition on a table, of which SQL gives the OID. TRUNCATE and VACUUM FULL give the TOAST table
// another file. ALTER TABLE makes another one, when it writes the table again.
func NeverTruncated(oid string) string {
	return "(select pg_relation_filenode(stored) = stored from (select coalesce(nullif(reltoastrelid, 0), oid) as stored from pg_class where oid = " + oid + ") t)"
}

// WrittenAfter is a condition: a row was not written before a point. That is a transaction id, as WrittenSince takes it;
// or a snapshot, for tables that are polled: their column tx has the transaction. A snapshot is exact. Its oldest
// transaction is no measure: one that ran for long keeps that old also when it has ended.
func WrittenAfter(point string) string {
	if strings.Contains(point, ":") {
		return "pg_visible_in_snapshot(tx, " + QuoteLiteral(point) + ") is not true"
	}
	return WrittenSince(QuoteLiteral(point) + "::xid8")
}
