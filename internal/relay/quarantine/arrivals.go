package quarantine

import (
	"sync"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// arrivals tracks where a term's new entries come from, so that the store can keep each key in commit order (I2).
type arrivals struct {
	tableTx atomic.Uint32 // see SetTableTransaction

	mu    *sync.Mutex // the lock of the Census
	order arrivalOrder
}

// arrivalOrder relates a new entry to those that are already stored.
type arrivalOrder struct {
	openAtStart map[[16]byte]int64  // the IDs of the entries that were open when the term began, by digest; read-only
	lateBelow   checkpoint.Position // events below it may arrive after newer ones of their keys
	newest      pglogrepl.LSN       // see KeptUpTo
}

// SetTableTransaction names the tracker's transaction for a table's rows, which are stored without a position.
func (a *arrivals) SetTableTransaction(tx uint32) { a.tableTx.Store(tx) }

func (a *arrivals) isFromTable(r *sink.Record) bool { return r.Tag.Tx == a.tableTx.Load() }

// KeptUpTo returns the commit of the newest event that this term has quarantined from the stream, or zero.
func (a *arrivals) KeptUpTo() pglogrepl.LSN { return a.snapshot().newest }

func (a *arrivals) snapshot() arrivalOrder {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.order
}

// advance adopts the positions of a snapshot in which entries were placed.
func (a *arrivals) advance(to arrivalOrder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.order.lateBelow = to.lateBelow
	a.order.newest = max(a.order.newest, to.newest)
}

func (a *arrivals) setOpenAtStart(ids map[[16]byte]int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.order.openAtStart = ids
}

// place gives an entry from the stream its position.
func (o *arrivalOrder) place(entry *checkpoint.Quarantined, at checkpoint.Position) {
	entry.Commit = at.Commit
	entry.Ordinal = at.Ordinal
	entry.Again = at.Compare(o.lateBelow) < 0
	if entry.Row && entry.Topic != "" && !entry.Again {
		o.lateBelow = at // a rejected row does not wait for older events in flight, which Kafka may still refuse
	}
	o.newest = max(o.newest, at.Commit)
}
