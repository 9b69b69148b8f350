package marks

import (
	"cmp"
	"context"
	"slices"

	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

// maxListed limits the backlogs of all shares together, to 4 MiB.
const maxListed = 1 << 18

// backlog lists the unmarked rows of many pages, in the order of their numbers.
//
// A search starts at the lowest number, so it passes the rows of other shares, and the index entries of all rows marked
// since the last vacuum. It cannot start after the previous page: a transaction that has committed since may have rows
// on both sides. The list avoids that cost. It comes from one snapshot, so it has the predecessors of all its rows (O4).
type backlog struct {
	rows       []cursor.Entry // not known to be handed over
	batch      []cursor.Entry // the first of rows, which the current query reads; empty during a search
	incomplete bool           // more rows may have been waiting than were read from the list
}

// nextBatch returns the rows for the next query. It repeats a batch whose query may have left rows out.
func (b *backlog) nextBatch(size int, repeat bool) []cursor.Entry {
	if !repeat {
		b.rows = b.rows[len(b.batch):]
	}
	b.batch = b.rows[:min(len(b.rows), size)]
	return b.batch
}

// admit reports whether rows may be handed over. A row that was committed or changed after the list was made may
// lack its predecessors. The list is then dropped, so that the next query starts at the lowest number.
func (b *backlog) admit(rows []scan.Row) bool {
	unlisted := func(row scan.Row) bool {
		i, _ := slices.BinarySearchFunc(b.batch, entryOf(row), byNumber)
		return !slices.Contains(b.batch[i:], entryOf(row)) // partitions can repeat a number
	}
	if len(b.batch) > 0 && slices.ContainsFunc(rows, unlisted) {
		*b = backlog{incomplete: true}
		return false
	}
	return true
}

func entryOf(row scan.Row) cursor.Entry {
	return cursor.Entry{Number: row.Number, Digest: row.Identity}
}
func byNumber(a, b cursor.Entry) int { return cmp.Compare(a.Number, b.Number) }

// listBacklog lists the next new rows.
func (r *Reader) listBacklog() error {
	limit := maxListed / r.shares
	var rows []cursor.Entry
	err := r.Scanner.Pairs(listSQL, scan.Args{"limit": limit}, func(number, digest int64) {
		rows = append(rows, cursor.Entry{Number: number, Digest: digest})
	})
	r.backlog = backlog{rows: rows, incomplete: len(rows) == limit}
	r.searches.add(r.Scanner.Before.At)
	return err
}

// readBacklog reads the next page of listed rows.
func (r *Reader) readBacklog(ctx context.Context) (scan.Page, error) {
	batch := r.backlog.nextBatch(scan.PageRows, r.Scanner.Full())
	if len(batch) == 0 {
		return scan.Page{}, nil
	}
	args := scan.Args{"unmarked": unmarkedAround(r.table, batch)}
	err := r.Scanner.Query(scan.Query{SQL: newRowsSQL, Args: args, Limit: len(batch) + 1})
	if err != nil || len(r.Scanner.Rows) == 0 {
		return scan.Page{}, err
	}
	return r.checkAndRecord(ctx)
}
