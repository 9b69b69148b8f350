package marks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
)

const (
	// maxMarks limits the rows that one statement marks, since it has to end before the lease does.
	maxMarks = 500
	// maxLockWait is how long other transactions may keep a row locked before that is reported.
	maxLockWait = 10 * time.Second
)

// marker marks the published rows. A row that gets no mark keeps its entry, and so do the rows after it.
// The cursor's lock guards its state.
type marker struct {
	scan.Session
	table *scan.Table
	log   *zap.Logger

	batch        []cursor.Entry // published rows that the next Save marks
	limit        int            // of the batch
	failingSince time.Time      // zero while marking works
	retryAt      time.Time
	catchingUp   bool // marking works again, and more than one batch may be waiting
	problem      atomic.Pointer[pg.Error]
}

// Problem returns why published rows get no marks, once the operator has to know. Any goroutine may call it.
func (m *marker) Problem() error {
	if err := m.problem.Load(); err != nil {
		return err
	}
	return nil
}

// takeConfirmed moves confirmed entries from the cursor to the batch.
func (m *marker) takeConfirmed() {
	if time.Now().Before(m.retryAt) {
		return
	}
	c := m.Cursor
	n := min(len(c.Entries)-len(c.EntriesFrom(m.Confirmed())), m.limit-len(m.batch))
	m.batch = append(m.batch, c.Entries[:n]...)
	c.Entries = c.Entries[n:]
	c.Position += int64(n)
}

func (m *marker) full() bool { return len(m.batch) == m.limit }
func (m *marker) overdue() bool {
	return len(m.batch) > 0 && (m.catchingUp || !m.failingSince.IsZero())
}

// Settle marks confirmed rows until the next Save can mark the rest. After a failure it marks the rest, too.
func (m *marker) Settle(ctx context.Context) error {
	for m.takeConfirmed(); m.full() || m.overdue(); m.takeConfirmed() {
		if err := m.Save(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom locks the cursor, and marks rows if that is urgent. It counts the entries, and returns the position after them.
func (m *marker) makeRoom(ctx context.Context) (entries int, end int64, err error) {
	c := m.Cursor
	err = c.Locked(func() error {
		m.takeConfirmed()
		if len(c.Entries) >= maxEntries || m.overdue() {
			if err := m.Settle(ctx); err != nil {
				return err
			}
		}
		entries = len(c.Entries)
		end = c.Position + int64(entries)
		if entries >= maxEntries && m.Confirmed() >= end {
			return m.Problem() // a session that continued would report that nothing waits
		}
		return nil
	})
	return entries, end, err
}

// Save marks the batch and writes the locked cursor, in one transaction. If marking fails, it only writes the cursor.
func (m *marker) Save(ctx context.Context, release bool) error {
	if len(m.batch) == 0 {
		return m.Cursor.Save(ctx, release, nil)
	}
	var current *pg.Error
	if err := m.Cursor.Save(ctx, release, func(ctx context.Context) { current = m.markBatch(ctx) }); err != nil {
		return err
	}
	m.batch = nil
	switch previous := m.problem.Swap(current); {
	case current != nil && previous == nil:
		m.log.Warn("cannot mark published rows", zap.Error(current), zap.Stringer("hint", current.Remedy()))
	case current == nil && previous != nil:
		m.log.Info("marking of published rows resumed")
	}
	return nil
}

// markBatch marks the batch as far as possible, and returns the problem to report, if any.
func (m *marker) markBatch(ctx context.Context) *pg.Error {
	marked, cleared, err := m.update(ctx)
	if marked == len(m.batch) {
		m.catchingUp = m.overdue() && m.full()
		m.limit = min(2*m.limit, maxMarks)
		m.failingSince = time.Time{}
		m.retryAt = time.Time{}
		return nil
	}
	why := m.explain(m.batch[marked], cleared, err)
	refused := err != nil || cleared // waiting does not help, as it does with a lock
	if refused {                     // the batch may be too large, or have one row that cannot be marked
		m.limit = max((len(m.batch)-marked)/4, 1)
	}
	c := m.Cursor
	c.Entries = slices.Concat(m.batch[marked:], c.Entries)
	c.Position -= int64(len(m.batch) - marked)
	m.batch = m.batch[:marked]

	if m.failingSince.IsZero() || marked > 0 {
		m.failingSince = time.Now()
	}
	failing := time.Since(m.failingSince)
	m.retryAt = time.Now().Add(rand.N(min(failing/2+100*time.Millisecond, maxLockWait))) // shares do not retry together
	if m.Problem() != nil || refused && !pg.IsPassing(why) || failing > maxLockWait || len(c.Entries) >= maxEntries {
		return why
	}
	return nil
}

// update runs markSQL. It returns how many leading rows of the batch are marked, and whether a trigger cleared a mark.
func (m *marker) update(ctx context.Context) (marked int, cleared bool, err error) {
	conn := m.Cursor.Conn
	results, err := conn.PgConn().Exec(ctx, m.table.SQL(markSQL, scan.Args{
		"timeout": m.Cursor.Lease.Milliseconds() / 4, "unmarked": unmarkedAround(m.table, m.batch), "digests": cursor.Digests(m.batch),
	})).ReadAll()
	if err == nil && (len(results) == 0 || pg.Columns(2, results[len(results)-1].Rows...) != nil) {
		err = pg.WrongAnswer()
	}
	if err != nil {
		_, _ = conn.Exec(ctx, "rollback")
		return 0, false, err
	}
	marked = len(m.batch)
	for _, row := range results[len(results)-1].Rows {
		cleared = cleared || string(row[1]) == "t"
		if row[0] == nil { // with its new digest, the row would be published again and again
			_, _ = conn.Exec(ctx, "rollback")
			return 0, cleared, nil
		}
		digest, _ := strconv.ParseInt(string(row[0]), 10, 64)
		marked = min(marked, max(0, slices.IndexFunc(m.batch, func(e cursor.Entry) bool { return e.Digest == digest })))
	}
	return marked, cleared, nil
}

// explain returns the error for the first row that got no mark.
func (m *marker) explain(first cursor.Entry, cleared bool, err error) *pg.Error {
	reason := "another transaction keeps it locked, or a trigger clears the mark"
	if err != nil {
		reason = pg.Describe(err).Error()
	} else if cleared {
		reason = "a trigger clears the mark"
	}
	name, mark := m.table.SQL("{table}"), m.table.SQL("{mark}")
	row := fmt.Sprintf("%s = %d", pg.QuoteIdent(m.table.Number), first.Number)
	return &pg.Error{
		Text: fmt.Sprintf("cannot mark published rows of %s, starting at the row with %s: %s", name, row, reason), Err: err,
		Fix: problem.Plain(fmt.Sprintf("check why this statement fails for the relay's role: update %s set %s = now() where %s; "+
			"new rows are published until %d are unmarked", name, mark, row, maxEntries)),
	}
}
