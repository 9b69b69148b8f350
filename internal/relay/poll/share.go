package poll

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// checkShareKey refuses a share without a column that assigns rows to it. That column gives the records their key,
// so all events of a key have one writer at a time, and one quarantine. See checkpoint.Shares.
func checkShareKey(opt Options, column string) error {
	if _, _, shares := checkpoint.ShareOf(opt.Cursor); shares == 1 || column != "" {
		return nil
	}
	return &problem.Error{
		Kind: catalog.ErrTable, Text: "the rows of " + opt.Table.String() + " cannot be divided into shares without a mark column and an aggregate id column",
		Fix: problem.Plain("set the mark column with --mark-column and the aggregate id column in postgres.tables"),
	}
}

// CheckMarks refuses a second cursor for the same marks: a row that one relay has published, and marked, is none for the other. used
// says that only those cursors count from which a relay has polled. Shares of one cursor have different rows, if their number is the same.
func CheckMarks(ctx context.Context, conn *pgx.Conn, name string, table catalog.Table, column string, used bool) error {
	if column == "" {
		return nil
	}
	others, err := checkpoint.PollersOf(ctx, conn, table.String())
	if err != nil {
		return err
	}
	cursor, _, of := checkpoint.ShareOf(name)
	for _, other := range others {
		switch same, _, was := checkpoint.ShareOf(other.Source); {
		case same == cursor && was == of, other.MarkColumn != column, used && !other.Used:
		case same == cursor:
			return otherNumber(name, other.Source)
		default:
			return &problem.Error{
				Kind: catalog.ErrUnfit, Text: fmt.Sprintf("cursor %q already uses mark column %s of table %s: with a second cursor, each relay would publish only some of the rows", other.Source, column, table),
				Fix: problem.Plain("to replace the other relay, reuse its cursor and quarantine: " + checkpoint.RelayFlags(other.Source) +
					"; for a second relay that publishes all rows, add another mark column and set --mark-column to it"),
			}
		}
	}
	return checkFinished(ctx, conn, name)
}

// otherNumber refuses shares beside a cursor of the same name that is divided in another way: an aggregate would have two writers.
func otherNumber(name, other string) error {
	cursor, _, of := checkpoint.ShareOf(name)
	_, _, was := checkpoint.ShareOf(other)
	return &problem.Error{
		Kind: catalog.ErrUnfit, Text: fmt.Sprintf("cursor %q was created with --shares %d, not %d", cursor, was, of),
		Fix: problem.Do("use --shares %d", was).
			Or("To change the number: empty the quarantine, close all gaps, and stop all instances; "+
				"then delete from walpost.poll_cursor where source = %s or starts_with(source, %s); then %q",
				pg.QuoteLiteral(cursor), pg.QuoteLiteral(cursor+"."), walpost.InitShares.With(of)),
	}
}

// checkFinished refuses a cursor while something is open from a time with another number of shares. Its relay would not know of it,
// and would publish newer events of an aggregate before those in quarantine.
func checkFinished(ctx context.Context, conn *pgx.Conn, name string) error {
	other, err := checkpoint.Unfinished(ctx, conn, name)
	if errors.Is(err, checkpoint.ErrNoStore) || err == nil && other == "" {
		return nil
	}
	if err != nil {
		return pg.Describe(err)
	}
	_, _, was := checkpoint.ShareOf(other)
	return &problem.Error{
		Kind: catalog.ErrUnfit, Text: fmt.Sprintf("the number of shares cannot change: cursor %q has events in quarantine, or an open gap", other),
		Fix: problem.Do("keep the old number with %q and %q; change it once %q reports no problem",
			walpost.InitShares.With(was), walpost.RunShares.With(was), walpost.StatusShares.With(was)),
	}
}
