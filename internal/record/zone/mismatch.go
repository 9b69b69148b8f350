package zone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Mismatch is a column whose values, read as UTC, differ from the commit times by a time zone's offset.
type Mismatch struct {
	Table, Column string
	Offset        time.Duration
	// Assumed is set, and Offset is unknown, if the role cannot read the stored mismatches.
	Assumed bool `db:"-"`
}

func (m *Mismatch) Error() string {
	if m.Assumed {
		return fmt.Sprintf("column %s of %s may hold local time: retention.time_zone is not set, and this role cannot read walpost.operator_log",
			pg.QuoteIdent(m.Column), m.Table)
	}
	return fmt.Sprintf("column %s of %s holds local time (UTC%s), but retention.time_zone is not set",
		pg.QuoteIdent(m.Column), m.Table, time.Time{}.In(time.FixedZone("", int(m.Offset.Seconds()))).Format("-07:00"))
}

// Remedy names the setting that resolves the mismatch.
func (m *Mismatch) Remedy() *problem.Remedy {
	return problem.Do("set retention.time_zone (--retention-time-zone) to the application's time zone, such as Europe/Berlin or UTC, " +
		"for the relay and all commands")
}

const saveSQL = `
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
select 'local_time', $1, 'relay', '', array[$2::text, $3::text, $4::int::text], '', '{}', 'local time detected'
 where not exists (select from walpost.operator_log where run = 'local_time' and arguments[1:2] = array[$2::text, $3::text])`

// Save stores the mismatch, unless its column has one.
func (m *Mismatch) Save(ctx context.Context, conn *pgx.Conn, slotName string) error {
	_, err := conn.Exec(ctx, saveSQL, slotName, m.Table, m.Column, int(m.Offset.Minutes()))
	return err
}

const listSQL = `
select arguments[1], arguments[2], arguments[3]::int * interval '1 minute' from walpost.operator_log
 where run = 'local_time' and arguments[3] ~ '^-?[0-9]{1,3}$' order by id`

// List returns the mismatches that the database's relays have stored.
func List(ctx context.Context, conn *pgx.Conn) ([]*Mismatch, error) {
	rows, _ := conn.Query(ctx, listSQL)
	list, err := pgx.CollectRows(rows, pgx.RowToAddrOfStructByPos[Mismatch])
	if err != nil && !pg.IsMissingTable(err) {
		return nil, pg.Describe(err)
	}
	return list, nil
}

// Unresolved returns the stored mismatches of the columns that date the tables' rows and still have no time zone.
// For a role that cannot read them, it assumes one for each such column. timeColumn is that of slot.WrittenAt.
func Unresolved(ctx context.Context, conn *pgx.Conn, defs []*slot.Definition, timeColumn string) (found []*Mismatch, err error) {
	zoneless := make(map[string]*slot.Definition)
	for _, def := range defs {
		if def.TimeZone == "" && slices.ContainsFunc(def.Columns, lacksZone) {
			zoneless[def.String()] = def
		}
	}
	if len(zoneless) == 0 {
		return nil, nil
	}
	list, err := List(ctx, conn)
	if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
		list = assumeMismatches(defs)
	} else if err != nil {
		return nil, err
	}
	for _, m := range list {
		def := zoneless[m.Table]
		if def == nil || !slices.ContainsFunc(def.Columns, func(c slot.Column) bool { return c.Name == m.Column && lacksZone(c) }) {
			continue
		}
		written, err := slot.WrittenAt(ctx, conn, def, timeColumn)
		if err != nil && !errors.Is(err, slot.ErrTable) {
			return nil, err
		}
		if written == pg.QuoteIdent(m.Column) {
			found = append(found, m)
		}
	}
	return found, nil
}

// assumeMismatches returns a mismatch for each timestamp column without a time zone.
func assumeMismatches(defs []*slot.Definition) (list []*Mismatch) {
	for _, def := range defs {
		for _, c := range def.Columns {
			if lacksZone(c) {
				list = append(list, &Mismatch{Table: def.String(), Column: c.Name, Assumed: true})
			}
		}
	}
	return list
}

func lacksZone(c slot.Column) bool { return cmp.Or(c.BaseOID, c.TypeOID) == pgtype.TimestampOID }
