package checkpoint

import (
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
)

// Tracker is the low-water mark over transactions in commit order. Methods are
// safe for concurrent use: one goroutine feeds Begin, Add, Seal and Idle in
// stream order, others call Done in any order.
//
// It is a list of the transactions that have pending events. A settled one
// leaves the list and gives its end position to the entry before it. When that entry
// is settled, the mark goes to this position at once. If there is no entry before it, the mark moves now.
type Tracker struct {
	mu      sync.Mutex
	mark    pglogrepl.LSN
	entries []entry // entry 0 is the list's anchor; Tx values are indexes
	free    []uint32
	live    int
	pending int

	newest, cut transaction // the newest transaction with events, and the one that was newest at Cut
}

// transaction locates a transaction in the stream. end is zero until it is sealed.
type transaction struct{ commit, end pglogrepl.LSN }

type entry struct {
	prev, next uint32
	commit     pglogrepl.LSN
	end        pglogrepl.LSN // where the mark goes when this entry is settled
	commitTime time.Time
	pending    int
	sealed     bool // the commit was seen: no more events will be added
	used       bool
}

// NewTracker starts at mark.
func NewTracker(mark pglogrepl.LSN) *Tracker {
	return &Tracker{mark: mark, entries: make([]entry, 1, 64)}
}

// Begin adds a transaction, by its commit LSN and time, after all others and
// returns its name. The name is
// reused after the transaction is settled.
func (t *Tracker) Begin(commit pglogrepl.LSN, commitTime time.Time) (tx uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.free); n > 0 {
		tx = t.free[n-1]
		t.free = t.free[:n-1]
	} else {
		tx = uint32(len(t.entries))
		t.entries = append(t.entries, entry{})
	}
	last := t.entries[0].prev
	t.entries[tx] = entry{prev: last, commit: commit, commitTime: commitTime, used: true}
	t.entries[last].next = tx
	t.entries[0].prev = tx
	t.live++
	if commit > t.newest.commit {
		t.newest = transaction{commit: commit}
	}
	return tx
}

// Add counts one more event of tx, before it is handed to the sink.
func (t *Tracker) Add(tx uint32) {
	t.mu.Lock()
	t.at(tx).pending++
	t.pending++
	t.mu.Unlock()
}

// Seal says that tx is complete and ends at end, the position after its
// commit record. It reports whether the mark moved.
func (t *Tracker) Seal(tx uint32, end pglogrepl.LSN) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.at(tx)
	e.sealed = true
	e.end = max(e.end, end)
	if e.commit == t.newest.commit {
		t.newest.end = end
	}
	if e.commit == t.cut.commit {
		t.cut.end = end
	}
	return t.settle(tx)
}

// Done says that n events of tx are settled. It returns the transaction's
// commit time and whether the mark moved.
func (t *Tracker) Done(tx uint32, n int) (commitTime time.Time, moved bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.at(tx)
	if n > e.pending {
		panic(fmt.Sprintf("checkpoint: %d events settled of %d pending", n, e.pending))
	}
	e.pending -= n
	t.pending -= n
	commitTime = e.commitTime
	return commitTime, t.settle(tx)
}

// Idle says that everything received so far lies below lsn and that no
// transaction is open: the end of a transaction without events, or the position
// of a keepalive between transactions. It reports whether the mark moved.
func (t *Tracker) Idle(lsn pglogrepl.LSN) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.entries[0].prev
	if last == 0 {
		return t.advance(lsn)
	}
	// The last transaction was received before lsn: the mark may go to lsn once it
	// and all older ones are settled.
	if e := &t.entries[last]; e.sealed {
		e.end = max(e.end, lsn)
	}
	return false
}

// Rewind takes back what only keepalives said: beyond lsn, where the newest
// transaction ends, the WAL may be another one after a reconnect.
func (t *Tracker) Rewind(lsn pglogrepl.LSN) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mark = min(t.mark, lsn)
	for i := t.entries[0].next; i != 0; i = t.entries[i].next {
		t.entries[i].end = min(t.entries[i].end, lsn)
	}
}

// Mark is the low-water mark: nothing is pending at or below it.
func (t *Tracker) Mark() pglogrepl.LSN {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mark
}

// HasEventsFrom reports whether a transaction with events has committed at or after lsn.
func (t *Tracker) HasEventsFrom(lsn pglogrepl.LSN) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.newest.commit > 0 && t.newest.commit >= lsn
}

// Cut chooses the end of the newest transaction with events for CutPosition. It returns that transaction's commit LSN,
// or zero if there is none.
func (t *Tracker) Cut() pglogrepl.LSN {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cut = t.newest
	return t.cut.commit
}

// CutPosition returns the position that Cut has chosen, if the mark has passed it and newer events have followed.
// Otherwise it returns the mark.
func (t *Tracker) CutPosition() pglogrepl.LSN {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cut.end > 0 && t.newest.commit > t.cut.commit {
		return min(t.mark, t.cut.end)
	}
	return t.mark
}

// Pending is the number of transactions and of events that are not settled,
// and the commit time of the oldest of them (zero when there is none).
func (t *Tracker) Pending() (transactions, events int, oldest time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if head := t.entries[0].next; head != 0 {
		oldest = t.entries[head].commitTime
	}
	return t.live, t.pending, oldest
}

// CommitLSN of a transaction that has pending events.
func (t *Tracker) CommitLSN(tx uint32) (lsn pglogrepl.LSN, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tx == 0 || tx >= uint32(len(t.entries)) || !t.entries[tx].used {
		return 0, false
	}
	return t.entries[tx].commit, true
}

// CommitTime of a transaction that has pending events; zero: there is none.
func (t *Tracker) CommitTime(tx uint32) (at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tx != 0 && tx < uint32(len(t.entries)) {
		at = t.entries[tx].commitTime
	}
	return at
}

func (t *Tracker) at(tx uint32) *entry {
	if tx == 0 || tx >= uint32(len(t.entries)) || !t.entries[tx].used {
		panic(fmt.Sprintf("checkpoint: unknown transaction %d", tx))
	}
	return &t.entries[tx]
}

// settle takes tx out of the list if nothing of it is missing.
func (t *Tracker) settle(tx uint32) (moved bool) {
	e := &t.entries[tx]
	if !e.sealed || e.pending > 0 {
		return false
	}
	if e.prev == 0 {
		moved = t.advance(e.end)
	} else {
		// The predecessor is pending, so the mark cannot pass e before it. Its
		// end may only grow: positions grow with the stream.
		p := &t.entries[e.prev]
		p.end = max(p.end, e.end)
	}
	t.entries[e.prev].next = e.next
	t.entries[e.next].prev = e.prev
	*e = entry{}
	t.free = append(t.free, tx)
	t.live--
	return moved
}

func (t *Tracker) advance(lsn pglogrepl.LSN) bool {
	if lsn <= t.mark {
		return false
	}
	t.mark = lsn
	return true
}
