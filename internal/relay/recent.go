package relay

import (
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/audit"
)

// recent names, for each outbox table, a transaction whose events were published last. An
// application cleans its outbox from the old end: as long as its rows are there, nothing
// newer was deleted. A checkpoint keeps it, and so does a gap.
type recent struct {
	commit atomic.Uint64 // of the newest event that was handed over
	xid    atomic.Uint64 // with the number of its table in the upper half
	next   writtenBy     // waits until it is published; guarded by the checkpointer's lock
	list   []string      // "xid schema.table"; guarded by the checkpointer's lock
	rows   audit.NewestRows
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
