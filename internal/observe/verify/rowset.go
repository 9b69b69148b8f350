package verify

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/tablescan"
)

// rowSet is PostgreSQL's side of the inventory.
type rowSet struct {
	entries     *sorter // rows and replacements, by id
	heaps       heapList
	oldest      time.Time   // of the rows that are selected whatever their times; zero if none has a time
	newest      time.Time   // likewise
	ids         eventFilter // with Options.Partition, the rows' ids in topic 0
	afterWindow bool        // see Report.Later
}

// heap is a relation that stores rows: an outbox table, or one of its partitions.
type heap struct {
	oid    string
	table  int    // index in Options.Tables
	source uint32 // index in Translator.Tables
}

type heapList []heap

func (h heapList) of(row *entry) *heap { return &h[row.at.container()] }

// rowLoader builds a rowSet.
type rowLoader struct {
	set         rowSet
	opt         *Options
	window      window
	topics      *numbering[string]
	heapNumbers map[string]int // by OID
	lastTopic   uint16         // of the previous row, which saves most look-ups
	rowsRead    int64
	lacksSchema bool // the registry lacks the schema of some row
}

// readRows summarizes the rows of the window and its margins.
func readRows(ctx context.Context, opt *Options, db *tableReader, w window, topics *numbering[string]) (_ *rowSet, err error) {
	entries := newSorter(opt.TempDir, byID)
	defer entries.closeOnError(&err)
	l := &rowLoader{set: rowSet{entries: entries}, opt: opt, window: w, topics: topics, heapNumbers: make(map[string]int)}
	for i := range opt.Tables {
		err := l.loadTable(ctx, db, i)
		if slot.Unprintable(err) && !db.rowByRow { // start over, so that one row does not hide the others
			entries.close()
			db.rowByRow = true
			return readRows(ctx, opt, db, w, topics)
		}
		if err != nil {
			return nil, err
		}
		if all := route.SchemaIDsOf(opt.Translator).All; l.lacksSchema && opt.ignoredIDs != all { // start over without any id
			entries.close()
			opt.ignoredIDs = all
			return readRows(ctx, opt, db, w, topics)
		}
	}
	if err := l.loadReplacements(ctx); err != nil && !pg.IsMissingTable(err) { // there may be no quarantine
		return nil, err
	}
	return &l.set, entries.finish()
}

func (l *rowLoader) loadTable(ctx context.Context, db *tableReader, i int) error {
	t, err := db.open(ctx, i)
	if err != nil {
		return err
	}
	started, err := ServerTime(ctx, l.opt.Conn)
	if err != nil {
		return err
	}
	conn := l.opt.Conn.PgConn().Conn()
	defer socket.ReadInBulk(conn, false)
	return db.each(ctx, t, l.whereSQL(t.writtenSQL), func(row *outboxRow) error {
		l.rowsRead++
		if l.rowsRead%10_000 == 0 {
			socket.ReadInBulk(conn, !db.rowByRow)
			l.opt.Show("rows read", l.rowsRead, 0)
		}
		number, known := l.heapNumbers[string(row.heapOID)]
		if !known {
			number = len(l.set.heaps)
			l.heapNumbers[string(row.heapOID)] = number
			l.set.heaps = append(l.set.heaps, heap{oid: string(row.heapOID), table: i, source: t.source})
		}
		if row.skipped {
			return nil
		}
		l.lacksSchema = l.lacksSchema || route.LacksSchema(l.opt.Translator)
		return l.add(row, number, l.isDue(row, started))
	})
}

