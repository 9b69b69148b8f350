package cursor

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/position"
)

// Row is the progress that walpost.poll_cursor stores. It has either windows or entries.
type Row struct {
	Position int64 // of the first row that may be unpublished
	Done     Edge  // every row that is visible here is published
	Windows  []Window
	Entries  []Entry // at consecutive positions from Position on
}

// Window is the set of rows that are visible at its end, but not at the end of the previous window.
type Window struct {
	End   Edge
	Start position.Map // begins at the first row that may be unpublished
}

// Entry identifies a row that is handed over and not yet marked. A digest of zero matches no row.
type Entry struct{ Number, Digest int64 }

// Tally lets a later session notice rows that were deleted unread.
type Tally struct {
	Number  int64 // the sequence numbers up to this one are accounted for
	Deleted int64 // the count of rows that others had deleted by then
	Files   int64 // a sum over the table's files then, which TRUNCATE changes
	LastRow int64 // the highest number of a row that was read; 0: unknown
}

// Edge is a snapshot and the server's time when it was taken.
type Edge struct {
	Snapshot Snapshot
	At       time.Time
}

// Snapshot is a pg_snapshot as text: xmin:xmax:running,running,...
type Snapshot string

// Origin precedes every transaction that writes rows. Its xmax is the tx of rows that are older than that column.
const Origin Snapshot = "3:3:"

// Split returns the snapshot's xmax and its list of running transactions.
func (s Snapshot) Split() (xmax, running string) {
	_, rest, _ := strings.Cut(string(s), ":")
	xmax, running, _ = strings.Cut(rest, ":")
	return xmax, running
}

// SQL returns the snapshot as a literal.
func (s Snapshot) SQL() string { return pg.QuoteLiteral(string(s)) }

// Newest returns the end of the last window, or Done if there is none.
func (r *Row) Newest() Edge {
	if len(r.Windows) == 0 {
		return r.Done
	}
	return r.Windows[len(r.Windows)-1].End
}

// EntriesFrom returns the entries from a position on, without copying them.
func (r *Row) EntriesFrom(start int64) []Entry {
	return r.Entries[min(max(start-r.Position, 0), int64(len(r.Entries))):]
}

// Numbers returns the sequence numbers of entries as an array literal.
func Numbers(list []Entry) string {
	return array(list, func(e Entry) string { return decimal(e.Number) })
}

// Digests returns the digests of entries as an array literal.
func Digests(list []Entry) string {
	return array(list, func(e Entry) string { return decimal(e.Digest) })
}

func array[T any](list []T, format func(T) string) string {
	elements := make([]string, len(list))
	for i, element := range list {
		elements[i] = format(element)
	}
	return pg.QuoteLiteral("{" + strings.Join(elements, ",") + "}")
}

func decimal(n int64) string       { return strconv.FormatInt(n, 10) }
func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.999999+00") }

const saveSQL = `update walpost.poll_cursor set lease_until = %s, done_snapshot = %s, done_at = %s, position = %d,
 window_end = %s, window_at = %s, window_seq = %s, window_position = %s, marks = %s where %s`

// updateSQL returns the statement that stores the row. Entries reuse two columns of the windows: window_seq for
// their digests, and window_at for the time since which the first entry has been the first. A tally follows the
// windows' positions, where a release that does not maintain it ignores and removes it.
func (r *Row) updateSQL(tally *Tally, leaseUntil, condition string) string {
	ends := array(r.Windows, func(w Window) string { return `"` + string(w.End.Snapshot) + `"` })
	times := array(r.Windows, func(w Window) string { return `"` + timestamp(w.End.At) + `"` })
	keys := array(r.Windows, func(w Window) string { return decimal(w.Start.Key) })
	var positions []int64
	for _, w := range r.Windows {
		positions = append(positions, w.Start.Position)
	}
	if tally != nil {
		positions = append(positions, tally.Number, tally.Deleted, tally.Files, tally.LastRow)
	}
	if len(r.Entries) > 0 {
		keys = Digests(r.Entries)
		times = fmt.Sprintf("case when window_at = '{}' or position < %d then array[now()] else window_at end", r.Position)
	}
	return fmt.Sprintf(saveSQL, leaseUntil, r.Done.Snapshot.SQL(), pg.QuoteLiteral(timestamp(r.Done.At)), r.Position,
		ends, times, keys, array(positions, decimal), Numbers(r.Entries), condition)
}

// load reads the result of claimSQL or peekSQL.
func (c *Cursor) load(result pgx.Row) error {
	var ends []Snapshot
	var times []time.Time
	var keys, positions, numbers []int64
	err := result.Scan(&c.Server, &c.Epoch, &c.Done.Snapshot, &c.Done.At, &c.Position, &ends, &times, &keys, &positions, &numbers)
	if err != nil {
		return err
	}
	for i, end := range ends {
		c.Windows = append(c.Windows, Window{Edge{end, times[i]}, position.Map{Key: keys[i], Position: positions[i]}})
	}
	if rest := positions[len(ends):]; len(rest) >= 2 {
		rest = append(rest, 0, 0) // a stored tally may lack Files and LastRow
		c.Tally.Store(&Tally{Number: rest[0], Deleted: rest[1], Files: rest[2], LastRow: rest[3]})
	}
	for i, number := range numbers {
		c.Entries = append(c.Entries, Entry{Number: number})
		if len(keys) == len(numbers) { // without digests, the rows are published again
			c.Entries[i].Digest = keys[i]
		}
	}
	saved := Saved{Position: c.Position}
	if len(numbers) > 0 && len(times) > 0 {
		saved.Oldest = times[0]
	}
	c.saved.Store(&saved)
	return nil
}
