package outbox

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// rule is a condition on an outbox row, enforced by a check constraint or by the trigger of sql/checks.sql.
type rule struct {
	name      string // of the constraint
	declared  bool   // the SQL declares the name; otherwise name is the one that PostgreSQL chooses
	condition string // with "new." before each column
	onlyIf    string // optional; cheaper for the trigger to prepare than condition, and true for every row that can fail it
}

// headersCondition accepts an object without reserved names. It also accepts JSON's null and an empty array,
// which the relay reads as no headers.
const headersCondition = `new.headers = 'null' or new.headers = '[]' or jsonb_typeof(new.headers) = 'object' and not jsonb_path_exists(new.headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(new.headers || '{}') <= 65536 and octet_length(new.headers::text) <= 1000000 and new.headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = new.headers and not jsonb_path_exists(new.headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')`

// rules returns the rules of a table, in the order of its definition.
func rules(table, payload string) []rule {
	return []rule{
		{name: derivedName(table, "_aggregate_type_check"), condition: `length(new.aggregate_type) <= 200 and new.aggregate_type ~ '^[A-Za-z0-9._-]+$'`},
		{name: derivedName(table, "_aggregate_id_check"), condition: `octet_length(new.aggregate_id) between 1 and 1024`},
		{name: derivedName(table, "_aggregate_version_check"), condition: `new.aggregate_version between 1 and 9223372036854775806`},
		{name: derivedName(table, "_event_type_check"), condition: `length(new.event_type) between 1 and 255`},
		{name: derivedName(table, "_check"), onlyIf: `new.tenant_id is not null or new.traceparent is not null or new.tracestate is not null`, condition: `length(new.tenant_id) <= 255 and length(new.traceparent) <= 512 and length(new.tracestate) <= 512`},
		{name: derivedName(table, "_created_at_check"), condition: `isfinite(new.created_at)`},
		{name: derivedName(table, "_check1"), condition: `new.occurred_at between '1970-01-01 00:00:00+00' and new.created_at + interval '1 day'`},
		{name: derivedName(table, "_headers_check"), onlyIf: `new.headers is not null`, condition: headersCondition},
		{name: derivedName(table, "_payload_check"), condition: bounds[payload]},
		{name: "walpost_utf8", declared: true, onlyIf: `getdatabaseencoding() <> 'UTF8'`, condition: `getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(new.aggregate_id, new.event_type, new.payload, new.tenant_id, new.traceparent, new.tracestate, new.headers), 'UTF8') is not null`},
	}
}

// constraintsSQL returns the rules as the check constraints that follow a table's last column.
func constraintsSQL(list []rule) string {
	var b strings.Builder
	for _, r := range list {
		b.WriteString(",\n  ")
		if r.declared {
			b.WriteString("constraint " + r.name + " ")
		}
		b.WriteString("check (" + strings.ReplaceAll(r.condition, "new.", "") + ")")
	}
	return b.String()
}

// testsSQL returns the rules as statements of the trigger function. Like check constraints, they are
// tested in the order of their names, and a condition that is NULL passes.
func testsSQL(list []rule) string {
	// A dollar sign in the table's name could end the function's body.
	escape := strings.NewReplacer(`\`, `\\`, `'`, `''`, `$`, `\x24`)
	var b strings.Builder
	for _, r := range slices.SortedFunc(slices.Values(list), func(x, y rule) int { return strings.Compare(x.name, y.name) }) {
		test := fmt.Sprintf("if not (%s) then violated := E'%s'; exit rules; end if;", qualify(r.condition), escape.Replace(r.name))
		if r.onlyIf != "" {
			test = fmt.Sprintf("if %s then\n      %s\n    end if;", qualify(r.onlyIf), test)
		}
		b.WriteString("\n    " + test)
	}
	return b.String()
}

var (
	sqlBetween  = regexp.MustCompile(`^(\S+) between (.+) and (.+)$`)
	sqlIn       = regexp.MustCompile(` in \((.*?)\)`)
	sqlOperator = regexp.MustCompile(`[-+<=>~|]+`)
	sqlFunction = regexp.MustCompile(`\w+\(`)
)

// qualify binds the functions, operators and types of a rule's condition to pg_catalog. A SET
// search_path clause on the trigger function would do the same, but adds a tenth to an insert's cost.
// It handles only the syntax that the rules use. Qualified operators all have the same precedence.
func qualify(condition string) string {
	condition = sqlBetween.ReplaceAllString(condition, "$1 >= $2 and $1 <= ($3)")
	condition = sqlIn.ReplaceAllString(condition, " = any (array[$1])")
	parts := strings.Split(condition, "'")
	for i := 0; i < len(parts); i += 2 { // the odd parts are string literals
		parts[i] = sqlFunction.ReplaceAllString(parts[i], "pg_catalog.$0")
		parts[i] = sqlOperator.ReplaceAllString(parts[i], "operator(pg_catalog.$0)")
		parts[i] = strings.ReplaceAll(parts[i], "::", "::pg_catalog.")
	}
	return strings.Join(parts, "'")
}

// derivedName appends a suffix to a table's name, which it shortens by whole characters so that
// the result fits into an identifier.
func derivedName(table, suffix string) string {
	if room := 63 - len(suffix); len(table) > room {
		table = strings.ToValidUTF8(table[:room], "")
	}
	return table + suffix
}
