package mapping

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

var (
	// cancelledName matches the normalized names of columns, and of statuses, by which a relay gives a row up.
	cancelledName = regexp.MustCompile(`^(is)?(cancell?ed|discarded|skipped|ignored|aborted|abandoned|revoked|superseded|dead(letter(ed)?)?)(at|on|utc)*$`)
	// deliveryStatusName matches the status of a row's delivery, and not that of its aggregate, such as order_status.
	deliveryStatusName = regexp.MustCompile(`^(outbox|event|message|msg|kafka|relay|publi[a-z]+|delivery|dispatch|process(ing)?|sen[dt]|sync)*` +
		`(status|state)(name|id|code)?$`)
)

// statusValuesSQL lists the values of a status column. It reads more than a sample, because cancelled rows are rare.
const statusValuesSQL = `
select array(select enumlabel::text from pg_enum where enumtypid = $1
             union (select left(concat(%s), 100) from %s limit 1000000) order by 1 limit 1000)`

// GuessWaiting returns a condition for the rows that an earlier relay has neither published nor cancelled, and the
// columns that seem to record this. Either can be empty. A row in an unknown state counts as waiting, and so does one
// that only some columns show as published. marks is the column in which a polling relay marks rows.
func GuessWaiting(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, marks string) (condition string, state []string) {
	columns, _ := constraints(ctx, conn, def)   // other checks report an unreadable catalog
	var terms, unfinished, uncancelled []string // terms has one entry for each column
	unknownStatus := false
	for _, c := range columns {
		name := pg.QuoteIfNeeded(c.Name)
		isStatus := deliveryStatusName.MatchString(normalize(c.Name))
		if c.Name == marks || !isStatus && !meansSettled(c.Name) || c.is(kindJSON|kindBytes) {
			continue
		}
		orNull := func(term string) string {
			if c.NotNull {
				return term
			}
			return "(" + name + " is null or " + term + ")"
		}
		exclude := func(list, values []string) []string {
			if len(values) == 0 {
				return list
			}
			return append(list, orNull(name+" not in ("+strings.Join(values, ", ")+")"))
		}
		add := func(term string) {
			terms = append(terms, term)
			if cancelledName.MatchString(normalize(c.Name)) {
				uncancelled = append(uncancelled, term)
			} else {
				unfinished = append(unfinished, term)
			}
		}
		switch {
		case isStatus:
			finished, cancelled := settledValues(ctx, conn, def, &c)
			terms = exclude(terms, slices.Concat(cancelled, finished))
			unfinished = exclude(unfinished, finished)
			uncancelled = exclude(uncancelled, cancelled)
			unknownStatus = unknownStatus || finished == nil
		case c.isTimeOrDate() && (c.NotNull || c.HasDefault):
			continue // the time of the insert
		case c.isTimeOrDate():
			add(name + " is null")
		case c.Type == pgtype.BoolOID:
			add(name + " is not true")
		case c.is(kindInteger):
			add(orNull(name + " = 0"))
		}
		state = append(state, name)
	}
	if unknownStatus && unfinished != nil {
		return "", state // the other columns may record a failed attempt
	}
	if len(unfinished) > 1 {
		terms = append([]string{"(" + strings.Join(unfinished, " or ") + ")"}, uncancelled...)
	}
	return strings.Join(terms, " and "), state
}

// meansSettled reports whether a column's name, or a status, means published or cancelled.
func meansSettled(name string) bool {
	return finishedName.MatchString(normalize(name)) || cancelledName.MatchString(normalize(name))
}

// settledValues returns the values of a status column that mean published or cancelled, as SQL strings.
func settledValues(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, c *Column) (finished, cancelled []string) {
	var values []string
	sql := fmt.Sprintf(statusValuesSQL, pg.QuoteIdent(c.Name), pg.QuoteQualified(def.Schema, def.Name))
	if !c.is(kindText) || conn.QueryRow(ctx, sql, c.Type).Scan(&values) != nil {
		return nil, nil // as without SELECT on the table
	}
	for _, v := range values {
		literal := "'" + strings.ReplaceAll(v, "'", "''") + "'"
		if cancelledName.MatchString(normalize(v)) {
			cancelled = append(cancelled, literal)
		} else if meansSettled(v) {
			finished = append(finished, literal)
		}
	}
	return finished, cancelled
}

// SnapshotCondition returns a table's configured snapshot condition as SQL, or "". A *problem.Error means that the
// condition does not fit the table.
func SnapshotCondition(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (string, error) {
	condition, err := cfg.SnapshotCondition(def.Schema, def.Name)
	if condition == nil {
		return "", err
	}
	invalid := func(why string) error {
		return warning(fmt.Sprintf("the snapshot_condition of table %s is invalid: %s", def.Table, why),
			"correct it in postgres.tables, with double quotes around a name in mixed case")
	}
	for _, name := range condition.Columns {
		if !slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), func(c catalog.Column) bool { return c.Name == name }) {
			return "", invalid("there is no column " + pg.QuoteIfNeeded(name))
		}
	}
	_, err = conn.PgConn().Prepare(ctx, "", "select from "+pg.QuoteQualified(def.Schema, def.Name)+" where "+condition.Unqualified, nil)
	if state := pg.SQLState(err); strings.HasPrefix(state, "42") || strings.HasPrefix(state, "22") { // syntax, types and values
		return "", invalid(err.Error())
	}
	if err != nil {
		return "", pg.Describe(err)
	}
	return condition.Unqualified, nil
}
