package scan

import (
	"cmp"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/slot"
)

const (
	// PageRows is the usual limit of a query. NextLimit raises it up to maxRows and maxResultBytes.
	PageRows       = 2000
	maxRows        = 64_000
	maxResultBytes = 32 << 20
	maxBufferBytes = 4 << 20 // how much of a result is in memory
	leadingColumns = 5       // of a Query, before the table's own
)

// Result is the answer to a query. What does not fit into its buffer stays with the server until there is room.
type Result struct {
	Rows     []Row       // the part that was read last
	Relation []byte      // the pgoutput message that describes the rows
	Before   cursor.Edge // taken just before the query, which has seen all that is visible here
	progress

	table   *Table
	server  string
	form    string
	layout  layout
	buffer  []byte // the inserts of Rows
	longRow []byte // the last row that ReadLong has assembled

	results   *pgconn.MultiResultReader // nil after the end
	rows      *pgconn.ResultReader
	maxIdle   time.Duration
	stopTimer func() // see abandonLater
}

// progress is the part of a Result that starts afresh with each query.
type progress struct {
	Snapshot cursor.Snapshot // the query's first column
	CutShort bool            // rows within the limit may have been left out

	limit       int
	from        *int64
	timed       bool // the query has a statement timeout
	count       int
	bytes       int
	lastKey     int64
	renewed     bool // a statement after the query has changed a row
	unprintable bool // the server could not print the next row, or not in time
}

// HasMore reports whether the server has more of the result, which the caller must then read or discard.
// Call it before using Full, NextLimit or CutShort.
func (r *Result) HasMore() bool {
	if r.stopTimer != nil {
		r.stopTimer()
		r.stopTimer = nil
	}
	return r.results != nil
}

// Full reports whether further rows may follow those of the query.
func (r *Result) Full() bool { return r.limit > 0 && r.count >= r.limit }

// NextLimit returns the limit for the next query. It doubles while results are full, which saves round trips.
func (r *Result) NextLimit() int {
	if !r.Full() {
		return PageRows
	}
	fitting := r.count * (maxResultBytes / max(r.bytes, 1))
	return min(2*r.limit, maxRows, max(fitting, PageRows))
}

// Discard drops the whole result. An error of the connection comes back with the next query.
func (r *Result) Discard() {
	if r.HasMore() {
		_ = r.finish()
	}
	r.Rows = nil
	r.limit = 0
}

// abandonLater drops the rest of the result if nobody reads on, as while Kafka is away. Until then the query holds
// a lock on the table: vacuum and migrations wait for it, and inserts wait behind those.
func (r *Result) abandonLater() {
	abandoned := make(chan struct{})
	timer := time.AfterFunc(r.maxIdle, func() {
		defer close(abandoned)
		_ = r.finish()
		r.CutShort = true
		r.limit = (r.count + 1) / 2 // the result is Full, and NextLimit is what was used of it
	})
	r.stopTimer = func() {
		if !timer.Stop() {
			<-abandoned
		}
	}
}

// start reads the results of headerSQL, and calls read for that of the query.
func (r *Result) start(results *pgconn.MultiResultReader, read func() error) error {
	r.results = results
	r.Rows = r.Rows[:0]
	for results.NextResult() {
		r.rows = results.ResultReader()
		columns := r.rows.FieldDescriptions()
		if len(columns) == 0 || columns[len(columns)-1].Name == "walpost_settings" {
			_, _ = r.rows.Close()
			continue
		}
		if columns[len(columns)-1].Name != "walpost_now" {
			r.layout = newLayout(r.table, columns)
			r.Relation = appendRelation(nil, r.table.OID, r.table.Table, columns, r.layout.published)
			return read()
		}
		for _, values := range r.rows.Read().Rows {
			if err := pg.Columns(5, values); err != nil {
				return err
			}
			r.Before = cursor.Edge{Snapshot: cursor.Snapshot(values[1]), At: parseMicros(values[4])}
			r.server = string(values[2])
			r.form = string(values[3])
		}
	}
	r.results = nil
	return results.Close()
}

// readRows replaces Rows with as many rows as fit into the buffer.
func (r *Result) readRows() error {
	if cap(r.buffer) > 2*maxBufferBytes && len(r.buffer) <= maxBufferBytes {
		r.buffer = nil // it grew for a large row, and no such row has followed
	}
	r.Rows = r.Rows[:0]
	r.buffer = r.buffer[:0]
	r.longRow = nil
	for len(r.buffer) < maxBufferBytes && r.rows.NextRow() {
		if err := r.addRow(r.rows.Values()); err != nil {
			return err
		}
	}
	r.bytes += len(r.buffer)
	rest := r.buffer // it may have moved while it grew
	for i := range r.Rows {
		if size := r.Rows[i].size; size > 0 {
			r.Rows[i].Insert = rest[:size:size]
			rest = rest[size:]
		}
	}
	if len(r.buffer) >= maxBufferBytes && !r.Full() {
		r.abandonLater()
		return nil
	}
	_, err := r.rows.Close()
	if slot.Unprintable(err) || r.timed && pg.SQLState(err) == pgerrcode.QueryCanceled { // the earlier rows count
		_ = r.finish()
		r.unprintable = true
		r.CutShort = true
		r.limit = max(r.count, 1)
		return nil
	}
	return r.finish()
}

func (r *Result) addRow(values [][]byte) error {
	if err := pg.Columns(r.layout.width, values); err != nil {
		return err
	}
	if r.Snapshot == "" {
		r.Snapshot = cursor.Snapshot(values[0])
	}
	var row Row
	if values[4] != nil {
		row.Written = parseMicros(values[4])
	}
	if err := parseIntegers(values[1:], &row.Key, &row.Number, &row.Identity); err != nil {
		return err
	}
	if err := r.table.checkKey(row.Key, r.lastKey); err != nil {
		return err
	}
	r.lastKey = row.Key
	r.count++
	if r.from != nil && row.Key < *r.from {
		return nil
	}
	if values[r.layout.number] != nil {
		start := len(r.buffer)
		r.buffer = appendInsert(r.buffer, r.table.OID, values, r.layout.published)
		row.size = len(r.buffer) - start
	}
	r.Rows = append(r.Rows, row)
	return nil
}

func (r *Result) readPairs(each func(a, b int64)) error {
	for r.rows.NextRow() {
		var a, b int64
		if err := parseIntegers(r.rows.Values(), &a, &b); err != nil {
			return err
		}
		each(a, b)
	}
	return r.finish()
}

// finish skips the unread rows, and reads the results of the statements after the query.
func (r *Result) finish() error {
	_, err := r.rows.Close()
	results := r.results
	r.results = nil
	for results.NextResult() {
		tag, _ := results.ResultReader().Close()
		r.renewed = tag.RowsAffected() > 0
	}
	return cmp.Or(err, results.Close())
}

func parseIntegers(values [][]byte, into ...*int64) error {
	if err := pg.Columns(len(into), values); err != nil {
		return err
	}
	for i, target := range into {
		n, err := strconv.ParseInt(string(values[i]), 10, 64)
		if err != nil {
			return pg.WrongAnswer()
		}
		*target = n
	}
	return nil
}

func parseMicros(text []byte) time.Time {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMicro(n).UTC()
}
