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
	"github.com/walpost/walpost/slot"
)

// The cursor of a share takes only rows of its own aggregates: see checkpoint.Shares. The column that gives the records their
// key tells the share. So all events of a key have one writer at a time, and one quarantine.

// Key names the column of a table that gives the key; empty: there is none.
type Key func(*slot.Definition) string

// share limits the rows to those of the cursor's share.
func (o *outbox) share(cursor string, def *slot.Definition, key Key) error {
	_, share, of := checkpoint.ShareOf(cursor)
	o.shares = of
	if of == 1 {
		return nil
	}
	column := ""
	if key != nil && o.marks != "" {
		column = key(def)
	}
	if column == "" {
		return &slot.Error{
			Kind: slot.ErrTable, Text: "the rows of " + o.table.String() + " cannot be divided into shares without a mark column and an aggregate id column",
			HintText: "set the mark column with --mark-column and the aggregate id column in postgres.tables",
		}
	}
	// md5 is the same in every version of PostgreSQL. Without the case, the server expects so few rows that it sorts all that wait, for each look.
	o.ours = fmt.Sprintf(" and case when ('x' || left(md5(coalesce(%s::text, '')), 7))::bit(28)::integer %% %d = %d then true else false end", pg.QuoteIdent(column), of, share-1)
	return nil
}

// waits is a condition: a row has no mark, and is of our share.
func (o *outbox) waits() string { return pg.QuoteIdent(o.marks) + " is null" + o.ours }

// otherNumber refuses shares beside a cursor of the same name that is divided in another way: an aggregate would have two writers.
func otherNumber(name, other string) error {
	cursor, _, of := checkpoint.ShareOf(name)
	_, _, was := checkpoint.ShareOf(other)
	return &slot.Error{
		Kind: slot.ErrUnfit, Text: fmt.Sprintf("cursor %q was created with --shares %d, not %d", cursor, was, of),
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
	return &slot.Error{
		Kind: slot.ErrUnfit, Text: fmt.Sprintf("the number of shares cannot change: cursor %q has events in quarantine, or an open gap", other),
		Fix: problem.Do("keep the old number with %q and %q; change it once %q reports no problem",
			walpost.InitShares.With(was), walpost.RunShares.With(was), walpost.StatusShares.With(was)),
	}
}
