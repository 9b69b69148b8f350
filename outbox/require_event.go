package outbox

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// RequireEventOptions describe the guard of one table. Names are case-sensitive.
type RequireEventOptions struct {
	// Table is the table whose changes need an event, as name or schema.name.
	Table string
	// Columns limits the updates that need an event to those that change one of these. Empty means any column.
	Columns []string
	// Outboxes are the tables in which an event counts; outbox_events by default. Without their schemas, the guard
	// does not distinguish outboxes of the same name.
	Outboxes []string
	// Warn raises a warning instead of an error.
	Warn bool
	// Remove asks for the statements that remove the table's guard.
	Remove bool
}

// RequireEventStatements returns the SQL of "walpost require-event", without semicolons. After it has run, a transaction
// that changes the table and inserts no event fails at commit. See docs/reference/require-event.md.
//
// Each statement is atomic and can be repeated. While the application is writing, commit each one separately.
// The last one only drops what no guard uses, so it also cleans up after a failure of the others.
func RequireEventStatements(o RequireEventOptions) ([]string, error) {
	g, err := newEventGuard(o)
	if err != nil {
		return nil, err
	}
	first := g.outboxes[0]
	if o.Remove {
		return []string{g.block(first, "remove", "drop"), g.block(first, "prune")}, nil
	}
	var list []string
	for _, outbox := range g.outboxes {
		list = append(list, g.block(outbox, "check", "note"))
	}
	return append(list, g.block(first, "check", "drop", "guard"), g.block(first, "prune")), nil
}

// eventGuard is a validated RequireEventOptions.
type eventGuard struct {
	table    pgx.Identifier
	columns  []string
	outboxes []pgx.Identifier // sorted; the function is beside the first
	mode     string
}

func newEventGuard(o RequireEventOptions) (*eventGuard, error) {
	table, err := parseTable(o.Table)
	if err != nil {
		return nil, err
	}
	g := &eventGuard{table: table, columns: o.Columns, mode: "refuse"}
	if o.Warn {
		g.mode = "warn"
	}
	for _, column := range o.Columns {
		if column == "" || len(column) > 63 || strings.ContainsRune(column, 0) {
			return nil, &Error{Text: fmt.Sprintf("column %.80q: the name must be 1 to 63 bytes long", column), HintText: "name columns of the table"}
		}
	}
	if len(o.Outboxes) == 0 {
		o.Outboxes = []string{"outbox_events"}
	}
	for _, text := range o.Outboxes {
		outbox, err := parseTable(text)
		if err != nil {
			return nil, err
		}
		if slices.Equal(outbox, table) {
			return nil, &Error{Text: displayName(table) + " is the outbox itself", HintText: "name the table whose changes the events describe"}
		}
		g.outboxes = append(g.outboxes, outbox)
	}
	slices.SortFunc(g.outboxes, slices.Compare)
	return g, nil
}

// guardBlock is the frame of each statement. Two waits of its default timeout are shorter than the default
// deadlock_timeout, so a migration that locks both tables in one transaction fails before a writer would.
// The advisory lock keeps a removal from dropping the trigger that a concurrent new guard needs.
const guardBlock = `
declare
  timeout text := current_setting('lock_timeout');
  item record;
begin
  perform set_config('lock_timeout', coalesce(nullif(timeout, '0'), '400ms'), true);
  perform pg_advisory_xact_lock(hashtext('walpost.require_event'));
%s  perform set_config('lock_timeout', timeout, true);
end `

// block returns a DO statement that consists of the files sql/require_PART.sql.
func (g *eventGuard) block(outbox pgx.Identifier, parts ...string) string {
	fill := g.placeholders(outbox)
	var body string
	for _, part := range parts {
		body += "  " + read("require_"+part, fill)[0] + ";\n"
	}
	return doBlock(fmt.Sprintf(guardBlock, body))
}

// doBlock returns a DO statement, with a tag that its body does not contain.
func doBlock(body string) string {
	tag := "$walpost$"
	for n := 1; strings.Contains(body, tag); n++ {
		tag = fmt.Sprintf("$walpost%d$", n)
	}
	return "do " + tag + body + tag
}

// placeholders returns the values for the SQL files. The triggers' names and arguments are a stored format, which
// "walpost check" reads.
func (g *eventGuard) placeholders(outbox pgx.Identifier) *strings.Replacer {
	var names []string
	for _, o := range g.outboxes {
		names = append(names, displayName(o))
	}
	// Each set of outboxes has its own setting and trigger, so that one guard never changes the meaning of another.
	key := fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.Join(names, ","))))
	setting := "walpost.event_" + key
	function := slices.Clone(g.outboxes[0])
	function[len(function)-1] = derivedName(function[len(function)-1], "_walpost_event")
	arguments := quoteLiterals(append([]string{setting, g.mode}, names...)...)
	return strings.NewReplacer(
		"{table}", g.table.Sanitize(),
		"{table name}", quoteLiterals(displayName(g.table)),
		"{column names}", "array["+quoteLiterals(g.columns...)+"]::text[]",
		"{outbox}", outbox.Sanitize(),
		"{outbox name}", quoteLiterals(displayName(outbox)),
		"{outbox names}", "array["+quoteLiterals(names...)+"]::regclass[]",
		"{function}", function.Sanitize(),
		"{function name}", quoteLiterals(displayName(function)+"()"),
		"{note}", "walpost_event_"+key,
		"{setting}", setting,
		"{arguments}", arguments,
		"{arguments text}", quoteLiterals(arguments),
	)
}

var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// displayName returns a name with only the quotes that a cast to regclass needs.
func displayName(id pgx.Identifier) string {
	parts := slices.Clone(id)
	for i, part := range parts {
		if !plainName.MatchString(part) {
			parts[i] = pgx.Identifier{part}.Sanitize()
		}
	}
	return strings.Join(parts, ".")
}

// quoteLiterals returns a list of SQL string constants, which do not depend on standard_conforming_strings.
func quoteLiterals(values ...string) string {
	var list []string
	for _, value := range values {
		literal := "'" + strings.ReplaceAll(value, "'", "''") + "'"
		if strings.Contains(value, `\`) {
			literal = "E" + strings.ReplaceAll(literal, `\`, `\\`)
		}
		list = append(list, literal)
	}
	return strings.Join(list, ", ")
}
