package relay

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
)

const (
	// deletedInterval is how often deleted rows are counted.
	deletedInterval = 10 * time.Second
	// recheckInterval is how often we check whether the transactions in deletions.running have ended.
	recheckInterval = 2 * time.Second
)

// deletions stores the evidence that a later backfill needs (see backfill.Evidence): the server's count of
// deleted outbox rows, and the newest rows, at a time when everything was published.
type deletions struct {
	countedAt time.Time
	counted   checkpoint.Deletions // At is zero when it is stored
	newest    []string             // rows that were read before the transactions in running ended
	running   []string
	kept      []string          // the newest rows that were stored last
	numbers   map[string]string // by table, the column that numbers the rows
}

// rows decides whether the newest rows can be stored with the current count. A transaction that was open
// when they were read may have given its rows lower numbers.
func (d *deletions) rows(newest []string) {
	switch {
	case d.counted.Lately:
	case d.newest == nil:
		if !slices.Equal(newest, d.kept) {
			d.newest, d.running = newest, d.counted.Running
		}
	case d.counted.Ended(d.running):
		d.counted.Newest, d.kept, d.newest = d.newest, d.newest, nil
	}
}

// forget drops an unstored count when there is no stream: the next server may count differently.
func (d *deletions) forget() { d.counted.At, d.newest, d.kept = 0, nil, nil }

// numberColumn returns the column that numbers a table's rows, or "".
func (c *chores) numberColumn(ctx context.Context, table string) string {
	d := &c.deletions
	column, known := d.numbers[table]
	if known || c.opt.Backfill == nil {
		return column
	}
	column, err := c.opt.Backfill.GrowingColumn(ctx, table)
	if err != nil {
		c.log.Debug("cannot determine the table's increasing column", zap.String("table", table), zap.Error(err))
		return ""
	}
	if d.numbers == nil {
		d.numbers = make(map[string]string)
	}
	d.numbers[table] = column
	return column
}

func (c *chores) newestRows(ctx context.Context) []string {
	return c.recent.rows.numbered(c.opt.Translator.Tables(), func(table string) string { return c.numberColumn(ctx, table) })
}

// lastCount is the count of a clean stop, with the rows that were published last. The regular counts lag by
// seconds, and after a dump only these rows show where publishing ended. It is nil if they are stored already, or
// if an open transaction may have rows with lower numbers.
func (c *chores) lastCount(ctx context.Context) *checkpoint.Deletions {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	published := c.publication.current()
	if c.opt.Source.Polls || published == nil || published.Incomplete || c.gaps.Unwritten() || !c.checkpointer.advancedKept(ctx) || c.turnLock.LockContext(ctx) != nil {
		return nil
	}
	defer c.turnLock.Unlock()
	newest, d := c.newestRows(ctx), &c.deletions
	if len(newest) == 0 || d.counted.At == 0 && slices.Equal(newest, d.kept) {
		return nil
	}
	var running []string
	for attempt := range 5 { // walpost's own queries are transactions too
		counted, err := c.opt.Store.Deleted(ctx, published.OIDs())
		if err != nil || counted.Lately {
			return nil
		}
		if attempt == 0 {
			running = counted.Running
		}
		if counted.Ended(running) {
			counted.Newest = newest
			return &counted
		}
		if retry.Wait(ctx, 20*time.Millisecond) != nil {
			break
		}
	}
	return nil
}

// keepLastCount stores it under the conditions of countDeleted, and reports whether it tried.
func (c *chores) keepLastCount(ctx context.Context, counted *checkpoint.Deletions, mark pglogrepl.LSN) bool {
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	if counted == nil || mark < counted.At || c.monitor.LookBehind(ctx, counted.At) != nil ||
		c.monitor.Latest().ChangesKnownTo < counted.At || c.confirmer.publicationError() != nil || c.gaps.Unwritten() {
		return false
	}
	if err := c.opt.Store.KeepDeleted(ctx, *counted); err != nil {
		c.log.Debug("cannot record the last published rows", zap.Error(err))
	}
	return true
}

// countDeleted takes a count. It stores the count once the mark has passed the WAL's end of that time, and the
// publication is known to have been complete until then.
func (c *chores) countDeleted(ctx context.Context) {
	d, published := &c.deletions, c.publication.current()
	if !c.confirmer.onProvenStream() || c.confirmer.publicationError() != nil || published == nil {
		d.forget()
		return
	}
	if c.gaps.Unwritten() || !c.checkpointer.advancedKept(ctx) {
		return // a gap begins with the earlier count
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	var err error
	switch since := c.now().Sub(d.countedAt); {
	case published.Incomplete: // a reported table's gap begins with the earlier count, but reading one still records a deletion by others
		if since >= deletedInterval {
			d.countedAt = c.now()
			_, err = c.opt.Store.Deleted(ctx, published.OIDs())
		}
	case d.counted.At > 0 && c.current().tracker.Mark() >= d.counted.At && c.monitor.Latest().ChangesKnownTo >= d.counted.At:
		if err = c.opt.Store.KeepDeleted(ctx, d.counted); err == nil {
			d.counted.At = 0
		}
	case d.counted.At == 0 && (since >= deletedInterval || d.newest != nil && since >= recheckInterval):
		d.countedAt = c.now()
		newest := c.newestRows(ctx)
		if d.counted, err = c.opt.Store.Deleted(ctx, published.OIDs()); err == nil {
			d.rows(newest)
		}
		if d.counted.Lately {
			d.counted.At = 0 // the earlier count holds
		}
	}
	if err != nil {
		c.log.Debug("cannot count deleted rows", zap.Error(err))
	}
}
