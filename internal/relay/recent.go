package relay

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
)

// recent names, for each outbox table, a transaction whose events were published last. An
// application cleans its outbox from the old end: as long as its rows are there, nothing
// newer was deleted. A checkpoint keeps it, and so does a gap.
type recent struct {
	commit atomic.Uint64 // of the newest event that was handed over
	xid    atomic.Uint64 // with the number of its table in the upper half
	next   writtenBy     // waits until it is published; guarded by checkpointer.writeLock
	list   []string      // "xid schema.table"; guarded by checkpointer.writeLock
	rows   newestRows
}

type writtenBy struct{ commit, xid uint64 }

// saw is called for each event.
func (r *recent) saw(commit pglogrepl.LSN, xid, table uint32) {
	r.commit.Store(uint64(commit))
	r.xid.Store(uint64(table)<<32 | uint64(xid))
}

// settled adds what is published, as of the low-water mark. Nil: nothing is known yet.
func (r *recent) settled(mark pglogrepl.LSN, tables []string) []string {
	for {
		if r.next.xid != 0 && r.next.commit < uint64(mark) {
			r.add(uint32(r.next.xid), uint32(r.next.xid>>32), tables)
			r.next = writtenBy{}
		}
		newest := writtenBy{r.commit.Load(), r.xid.Load()}
		if r.next.xid != 0 || newest.xid == 0 || !r.xid.CompareAndSwap(newest.xid, 0) {
			return r.list
		}
		r.next = newest
	}
}

func (r *recent) add(xid, table uint32, tables []string) {
	if int(table) >= len(tables) {
		return
	}
	// A new list, because a checkpoint may be written with the old one.
	r.list = stored.WithLastTransaction(r.list, tables[table], xid)
}

// newestRows are what the newest event of each table says. Once everything is published that was
// committed before it, a checkpoint keeps it, as a slot.Numbered: a table that is rewritten, or
// comes from a dump, has other transaction ids, and the same rows.
type newestRows struct {
	mu   sync.Mutex
	list []newestRow // by the number of the table
}

type newestRow struct {
	relation *decoder.Relation // nil: none
	ends     []int             // of the values
	values   []byte            // the beginning of each
}

// saw is called for each event.
func (n *newestRows) saw(c *decoder.Change, table uint32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for int(table) >= len(n.list) {
		n.list = append(n.list, newestRow{})
	}
	row := &n.list[table]
	row.relation, row.ends, row.values = c.Relation, row.ends[:0], row.values[:0]
	for i := range c.New {
		if v := &c.New[i]; v.Kind == decoder.Text {
			row.values = append(row.values, v.Data[:min(len(v.Data), slot.ValueDigestBytes)]...)
			row.ends = append(row.ends, len(row.values))
		} else {
			row.ends = append(row.ends, -1)
		}
	}
}

func (n *newestRows) copies() []newestRow {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.Clone(n.list)
	for i := range list {
		list[i].ends, list[i].values = slices.Clone(list[i].ends), slices.Clone(list[i].values)
	}
	return list
}

// numbered gives them; column names the one that has the numbers of a table, empty: there is none.
func (n *newestRows) numbered(tables []string, column func(table string) string) (list []string) {
	for i, row := range n.copies() { // column may query the server, and the pump takes the mutex for each event
		if row.relation == nil || i >= len(tables) {
			continue
		}
		last := stored.LastRow{Table: tables[i], Column: column(tables[i]), Says: make(map[string]string)}
		found, begin := false, 0
		for at, end := range row.ends {
			name := row.relation.Columns[at].Name
			if end < 0 {
				last.Says[name] = slot.ValueDigest(nil)
				continue
			}
			value := row.values[begin:end:end]
			begin = end
			last.Says[name] = slot.ValueDigest(value)
			if name == last.Column {
				number, err := strconv.ParseInt(string(value), 10, 64)
				last.Number, found = number, err == nil
			}
		}
		if found {
			list = append(list, last.String())
		}
	}
	return list
}
