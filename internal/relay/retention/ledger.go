package retention

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// Hash of an event's id, as the ledger adds them up. It never changes.
func Hash(id []byte) uint64 { return xxhash.Sum64(id) }

// TimeOf is the time that an id tells: that of a UUID of version 7, else zero.
func TimeOf(id []byte) time.Time {
	if len(id) != 36 || id[8] != '-' || id[13] != '-' || id[14] != '7' {
		return time.Time{}
	}
	var ms [8]byte // the first 48 bits of the id, right-aligned
	_, errHigh := hex.Decode(ms[2:], id[:8])
	_, errLow := hex.Decode(ms[6:], id[9:13])
	if errHigh != nil || errLow != nil {
		return time.Time{}
	}
	return time.UnixMilli(int64(binary.BigEndian.Uint64(ms[:]))).UTC()
}

// SliceOf is the line of the ledger to which an id belongs.
func SliceOf(id []byte) time.Time { return TimeOf(id).Truncate(time.Hour) }

// ledger adds to what was deleted from a table.
type ledger struct {
	table string
	lines map[int64]*checkpoint.Cleaned // saved lines, by their slice
	fresh map[int64]*checkpoint.Cleaned // with what the open transaction deletes
	// changed are events, by the hashes of their ids, that the quarantine has as they were published. gone
	// are those of them that the open transaction deletes.
	changed map[uint64]bool
	gone    []string
	without []without
	lacks   []int64 // how many rows of the open transaction each of these relays may not have published
}

func openLedger(ctx context.Context, db checkpoint.Executor, table string, without []without) (*ledger, error) {
	l := &ledger{table: table, lines: make(map[int64]*checkpoint.Cleaned), without: without}
	if err := l.read(ctx, db); err != nil {
		return l, err
	}
	ids, err := checkpoint.ChangedIn(ctx, db, table)
	l.changed = make(map[uint64]bool, len(ids))
	for _, id := range ids {
		l.changed[Hash([]byte(id))] = true
	}
	return l, err
}

// linesSQL reads one table's lines through the primary key. The line for ids without a time is stored at -infinity.
const linesSQL = `
select nullif(slice, '-infinity'), events, id_sum, id_xor, counted, oldest, newest from walpost.cleaned where source_table = $1`

// read loads the saved lines of the ledger's table.
func (l *ledger) read(ctx context.Context, db checkpoint.Executor) error {
	rows, _ := db.Query(ctx, linesSQL, l.table) // ForEachRow returns the error
	var slice pgtype.Timestamptz
	c := checkpoint.Cleaned{Table: l.table}
	_, err := pgx.ForEachRow(rows, []any{&slice, &c.Events, &c.Sum, &c.Xor, &c.Counted, &c.Oldest, &c.Newest}, func() error {
		c.Slice = slice.Time
		l.lines[c.Slice.Unix()] = new(c)
		return nil
	})
	if state := pg.SQLState(err); state == pgerrcode.UndefinedTable || state == pgerrcode.InsufficientPrivilege {
		return fmt.Errorf("%w: %w", checkpoint.ErrNoStore, pg.Describe(err))
	}
	return err
}

// begin forgets what a transaction that failed has added.
func (l *ledger) begin() {
	l.fresh, l.gone, l.lacks = make(map[int64]*checkpoint.Cleaned), nil, make([]int64, len(l.without))
}

// line gives the line of a slice, to be changed by the open transaction.
func (l *ledger) line(slice time.Time) *checkpoint.Cleaned {
	c := l.fresh[slice.Unix()]
	if c == nil {
		c = &checkpoint.Cleaned{Table: l.table, Slice: slice}
		if before := l.lines[slice.Unix()]; before != nil {
			*c = *before
		}
		l.fresh[slice.Unix()] = c
	}
	return c
}

// add takes a row; unpublished has an element for each relay in without.
func (l *ledger) add(id []byte, written time.Time, unpublished []bool) {
	for i, lacks := range unpublished {
		if lacks {
			l.lacks[i]++
		}
	}
	slice, at := SliceOf(id), TimeOf(id)
	if slice.IsZero() {
		at = written
	}
	c, h := l.line(slice), int64(Hash(id))
	if c.Events == 0 || at.Before(c.Oldest) {
		c.Oldest = at
	}
	if c.Events == 0 || at.After(c.Newest) {
		c.Newest = at
	}
	c.Events, c.Sum, c.Xor, c.Counted = c.Events+1, c.Sum+h, c.Xor^h, c.Counted+1
	if l.changed[uint64(h)] {
		l.gone = append(l.gone, string(id))
	}
}

// dropped says that the rows went with a partition, of which the server had counted so many
// deleted ones: it forgets them.
func (l *ledger) dropped(rows, counted int64) {
	l.line(time.Time{}).Counted -= rows + counted // where ids are that tell no time
}

// save writes the lines in the transaction that deletes the rows.
func (l *ledger) save(ctx context.Context, db checkpoint.Executor) error {
	if len(l.fresh) == 0 {
		return nil
	}
	if len(l.gone) > 0 {
		if err := checkpoint.ForgetChanged(ctx, db, l.table, l.gone); err != nil {
			return err
		}
	}
	for i, rows := range l.lacks {
		if rows > 0 {
			if err := checkpoint.NoteUnpublished(ctx, db, l.without[i].slot, rows); err != nil {
				return err
			}
		}
	}
	return checkpoint.SaveCleaned(ctx, db, l.table, slices.Collect(maps.Values(l.fresh)))
}

// committed is called when that is committed.
func (l *ledger) committed() {
	maps.Copy(l.lines, l.fresh)
}

// newest returns the time of the newest deleted row, or zero.
func (l *ledger) newest() (at time.Time) {
	for _, c := range l.lines {
		if c.Events > 0 && c.Newest.After(at) {
			at = c.Newest
		}
	}
	return at
}
