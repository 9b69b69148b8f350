package tablescan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// WrittenAt is the SQL that tells when a row of a table was written: the named column, one that
// the server fills with its clock, or the time of the commit. It applies def.TimeZone.
func WrittenAt(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (string, error) {
	if column != "" {
		return timeSQL(def, column), nil
	}
	k, err := lookKeys(ctx, conn, def)
	switch {
	case err != nil:
		return "", err
	case k.rowTime != "":
		return timeSQL(def, k.rowTime), nil
	case k.tracked:
		return "pg_xact_commit_timestamp(xmin)", nil
	}
	return "", &problem.Error{
		Kind: catalog.ErrTable, Text: "cannot determine when the rows of " + def.String() + " were written",
		Fix: problem.Plain("name a column of type timestamptz with --time-column; the table has " + columnNames(def)),
	}
}

// timeSQL returns a column as SQL, in the table's time zone if it has none of its own.
func timeSQL(d *catalog.Definition, column string) string {
	if d.TimeZone != "" && d.TimeZone != "UTC" && d.IsTimestamp(pg.QuoteIdent(column)) {
		return pg.InZone(column, d.TimeZone)
	}
	return pg.QuoteIdent(column)
}

// WrittenIn is WrittenAt without the time of the commit, which is a new one where the table was written
// again.
func WrittenIn(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (string, error) {
	written, err := WrittenAt(ctx, conn, def, column)
	if err == nil && !IsCommitTime(written) {
		return written, nil
	}
	if err != nil && !errors.Is(err, catalog.ErrTable) {
		return "", err
	}
	return "", &problem.Error{
		Kind: catalog.ErrTable, Text: "no column records when the rows of " + def.String() + " were written",
		Fix: problem.Plain("name a timestamp column in retention.time_column; the table has " + columnNames(def)),
	}
}

// TimeColumn is the column that records when a table's rows were written.
type TimeColumn struct {
	// Index is its index in Definition.Columns, or -1 if there is none.
	Index int
	// ByServer reports that it is a timestamptz which defaults to the server's clock, so that it precedes the row's commit.
	ByServer bool
}

// TimeColumn returns the column that WrittenIn chooses.
func (s *Snapshot) TimeColumn(ctx context.Context, def *catalog.Definition, configured string) (TimeColumn, error) {
	k, err := lookKeys(ctx, s.conn, def)
	name := cmp.Or(configured, k.rowTime)
	column := TimeColumn{Index: slices.IndexFunc(def.Columns, func(c catalog.Column) bool { return c.Name == name })}
	if column.Index >= 0 && (name == k.started || name == k.written) {
		c := def.Columns[column.Index]
		column.ByServer = cmp.Or(c.BaseOID, c.TypeOID) == pgtype.TimestamptzOID
	}
	return column, err
}

// IsCommitTime says that this SQL gives the time of the commit, which the server forgets after a while.
func IsCommitTime(written string) bool { return strings.HasPrefix(written, "pg_xact_commit_timestamp") }

// Finite is that SQL for code that reads the time. It is null where the time is infinite: no
// clock gives that, but an application can write it.
func Finite(written string) string {
	return "case when isfinite(" + written + ") then " + written + " end"
}

// Growing is a column that grows with every insert, by which the order of an aggregate's events
// can be told; empty: there is none.
func Growing(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (column string, err error) {
	k, err := lookKeys(ctx, conn, def)
	return k.growing, err
}

// BegunAgain says that the sequence which fills that column has begun again: newer rows have lower numbers.
func BegunAgain(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (bool, error) {
	k, err := lookKeys(ctx, conn, def)
	if err != nil {
		return false, err
	}
	return rowSet{conn: conn, def: def}.sequenceRestarted(ctx, k)
}
