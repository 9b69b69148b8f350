package relay

import (
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/relay/audit"
)

// recent tracks, for each outbox table, the transaction whose events were published last. An application cleans its
// outbox from the old end, so while that transaction's rows exist, no newer row was deleted. Checkpoints and gaps store
// the transaction, and cleanup keeps its rows and all newer ones, so it must not lag in any table.
type recent struct {
	tables atomic.Pointer[[]*recentTable] // by the table's number; replaced when it grows, so that the pump needs no lock
	rows   audit.NewestRows
}

// recentTable is the state of one table. The pump writes the atomic fields, and the checkpointer's lock guards the others.
type recentTable struct {
	commit atomic.Uint64 // of the newest event that was handed over
	xid    atomic.Uint32 // of that event; zero once it has moved to next

	next      writtenBy // waits for the mark, which the newest event of a busy table is always ahead of
	published uint32    // zero if none is known
}

// writtenBy identifies a transaction.
type writtenBy struct {
	commit pglogrepl.LSN
	xid    uint32
}

// saw records that the pump has handed over an event of a table.
func (r *recent) saw(commit pglogrepl.LSN, xid, table uint32) {
	tables := r.load()
	if int(table) >= len(tables) {
		grown := slices.Clone(tables)
		for int(table) >= len(grown) {
			grown = append(grown, &recentTable{})
		}
		r.tables.Store(&grown)
		tables = grown
	}
	tables[table].commit.Store(uint64(commit))
	tables[table].xid.Store(xid)
}

// forget discards all transactions when another instance has the slot, because that instance stores newer ones.
func (r *recent) forget() { r.tables.Store(nil) }

func (r *recent) load() []*recentTable {
	tables := r.tables.Load()
	if tables == nil {
		return nil
	}
	return *tables
}

// settled returns the last published transaction of each table that has one before the low-water mark.
func (r *recent) settled(mark pglogrepl.LSN, names []string) map[string]string {
	last := make(map[string]string) // a table that was recreated may have a second, higher number
	for number, table := range slices.Backward(r.load()) {
		table.advance(mark)
		if table.published == 0 || number >= len(names) || last[names[number]] != "" {
			continue
		}
		last[names[number]] = strconv.FormatUint(uint64(table.published), 10)
	}
	return last
}

// advance updates the table's published transaction to the newest known one before the mark.
func (t *recentTable) advance(mark pglogrepl.LSN) {
	for {
		if t.next.xid != 0 {
			if t.next.commit >= mark {
				return
			}
			t.published = t.next.xid
		}
		// The id is read first, so that a concurrent event can only make the position later than the id's own.
		t.next.xid = t.xid.Swap(0)
		t.next.commit = pglogrepl.LSN(t.commit.Load())
		if t.next.xid == 0 {
			return
		}
	}
}
