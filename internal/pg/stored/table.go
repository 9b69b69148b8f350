package stored

import (
	"strconv"
	"strings"
)

// Table is an entry of checkpoint.tables or gap.tables. It has three forms, of which a checkpoint uses the first:
//
//	16391 public.outbox   an outbox table, by its OID and its configured name
//	0 public.outbox       Replaced: some other table had this name for a while
//	00 public.outbox      Dumped: an outbox table before a dump and restore, which gave it another OID
type Table struct {
	OID      uint32 // zero if Replaced or Dumped
	Name     string // schema.table, quoted where needed
	Replaced bool
	Dumped   bool
}

const replacedOID, dumpedOID = "0", "00"

// String returns the entry.
func (t Table) String() string {
	switch {
	case t.Replaced:
		return replacedOID + " " + t.Name
	case t.Dumped:
		return dumpedOID + " " + t.Name
	}
	return strconv.FormatUint(uint64(t.OID), 10) + " " + t.Name
}

// ParseTable decodes an entry.
func ParseTable(entry string) (Table, error) {
	number, name, _ := strings.Cut(entry, " ")
	oid, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return Table{}, err
	}
	return Table{OID: uint32(oid), Name: name, Replaced: number == replacedOID, Dumped: number == dumpedOID}, nil
}

// TableName returns the name in an entry. Given a bare name, it returns that: a name that begins with a digit is quoted.
func TableName(entry string) string {
	if t, err := ParseTable(entry); err == nil {
		return t.Name
	}
	return entry
}

// FindTable returns the first of the entries that has an OID.
func FindTable(entries []string, oid uint32) (_ Table, found bool) {
	for _, entry := range entries {
		if t, err := ParseTable(entry); err == nil && t.OID == oid {
			return t, true
		}
	}
	return Table{}, false
}

// TablesSQL is a FROM item with a row for each entry of an array. The caller appends an alias. The columns are entry,
// and oid, name, replaced and dumped as in Table. oid is null for a malformed entry.
//
// Each scan parses the array again. To test many tables against it, use IN, which the server evaluates once, rather
// than a correlated EXISTS.
func TablesSQL(array string) string {
	return `lateral (select entry, case when entry ~ '^[0-9]+ ' then split_part(entry, ' ', 1)::oid end as oid, regexp_replace(entry, '^[0-9]+ ', '') as name,
  entry like '` + replacedOID + ` %' as replaced, entry like '` + dumpedOID + ` %' as dumped from unnest(` + array + `) entry)`
}

// DumpedTableSQL is the Dumped entry of a name.
func DumpedTableSQL(name string) string { return `'` + dumpedOID + ` ' || ` + name }
