package audit

import (
	"context"
	"reflect"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// deletedInterval is how often deleted rows are counted.
	deletedInterval = 10 * time.Second
	// recheckInterval is how often we check whether the transactions in Deletions.running have ended.
	recheckInterval = 2 * time.Second
)

// DeletionStore counts the outbox rows that others have deleted, and keeps a count.
type DeletionStore interface {
	Deleted(ctx context.Context, tables []uint32) (checkpoint.Deletions, error)
	KeepDeleted(context.Context, checkpoint.Deletions) error
}

// Deletions stores the evidence that a later backfill needs (see backfill.Evidence): the server's count of
// deleted outbox rows, and the newest rows, at a time when everything was published.
type Deletions struct {
	Store  DeletionStore
	Rows   *NewestRows
	Tables func() []string // the names of the tables of Rows, by number
	Source backfill.Source // may be nil
	Log    *zap.Logger

	countedAt time.Time
	counted   checkpoint.Deletions      // At is zero when it is stored
	newest    map[string]stored.LastRow // rows that were read before the transactions in running ended
	running   []string
	kept      map[string]stored.LastRow // the newest rows that were stored last
	numbers   map[string]string         // by table, the column that numbers the rows
}

// Forget drops an unstored count when there is no stream: the next server may count differently.
func (d *Deletions) Forget() { d.counted.At, d.newest, d.kept = 0, nil, nil }

// Count takes a count if one is due. It stores the count once settled has passed the WAL's end of that time. Below
// settled, all events are published, and the publication is known to have been complete.
func (d *Deletions) Count(ctx context.Context, now time.Time, published *catalog.Published, settled pglogrepl.LSN) {
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	var err error
	switch since := now.Sub(d.countedAt); {
	case published.Incomplete: // a reported table's gap begins with the earlier count, but reading one still records a deletion by others
		if since >= deletedInterval {
			d.countedAt = now
			_, err = d.Store.Deleted(ctx, published.OIDs())
		}
	case d.counted.At > 0 && settled >= d.counted.At:
		if err = d.Store.KeepDeleted(ctx, d.counted); err == nil {
			d.counted.At = 0
		}
	case d.counted.At == 0 && (since >= deletedInterval || d.newest != nil && since >= recheckInterval):
		d.countedAt = now
		newest := d.newestRows(ctx)
		if d.counted, err = d.Store.Deleted(ctx, published.OIDs()); err == nil {
			d.attachRows(newest)
		}
		if d.counted.Lately {
			d.counted.At = 0 // the earlier count holds
		}
	}
	if err != nil {
		d.Log.Debug("cannot count deleted rows", zap.Error(err))
	}
}

// LastCount returns the count of a clean stop, with the rows that were published last. The regular counts lag by
// seconds, and after a dump only these rows show where publishing ended. It is nil if they are stored already, or
// if an open transaction may have rows with lower numbers.
func (d *Deletions) LastCount(ctx context.Context, published *catalog.Published) *checkpoint.Deletions {
	newest := d.newestRows(ctx)
	if len(newest) == 0 || d.counted.At == 0 && reflect.DeepEqual(newest, d.kept) {
		return nil
	}
	var running []string
	for attempt := range 5 { // walpost's own queries are transactions too
		counted, err := d.Store.Deleted(ctx, published.OIDs())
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

// attachRows decides whether the newest rows can be stored with the current count. A transaction that was open
// when they were read may have given its rows lower numbers.
func (d *Deletions) attachRows(newest map[string]stored.LastRow) {
	switch {
	case d.counted.Lately:
	case d.newest == nil:
		if !reflect.DeepEqual(newest, d.kept) {
			d.newest, d.running = newest, d.counted.Running
		}
	case d.counted.Ended(d.running):
		d.counted.Newest, d.kept, d.newest = d.newest, d.newest, nil
	}
}

// numberColumn returns the column that numbers a table's rows, or "".
func (d *Deletions) numberColumn(ctx context.Context, table string) string {
	column, known := d.numbers[table]
	if known || d.Source == nil {
		return column
	}
	column, err := d.Source.GrowingColumn(ctx, table)
	if err != nil {
		d.Log.Debug("cannot determine the table's increasing column", zap.String("table", table), zap.Error(err))
		return ""
	}
	if d.numbers == nil {
		d.numbers = make(map[string]string)
	}
	d.numbers[table] = column
	return column
}

func (d *Deletions) newestRows(ctx context.Context) map[string]stored.LastRow {
	return d.Rows.numbered(d.Tables(), func(table string) string { return d.numberColumn(ctx, table) })
}
