package mapping

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// These match the normalized names of columns in which a framework tracks its own work on a row. finishedName also
// matches the values of a status column.
var (
	finishedName = regexp.MustCompile(`^(is|was|has|been|date|time|when|last|event|message|msg|outbox|kafka)*` +
		`(processed|published|sent|complete|completed|completion|delivered|dispatched|handled|consumed|acked|acknowledged|relayed|forwarded|` +
		`emitted|produced|synced|executed|finished|done|succeeded|success)(at|on|date|time|stamp|ts|utc|ms|millis|flag|yn|to(kafka|broker|bus|queue))*$`)
	statusName   = regexp.MustCompile(`(status|state)(name|id|code)?$`)
	progressName = regexp.MustCompile(`attempt|retry|retries|^(is)?(lock|claim|lease|pending|processing|unprocessed|unpublished|unsent|failed)`)
)

// holdsState reports whether a column's name and type suggest that another tool updates it as it works on the row.
func (c *Column) holdsState() bool {
	name := normalize(c.Name)
	if c.is(kindJSON|kindBytes|kindLargeObject) || name == "tracestate" {
		return false
	}
	// A time that cannot be NULL, such as MassTransit's SentTime, is that of the insert.
	finished := finishedName.MatchString(name) && (!c.isTimeOrDate() || !c.NotNull)
	return finished || statusName.MatchString(name) || progressName.MatchString(name)
}

// stateColumns returns the columns with another tool's state. marks is the column in which a polling relay marks rows.
func stateColumns(columns []Column, marks string) []Column {
	return slices.DeleteFunc(slices.Clone(columns), func(c Column) bool { return c.Name == marks || !c.holdsState() })
}

// guessCondition returns a retention condition for the rows that another tool has finished with, or "". The values of
// a status differ between tools, so one without known values is used only if nothing else is.
func guessCondition(state []Column) string {
	var terms []string
	fallback := ""
	for _, c := range state {
		name, finished := pg.QuoteIfNeeded(c.Name), finishedName.MatchString(normalize(c.Name))
		switch {
		case finished && c.isTimeOrDate():
			terms = append(terms, name+" is not null")
		case finished && c.Type == pgtype.BoolOID:
			terms = append(terms, name+" = true")
		case finished && c.is(kindInteger):
			terms = append(terms, name+" <> 0")
		case len(c.Finished) > 0:
			terms = append(terms, name+" in ("+strings.Join(c.Finished, ", ")+")")
		case c.isTextStatus():
			fallback = name + " = 'COMPLETED'"
		}
	}
	return cmp.Or(strings.Join(terms, " and "), fallback)
}

func (c *Column) isTimeOrDate() bool { return c.is(kindTime) || c.Type == pgtype.DateOID }

func (c *Column) isTextStatus() bool {
	return c.is(kindText) && statusName.MatchString(normalize(c.Name))
}

// finishedValues returns the values of a status column that seem to mean success, as SQL strings. They come from its
// enum type and a sample of rows.
func finishedValues(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, c *Column) (finished []string) {
	var values []string
	sql := "select array(select enumlabel::text from pg_enum where enumtypid = $1 union (select concat(" + pg.QuoteIdent(c.Name) + ") from " +
		pg.QuoteQualified(def.Schema, def.Name) + " limit 1000) order by 1)"
	if conn.QueryRow(ctx, sql, c.Type).Scan(&values) != nil {
		return nil // as without SELECT on the table
	}
	for _, v := range values {
		if finishedName.MatchString(normalize(v)) {
			finished = append(finished, "'"+strings.ReplaceAll(v, "'", "''")+"'")
		}
	}
	return finished
}

// appendOnlySQL finds the trigger of a table that walpost created. It refuses every update, so no tool keeps state there.
const appendOnlySQL = `select exists (select from pg_trigger where tgrelid = $1 and tgname = 'walpost_append_only' and tgenabled in ('O', 'A'))`

// RetentionCondition returns the configured condition for deleting a table's rows, as SQL about a row named t; it is
// empty if there is none. If refused is set, no row may be deleted until the operator changes the configuration.
func RetentionCondition(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (sql string, refused *pg.Error, err error) {
	condition, err := cfg.RetentionCondition(def.Schema, def.Name)
	if err != nil {
		return "", nil, err
	}
	if condition != nil {
		for _, name := range condition.Columns {
			if !slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), func(c catalog.Column) bool { return c.Name == name }) {
				return "", &pg.Error{
					Text: "the retention condition names column " + pg.QuoteIfNeeded(name) + ", which the table does not have",
					Fix:  problem.Plain("correct the condition, with double quotes around a name in mixed case, or set retention_condition for each table in postgres.tables"),
				}, nil
			}
		}
		return condition.SQL, nil, nil
	}
	columns, err := constraints(ctx, conn, def)
	state := stateColumns(columns, cfg.Postgres.MarkColumn)
	if err != nil || len(state) == 0 {
		return "", nil, err
	}
	var appendOnly bool
	if err := conn.QueryRow(ctx, appendOnlySQL, def.OID).Scan(&appendOnly); err != nil {
		return "", nil, pg.Describe(err)
	}
	if appendOnly {
		return "", nil, nil
	}
	example := ""
	if guess := guessCondition(state); guess != "" {
		example = " (such as " + guess + ")"
	}
	return "", &pg.Error{
		Text: "another tool seems to track its work in " + columnList(state) + ", and may still need the rows",
		Fix:  problem.Plain(fmt.Sprintf("set retention.condition to select the rows that the tool has finished with%s, or to 'true' if the tool is retired", example)),
	}, nil
}

func columnList(columns []Column) string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = config.YAMLText(c.Name)
	}
	return strings.Join(names, ", ")
}

// proposeCondition suggests a retention condition for a table with these state columns. It is only a comment: if walpost
// replaces the tool that sets the state, no new row would ever meet the condition.
func (p *Proposal) proposeCondition(state []Column) {
	if len(state) == 0 {
		return
	}
	condition := "<condition that selects finished rows>"
	if guess := guessCondition(state); guess != "" {
		condition = config.YAMLText(guess)
	}
	p.Why["retention_condition"] = condition + "  # for cleanup, if another tool keeps updating " + columnList(state) + "; use 'true' if walpost replaces that tool"
}