// whereSQL selects the rows to read, given the expression for their write time.
func (l *rowLoader) whereSQL(written string) string {
	if l.opt.Since != "" {
		return " where " + pg.WrittenAfter(l.opt.Since) + " and " + cmp.Or(l.opt.Partition, "true")
	}
	if l.opt.Partition != "" {
		return " where " + l.opt.Partition
	}
	var terms []string
	if written != "" && !l.window.from.IsZero() {
		terms = append(terms, pg.NotBefore(written, l.window.from.Add(-l.opt.Margin)))
	}
	if written != "" && !l.window.to.IsZero() && !l.opt.Whole {
		terms = append(terms, pg.Before(written, l.window.to.Add(l.opt.Margin)))
	}
	if len(terms) == 0 {
		return ""
	}
	where := " where " + strings.Join(terms, " and ")
	// A row without a time may belong to any window. Commit times are the exception: the server forgets only old ones.
	if l.window.from.IsZero() || !tablescan.IsCommitTime(written) {
		where += " or " + written + " is null or " + written + " in ('infinity', '-infinity')"
	}
	return where
}

// isDue reports whether a row must have a record. Without a window, that is every row except those that were written
// just before the read started, and are not known to be published.
func (l *rowLoader) isDue(row *outboxRow, started time.Time) bool {
	switch {
	case l.opt.ignoresTimes():
		return true
	case row.written.IsZero(): // leave out what was committed since the run began
		return !row.unconfirmed || l.opt.Behind
	case l.opt.Whole && (!row.unconfirmed || row.written.After(started.Add(maxClockSkew))):
		return true
	}
	return l.window.contains(row.written)
}

func (l *rowLoader) add(row *outboxRow, heap int, due bool) error {
	isOldest := !row.written.IsZero() && (l.set.oldest.IsZero() || row.written.Before(l.set.oldest))
	if l.opt.ignoresTimes() && isOldest {
		l.set.oldest = row.written
	}
	if l.opt.ignoresTimes() && row.written.After(l.set.newest) {
		l.set.newest = row.written
	}
	if due && l.opt.Whole && !l.window.contains(row.written) {
		l.set.afterWindow = true
	}
	e, err := l.set.entries.next()
	if err != nil {
		return err
	}
	e.id = retention.Hash(row.id)
	if l.opt.Partition != "" {
		l.set.ids.add(e.id, 0)
	}
	e.at = rowPlace(heap, row.ctid)
	e.setIf(inWindow, due)
	if row.rejected {
		e.flags |= rejected
		if len(row.id) == 0 {
			e.id = xxhash.Sum64(row.ctid) + uint64(heap)
		}
		return nil
	}
	if len(l.topics.values) == 0 || l.topics.values[l.lastTopic] != row.record.Topic {
		l.lastTopic = l.topics.number(row.record.Topic)
	}
	e.topic = l.lastTopic
	e.key = l.opt.hashKey(row.record.Key)
	e.value = l.opt.hashValue(row.id, row.record.Value)
	e.schema = l.opt.hashSchemaID(row.record.Value, row.record.Headers)
	e.order = row.order
	e.setIf(ordered, row.ordered)
	e.setIf(pinned, row.record.Partition != sink.ByKey)
	if !isUUID(row.id) { // a sequence may give the id to another event with the same content
		e.origin = uint32(row.written.UnixMicro())
	}
	return nil
}

// loadReplacements adds what operators have published from quarantine in place of the rows' events.
func (l *rowLoader) loadReplacements(ctx context.Context) error {
	sources := l.opt.Translator.Tables()
	return checkpoint.EachChanged(ctx, l.opt.Conn, l.opt.Slot, func(q *checkpoint.Quarantined) error {
		source := slices.Index(sources, q.Table)
		if source < 0 {
			return nil
		}
		id := []byte(q.EventID)
		e := entry{
			id: retention.Hash(id), key: l.opt.hashKey(q.Key), value: l.opt.hashValue(id, q.Value),
			at: place(q.ID), origin: uint32(source), topic: l.topics.number(q.Topic), flags: replacement,
		}
		e.setIf(pinned, q.Partition != sink.ByKey)
		return l.set.entries.add(e)
	})
}

// isUUID recognizes the usual form by its hyphens alone, because no sequence produces such an id.
func isUUID(id []byte) bool {
	hyphenated := len(id) == 36 && id[8] == '-' && id[13] == '-' && id[18] == '-' && id[23] == '-'
	if hyphenated {
		return true
	}
	_, err := uuid.ParseBytes(id)
	return err == nil
}
