package stored

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"
)

// The column recent holds what was published last from each table. A gap copies it from the checkpoint, and adds
// its flags:
//
//	771 public.outbox                         the last transaction of a table
//	{"table":"public.outbox",...}             a LastRow
//	only, new, partition, manual              GapFlags
//	asked, wanted:all, wanted:TIME            GapFlags
//	{"deleted":true}                          see ForeignDeletionSQL
//	{"counted":[16391],"rows":6}              CountedTables

// ForeignDeletionSQL is the entry which records that walpost has counted a deletion by others. It has the form of a
// row, so every release keeps it through a failover or a dump.
func ForeignDeletionSQL() string { return `'{"deleted":true}'::text` }

// LastTransaction returns the id of the transaction whose events in a table were published last.
func LastTransaction(recent []string, table string) (xid string, found bool) {
	for _, entry := range recent {
		if xid, name, _ := strings.Cut(entry, " "); name == table {
			return xid, true
		}
	}
	return "", false
}

// LastTransactionEntry returns the entry that names xid as the last transaction of a table.
func LastTransactionEntry(table string, xid uint32) string {
	return strconv.FormatUint(uint64(xid), 10) + " " + table
}

// LastRow identifies the row up to which a table with increasing numbers is published. The digests of its values find
// it again after a rewrite or a dump, which change all transaction ids.
type LastRow struct {
	Table  string            `json:"table"`
	Column string            `json:"column"`
	Number int64             `json:"number"`
	Says   map[string]string `json:"says"` // the tablescan.ValueDigest of each column
}

// String returns the entry.
func (r LastRow) String() string {
	entry, _ := json.Marshal(r) // strings and numbers cannot fail
	return string(entry)
}

// LastRows returns the entries of recent that are rows.
func LastRows(recent []string) (rows []LastRow) {
	for _, entry := range recent {
		var row LastRow
		if json.Unmarshal([]byte(entry), &row) == nil && row.Table != "" {
			rows = append(rows, row)
		}
	}
	return rows
}

// RecentSQL is a FROM item with a row for each entry of an array. The caller appends an alias. The columns are entry,
// is_row and row_table for a LastRow, and xid and xid_table, which mean something only for a transaction.
func RecentSQL(array string) string {
	return `lateral (select entry, entry like '{%' as is_row, case when entry like '{%' then entry::jsonb ->> 'table' end as row_table,
  split_part(entry, ' ', 1) as xid, substr(entry, strpos(entry, ' ') + 1) as xid_table from unnest(` + array + `) entry)`
}

// LastTransactionSQL is the result of LastTransaction, or an empty string.
func LastTransactionSQL(recent, table string) string {
	return `coalesce((select last.xid from ` + RecentSQL(recent) + ` last where last.xid_table = ` + table + ` limit 1), '')`
}

// GapFlags are the fields of a gap that have no column of their own. See checkpoint.Gap.
type GapFlags struct {
	Only       bool
	NewTables  bool
	Partition  bool
	Manual     bool
	Asked      bool
	WantedAll  bool
	WantedFrom time.Time
}

const (
	onlyFlag      = "only"
	newTablesFlag = "new"
	partitionFlag = "partition"
	manualFlag    = "manual"
	askedFlag     = "asked"
	wantedPrefix  = "wanted:"
	wantedAllFlag = wantedPrefix + "all"
)

// Entries returns the entries of the flags that are set. It is never nil, which would be NULL.
func (f GapFlags) Entries() []string {
	entries := []string{}
	if f.Only {
		entries = append(entries, onlyFlag)
	}
	if f.NewTables {
		entries = append(entries, newTablesFlag)
	}
	if f.Partition {
		entries = append(entries, partitionFlag)
	}
	if f.Manual {
		entries = append(entries, manualFlag)
	}
	if f.Asked {
		entries = append(entries, askedFlag)
	}
	if f.WantedAll {
		entries = append(entries, wantedAllFlag)
	} else if !f.WantedFrom.IsZero() {
		entries = append(entries, wantedPrefix+f.WantedFrom.UTC().Format(time.RFC3339Nano))
	}
	return entries
}

// CutGapFlags separates the flags in a gap's recent from the other entries.
func CutGapFlags(recent []string) (f GapFlags, others []string, err error) {
	others = recent[:0:0]
	for _, entry := range recent {
		switch from, wanted := strings.CutPrefix(entry, wantedPrefix); {
		case entry == onlyFlag:
			f.Only = true
		case entry == newTablesFlag:
			f.NewTables = true
		case entry == partitionFlag:
			f.Partition = true
		case entry == manualFlag:
			f.Manual = true
		case entry == askedFlag:
			f.Asked = true
		case entry == wantedAllFlag:
			f.WantedAll = true
		case wanted:
			if f.WantedFrom, err = time.Parse(time.RFC3339Nano, from); err != nil {
				return f, nil, err
			}
		default:
			others = append(others, entry)
		}
	}
	return f, others, nil
}

// OnlyFlagSQL is the condition that a gap's recent has the flag Only.
func OnlyFlagSQL(recent string) string { return `('` + onlyFlag + `' = any (` + recent + `))` }

// PartitionFlagSQL is the condition that a gap's recent has the flag Partition.
func PartitionFlagSQL(recent string) string {
	return `('` + partitionFlag + `' = any (` + recent + `))`
}

// WithGapFlagsSQL is a gap's recent with the Entries of some flags appended. They replace entries of the same
// flag, and WantedAll and WantedFrom replace each other.
func WithGapFlagsSQL(recent, flags string) string {
	return `array(select entry from unnest(` + recent + `) entry
  where split_part(entry, ':', 1) not in (select split_part(flag, ':', 1) from unnest(` + flags + `) flag)) || ` + flags
}
