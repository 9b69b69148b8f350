package stored

import (
	"fmt"
	"strings"
)

// Source is the column slot of walpost's tables, and poll_cursor.source. PostgreSQL allows no dot in a slot's name,
// so the forms are distinct:
//
//	walpost             a replication slot
//	walpost.poll        the cursor of a relay that polls
//	walpost.poll.2of4   a share of that cursor
type Source string

// ShareName returns the name of one of a cursor's shares, which are numbered from 1.
func ShareName(cursor string, share, of int) string {
	return fmt.Sprintf("%s.%dof%d", cursor, share, of)
}

// Slot returns the configured name, without the suffixes.
func (s Source) Slot() string {
	slot, _, _ := strings.Cut(string(s), ".")
	return slot
}

// IsCursor reports whether s is a cursor or a share of one.
func (s Source) IsCursor() bool { return strings.Contains(string(s), ".") }

// Share decodes a ShareName. Any other source is share 1 of 1 of itself.
func (s Source) Share() (cursor string, share, of int) {
	name := string(s)
	if dot := strings.LastIndex(name, "."); dot > 0 {
		if _, err := fmt.Sscanf(name[dot:], ".%dof%d", &share, &of); err == nil {
			return name[:dot], share, of
		}
	}
	return name, 1, 1
}

// IsCursorSQL is the condition of IsCursor.
func IsCursorSQL(source string) string { return `(` + source + ` like '%.%')` }

// ShareCursorSQL is the cursor that Share returns.
func ShareCursorSQL(source string) string {
	return `regexp_replace(` + source + `, '[.][0-9]+of[0-9]+$', '')`
}

// SameRelaySQL is the condition that two sources are equal, or are shares of one cursor with the same number of shares.
func SameRelaySQL(a, b string) string {
	return `(regexp_replace(` + a + `, '[.][0-9]+of', '.') = regexp_replace(` + b + `, '[.][0-9]+of', '.'))`
}

// MayRelaySQL is the condition that a row of pg_stat_activity has a role with a relay's privileges: to read a slot
// (rds_replication grants that on Amazon RDS), or to write the checkpoint.
func MayRelaySQL(source string) string {
	return `exists (select from pg_roles r where pg_has_role(usesysid, r.oid, 'member')
   and (r.rolsuper or r.rolreplication or r.rolname = 'rds_replication' or datname = current_database() and coalesce(
         (select has_table_privilege(r.oid, c.oid, 'update') from pg_class c join pg_namespace n on n.oid = c.relnamespace
           where n.nspname = 'walpost' and c.relname = 'checkpoint'), ` + IsCursorSQL(source) + `)))`
}
