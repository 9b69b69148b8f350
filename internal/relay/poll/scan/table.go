package scan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Args maps the {placeholders} of a statement to numbers, or to SQL that is already quoted.
type Args map[string]any

// Table is a polled table.
type Table struct {
	*catalog.Definition
	Number   string // the column that the sequence fills
	Unique   bool   // Number has a unique index
	Written  string // the column with the time of the insert, if any
	Sequence Sequence
	Tracking Tracking // set by the reader
}

// Tracking is the SQL that depends on how a reader tracks published rows.
type Tracking struct {
	Identity string // an integer that distinguishes the row w from others with its number
	Planner  string // settings that make plans independent of the table's statistics
	Intact   string // a query on the table's pg_class c, which returns TxColumn while the tracking column is usable
	TxColumn int16  // the attnum of the column tx, if the reader uses it
	Names    Args   // further placeholders for the reader's statements
}

// SQL fills in a statement's placeholders. The first definition of a name counts, and inserted text is never
// expanded again. {table}, {number}, {identity} and Tracking.Names are always defined. An undefined name panics,
// so the statement itself must contain no text of a user.
func (t *Table) SQL(statement string, args ...Args) string {
	args = append(args, t.Tracking.Names, Args{
		"table": pg.QuoteQualified(t.Schema, t.Name), "number": pg.QuoteIdent(t.Number), "identity": t.Tracking.Identity,
	})
	parts := strings.Split(statement, "{")
	for i := 1; i < len(parts); i++ {
		name, rest, _ := strings.Cut(parts[i], "}")
		source := slices.IndexFunc(args, func(a Args) bool { return a[name] != nil })
		parts[i] = fmt.Sprint(args[source][name]) + rest
	}
	return strings.Join(parts, "")
}

// writtenSQL returns the time at which the row w was written, in microseconds, or null.
func (t *Table) writtenSQL() string {
	if t.Written == "" {
		return "null"
	}
	return fmt.Sprintf("case when isfinite(w.%s) then (extract(epoch from w.%[1]s) * 1000000)::bigint end", pg.QuoteIdent(t.Written))
}

// formSQL returns the table's fingerprint. It changes when the table is renamed, replaced or unlogged, when its
// tracking or payload column is replaced, and when its sequence gets a cache.
const formSQL = `
select concat_ws(' ', c.oid, (select xmin from pg_type where oid = c.reltype),
                 (select xmin from pg_namespace where oid = c.relnamespace), ({intact}))
  from pg_class c
 where c.relpersistence = 'p' and c.oid = to_regclass({name})
   and ({sequence} = 0 or exists (select from pg_sequence where seqrelid = '{sequence}' and seqcache = 1 and seqincrement = 1))
   and ({payload_at} = 0 or exists (select from pg_attribute where attrelid = c.oid and attnum = {payload_at} and attname = {payload}))`

// columnsSQL returns the columns whose values can be large; those of them whose text can be thousands of times
// larger than the stored value, as with numbers in jsonb; and the attnum of column $2.
const columnsSQL = `
select coalesce(array_agg(attname::text) filter (where attlen = -1), '{}'),
       coalesce(array_agg(attname::text) filter (where attlen = -1 and typcategory not in ('S', 'N')
                and atttypid not in ('json'::regtype, 'xml'::regtype, 'bytea'::regtype)), '{}'),
       coalesce(min(attnum) filter (where attname = $2::text), 0)::smallint
  from pg_attribute join pg_type t on t.oid = atttypid where attrelid = $1::bigint::oid and attnum > 0 and not attisdropped`

// NoValues is the {values} of a query that needs none: all columns of v are null.
const NoValues = "left join lateral (select w.*) v on false"

// valuesSQL returns the join that repeats the row w as v. All columns of v are null if the row exceeds maxBytes.
func valuesSQL(wide, expanding []string, maxBytes int) string {
	if maxBytes == 0 || len(wide) == 0 {
		return "cross join lateral (select w.*) v"
	}
	sum := func(columns []string, size string) string {
		terms := "0"
		for _, column := range columns {
			terms += fmt.Sprintf(" + coalesce("+size+", 0)::bigint", pg.QuoteIdent(column))
		}
		return terms
	}
	const stored, printed = "pg_column_size(w.%s)", "octet_length(w.%s::text)"
	const maxCompression = 512 // text that is this much smaller in the table need not be measured
	return fmt.Sprintf("left join lateral (select w.*) v on case when %s <= %d then %s else %s end <= %d",
		sum(wide, stored), maxBytes/maxCompression, sum(expanding, printed), sum(wide, printed), maxBytes)
}
