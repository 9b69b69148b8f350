package poll

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

const (
	// A query gives fewRows, and twice as many each time that there are more, which saves round trips.
	// mostAnswer bounds that, and mostBytes what of it is in memory.
	fewRows    = 2000
	mostRows   = 64_000
	mostAnswer = 32 << 20
	mostBytes  = 4 << 20
	// meta are the columns in front of the table's own.
	meta = 4
)

// row is an event as it was read.
type row struct {
	number  int64     // grows with the rows; where rows have marks, the row's position
	id      int64     // its transaction, or its number, where rows have marks
	digest  int64     // where rows have marks: see outbox.digest
	started time.Time // zero: not known
	insert  []byte
	long    bool // it is too large, and was not read
}

// page is the answer of a query. What does not fit into mostBytes stays with the server until there
// is room.
type page struct {
	oid       uint32
	form      string // see formSQL
	table     slot.Table
	generated []string // columns that are not published
	number    string   // a column that is never null

	results  *pgconn.MultiResultReader // nil: all of it is read
	rows     *pgconn.ResultReader
	keep     []int
	kept     []string // their names
	numberAt int
	width    int // columns of a row
	relation []byte
	before   snapshot // from right before the query: what it shows, the query has seen
	taken    snapshot // snapshot of the query
	ahead    int64    // no transaction that it sees has this id or a higher one
	now      time.Time
	list     []row
	next     int
	arena    []byte
	long     []byte // the last row that was read in pieces
	count    int    // rows of this query so far
	size     int    // bytes of this query's rows so far
	limit    int
	held     bool   // the lease was prolonged, after all rows
	last     int64  // number of the newest row
	behind   int64  // rows below it were handed over before
	server   string // that of the answer, see serverSQL
	replaced bool   // the table has another form now

	patience time.Duration // how long the server keeps an answer that the relay does not read on
	leaving  *time.Timer   // nil: there is none
	left     chan struct{} // closed when leaving has run
	unread   bool          // the rest was left
	refused  bool          // the server cannot print the next row, or has not done so in time
	hurried  bool          // there is such a time
}

// wait gives the rest of an answer up when the relay does not read on, as while Kafka is away. Until then the server has a transaction
// open, with a lock on the table: vacuum and migrations wait, and who inserts waits behind these.
func (p *page) wait() {
	left := make(chan struct{})
	p.left = left
	p.leaving = time.AfterFunc(p.patience, func() {
		defer close(left)
		p.skipRest()
		p.unread, p.limit = true, (p.count+1)/2 // full, and the next query asks for what was used of this one
	})
}

// skipRest discards the unread part of the answer. An error of the connection comes back with the next query.
func (p *page) skipRest() {
	_, _ = p.rows.Close()
	_ = p.end()
}

// open says that there is more of the answer, which the caller reads now.
func (p *page) open() bool {
	if p.leaving != nil && !p.leaving.Stop() {
		<-p.left
	}
	p.leaving = nil
	return p.results != nil
}

// query begins to read. The first answer that counts ends with a snapshot, the server, the table's form and the time, and the next one has the
// rows. There may be a statement after them that prolongs the lease. Rows below behind are not given. read takes the rows.
func (p *page) query(results *pgconn.MultiResultReader, behind int64, limit int, read func() error) error {
	p.results, p.rows, p.count, p.size, p.limit, p.taken, p.held = results, nil, 0, 0, limit, "", false
	p.list, p.next, p.last, p.behind, p.unread, p.refused = p.list[:0], 0, math.MinInt64, behind, false, false
	for results.NextResult() {
		rows := results.ResultReader()
		columns := rows.FieldDescriptions()
		if len(columns) == 0 || columns[len(columns)-1].Name == settingsColumn {
			_, _ = rows.Close()
			continue
		}
		if string(columns[len(columns)-1].Name) != "now" {
			p.rows = rows
			p.describe(columns)
			return read()
		}
		for rows.NextRow() {
			values := rows.Values()
			if err := pg.Columns(4, values); err != nil {
				return err
			}
			p.now = micros(values[len(values)-1])
			p.before = snapshot(values[len(values)-4])
			p.server = string(values[len(values)-3])
			p.replaced = string(values[len(values)-2]) != p.form
		}
		if _, err := rows.Close(); err != nil {
			break
		}
	}
	return p.end()
}

func (p *page) describe(columns []pgconn.FieldDescription) {
	p.keep, p.kept, p.width = p.keep[:0], nil, len(columns)
	for i := meta; i < len(columns); i++ {
		if !slices.Contains(p.generated, columns[i].Name) && columns[i].Name != digestColumn {
			p.keep, p.kept = append(p.keep, i), append(p.kept, columns[i].Name)
		}
		if columns[i].Name == p.number {
			p.numberAt = i
		}
	}
	p.relation = appendRelation(nil, p.oid, p.table, columns, p.keep)
}

