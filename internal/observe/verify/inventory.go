package verify

import (
	"context"
	"sync"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot/catalog"
)

// inventory is what was read from PostgreSQL and Kafka. Only recordSet.readMore adds to it, between two passes.
type inventory struct {
	window    window // of the options, widened to whole lines of the ledger
	topics    *numbering[string]
	rows      *rowSet
	records   *recordSet
	ledger    ledger      // with no record counted; each pass works on a clone
	deletions []deletions // by table; nil with Options.Since
	start     firstStart
	kafkaOnly map[lostRecord]bool // read only if the ledger has lines
}

const sessionSQL = `set statement_timeout = 0; set row_security = off; set idle_in_transaction_session_timeout = 0; set default_transaction_read_only = on`

// read takes the inventory. Unless it reads a partition, it first pauses cleanup, which resumes when the connection is closed.
func read(ctx context.Context, opt *Options, db *tableReader) (_ *inventory, err error) {
	if _, err := opt.Conn.Exec(ctx, sessionSQL); err != nil {
		return nil, pg.Describe(err)
	}
	inv := &inventory{topics: new(numbering[string])}
	if opt.Partition != "" { // deleted rows do not matter
		inv.window = window{opt.From, opt.To}
	} else if err := retention.Pause(ctx, opt.Conn); err != nil {
		return nil, pg.Describe(err)
	} else if err := inv.readBookkeeping(ctx, opt, db); err != nil {
		return nil, err
	}
	if inv.rows, err = readRows(ctx, opt, db, inv.window, inv.topics); err != nil {
		return nil, err
	}
	defer inv.rows.entries.closeOnError(&err)
	if opt.Partition != "" && !inv.rows.newest.IsZero() { // the records are probably as old as the rows
		inv.window.to = inv.rows.newest
	}
	if err := db.awaitPublished(ctx); err != nil {
		return nil, err
	}
	if len(inv.ledger.lines) > 0 { // otherwise no record can be mistaken for that of a deleted row
		if inv.kafkaOnly, err = readLostRecords(ctx, opt.Conn, opt.Slot); err != nil {
			return nil, err
		}
	}
	inv.records, err = readRecords(ctx, &summarizer{opt: opt, window: inv.window}, inv.topics, inv.rows, inv.start)
	return inv, err
}

// readBookkeeping reads what must be known before the rows: which were deleted, and which the snapshot left out.
func (inv *inventory) readBookkeeping(ctx context.Context, opt *Options, db *tableReader) error {
	var list []catalog.Table
	for _, def := range opt.Tables {
		list = append(list, def.Table)
	}
	cleaned, err := checkpoint.CleanedOf(ctx, opt.Conn, opt.Slot, catalog.TableNames(list), time.Time{}, time.Time{})
	if err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	inv.window = alignWindow(window{opt.From, opt.To}, cleaned)
	inv.ledger = newLedger(inv.window, cleaned)
	if opt.Since == "" { // Since selects only rows that exist
		if inv.deletions, err = readDeletions(ctx, opt.Conn, opt.Slot, list); err != nil {
			return pg.Describe(err)
		}
	}
	if err := db.prepare(ctx, inv.deletions); err != nil {
		return err
	}
	if opt.SnapshotCondition != nil {
		inv.start, err = readFirstStart(ctx, opt.Conn, opt.Slot, len(db.conditions) > 0)
	}
	return err
}

// close releases the entries. The rest of the inventory stays valid.
func (inv *inventory) close() {
	inv.rows.entries.close()
	inv.records.entries.close()
}

// numbering gives topics or partitions the small numbers that fit in an entry. Its methods may be called concurrently.
type numbering[T comparable] struct {
	mu      sync.Mutex
	numbers map[T]uint16
	values  []T // by number; read it only while no scan runs
}

// number returns the number of v, and assigns the next one if v is new.
func (n *numbering[T]) number(v T) uint16 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.numbers == nil {
		n.numbers = make(map[T]uint16)
	}
	if _, ok := n.numbers[v]; !ok {
		n.numbers[v] = uint16(len(n.values))
		n.values = append(n.values, v)
	}
	return n.numbers[v]
}

func (n *numbering[T]) has(v T) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, ok := n.numbers[v]
	return ok
}