// read takes rows until there are enough for now.
func (p *page) read() error {
	if cap(p.arena) > 2*mostBytes && len(p.arena) <= mostBytes {
		p.arena = nil // one row was that large, and no such row has followed
	}
	p.list, p.next, p.arena, p.long = p.list[:0], 0, p.arena[:0], nil
	type span struct{ from, to int }
	var spans []span
	for len(p.arena) < mostBytes && p.rows.NextRow() {
		values := p.rows.Values()
		r := row{}
		err := pg.Columns(max(meta, p.numberAt+1, p.width), values)
		if err != nil {
			return err
		}
		if p.taken == "" && values[0] != nil {
			p.taken = snapshot(values[0])
			xmax, _, err := p.taken.parts()
			if err != nil {
				return err
			}
			if p.ahead, err = strconv.ParseInt(xmax, 10, 64); err != nil {
				return err
			}
		}
		if r.number, err = strconv.ParseInt(string(values[1]), 10, 64); err != nil {
			return err
		}
		if r.number == math.MinInt64 || r.number == math.MaxInt64 { // nothing is before it, or after it
			return strayNumber(p.table, r.number)
		}
		if r.number == p.last {
			return &slot.Error{
				Kind: slot.ErrTable, Text: fmt.Sprintf("two rows of %s have the sequence number %d: cannot determine their order", p.table, r.number),
				HintText: "delete one of the two rows and insert it again without a number, so that the sequence assigns one",
			}
		}
		p.last = r.number
		p.count++
		if r.number < p.behind {
			continue
		}
		id, digest, marked := bytes.Cut(values[2], []byte{' '})
		if r.id, err = strconv.ParseInt(string(id), 10, 64); err == nil && marked {
			r.digest, err = strconv.ParseInt(string(digest), 10, 64)
		}
		if err != nil {
			return err
		}
		if p.taken != "" && r.id >= p.ahead {
			return fromAhead(p.table)
		}
		if values[3] != nil {
			r.started = micros(values[3])
		}
		from := len(p.arena)
		if r.long = values[p.numberAt] == nil; !r.long {
			p.arena = appendInsert(p.arena, p.oid, values, p.keep)
		}
		spans = append(spans, span{from, len(p.arena)})
		p.list = append(p.list, r)
	}
	p.size += len(p.arena)
	for i, s := range spans { // the arena has moved while it grew
		p.list[i].insert = p.arena[s.from:s.to:s.to]
	}
	if len(p.arena) >= mostBytes && !p.full() {
		p.wait()
		return nil
	}
	_, err := p.rows.Close()
	if slot.Unprintable(err) || p.hurried && pg.SQLState(err) == pgerrcode.QueryCanceled { // what came before it counts
		_ = p.end()
		p.refused, p.unread, p.limit = true, true, max(p.count, 1)
		return nil
	}
	if err != nil {
		_ = p.end()
		return err
	}
	return p.end()
}

// readPairs takes the place of read for an answer whose rows are two integers.
func (p *page) readPairs(each func(a, b int64)) error {
	for p.rows.NextRow() {
		values := p.rows.Values()
		if err := pg.Columns(2, values); err != nil {
			return err
		}
		a, errA := strconv.ParseInt(string(values[0]), 10, 64)
		b, errB := strconv.ParseInt(string(values[1]), 10, 64)
		if errA != nil || errB != nil {
			return pg.WrongAnswer()
		}
		each(a, b)
	}
	_, err := p.rows.Close()
	return cmp.Or(err, p.end())
}

// strayNumber says that a writer has chosen the number of a row.
func strayNumber(table slot.Table, number int64) error {
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("a row of %s has the number %d, which its sequence cannot have generated: the relay is stalled at this row", table, number),
		HintText: "delete this row and insert it again without a number, so that the sequence assigns one",
	}
}

// apart says the same of one of two rows.
func apart(table slot.Table, one, other int64) error {
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("new rows of %s have the numbers %d and %d, too far apart to both come from its sequence: the relay is stalled at these rows", table, one, other),
		HintText: "delete the row whose number is far from the sequence's last_value and insert it again without a number, so that the sequence assigns one",
	}
}

func (p *page) end() error {
	results := p.results
	p.results, p.rows = nil, nil
	for results.NextResult() {
		tag, _ := results.ResultReader().Close()
		p.held = tag.RowsAffected() > 0
	}
	return results.Close()
}

// more is how many rows the next query asks for.
func (p *page) more() int {
	if !p.full() {
		return fewRows
	}
	return max(min(2*p.limit, mostRows, p.count*(mostAnswer/max(p.size, 1))), min(2*p.limit, fewRows))
}

// full says that there may be more rows after those of the query.
func (p *page) full() bool { return p.limit > 0 && p.count >= p.limit }

func micros(text []byte) time.Time {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMicro(n).UTC()
}
