package checkpoint

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// Cleaned is one line of the ledger of the outbox rows that walpost has deleted.
type Cleaned struct {
	Table string
	// Slice is the hour of the event ids, or zero if they contain no time.
	Slice    time.Time
	Events   int64
	Sum, Xor int64 // of the hashes of the ids
	// Counted is how many of the rows are in PostgreSQL's count of deleted rows, which forgets a dropped partition's.
	Counted int64
	// Oldest and Newest are the times of the ids, or of the rows if the ids contain none.
	Oldest, Newest time.Time
}

// SaveCleaned replaces some lines of a table with their new totals. Call it in the transaction that deletes the rows,
// and from one process at a time.
func SaveCleaned(ctx context.Context, db Executor, table string, lines []*Cleaned) error {
	list := column(lines, func(line **Cleaned) Cleaned { return **line })
	return bind("saveLedger", args{
		"table":   table,
		"slice":   column(list, func(c *Cleaned) *time.Time { return nullIfZero(c.Slice) }),
		"events":  column(list, func(c *Cleaned) int64 { return c.Events }),
		"id_sum":  column(list, func(c *Cleaned) int64 { return c.Sum }),
		"id_xor":  column(list, func(c *Cleaned) int64 { return c.Xor }),
		"counted": column(list, func(c *Cleaned) int64 { return c.Counted }),
		"oldest":  column(list, func(c *Cleaned) time.Time { return c.Oldest }),
		"newest":  column(list, func(c *Cleaned) time.Time { return c.Newest }),
	}).exec(ctx, db)
}

// NoteDropped records that cleanup drops a partition whose rows are all published. Call it after SaveCleaned, in the
// transaction that drops the partition.
func NoteDropped(ctx context.Context, db Executor, table, partition string) error {
	return bind("addDroppedPartition", args{"table": table, "partition": partition}).exec(ctx, db)
}

// ReadCleaned returns the lines of all tables that overlap a period. A zero time is no bound.
func ReadCleaned(ctx context.Context, db Executor, from, to time.Time) ([]Cleaned, error) {
	type row struct {
		Cleaned
		Hour *time.Time
	}
	return allAs(ctx, db, bind("readLedger", args{"from": nullIfZero(from), "to": nullIfZero(to)}), func(r *row) (Cleaned, error) {
		r.Slice = zeroIfNull(r.Hour)
		return r.Cleaned, nil
	})
}

// CleanedOf is ReadCleaned without the tables that only other slots publish. tables are the slot's current ones.
func CleanedOf(ctx context.Context, conn *pgx.Conn, slot string, tables []string, from, to time.Time) ([]Cleaned, error) {
	list, err := ReadCleaned(ctx, conn, from, to)
	if err != nil {
		return nil, err
	}
	others, err := all[string](ctx, conn, bind("listTablesOfOthers", args{"slot": slot, "tables": tables}))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list, func(c Cleaned) bool { return slices.Contains(others, c.Table) }), nil
}

// RetentionHold is a legal hold on the rows of a tenant, an aggregate type or one aggregate.
type RetentionHold struct {
	ID                               int64
	Tenant, AggregateType, Aggregate string    // an empty one matches all
	Until                            time.Time // zero if the hold lasts until it is removed
	Reason, By                       string
	Since                            time.Time
}

// AddRetentionHold adds a legal hold. It waits for deletions in progress, so no covered row is deleted after it returns.
func AddRetentionHold(ctx context.Context, conn *pgx.Conn, h RetentionHold) (id int64, err error) {
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if err := bind("lockHolds", nil).exec(ctx, tx); err != nil {
			return err
		}
		id, err = one[int64](ctx, tx, bind("insertHold", args{
			"tenant": h.Tenant, "aggregate_type": h.AggregateType, "aggregate": h.Aggregate, "until": nullIfZero(h.Until), "reason": h.Reason, "by": h.By,
		}))
		return err
	})
	return id, err
}

// RetentionHolds returns the legal holds that are in force.
func RetentionHolds(ctx context.Context, db Executor) ([]RetentionHold, error) {
	type row struct {
		RetentionHold
		Expires *time.Time
	}
	return allAs(ctx, db, bind("listHolds", nil), func(r *row) (RetentionHold, error) {
		r.Until = zeroIfNull(r.Expires)
		return r.RetentionHold, nil
	})
}

// RemoveRetentionHold removes a legal hold. It returns false if none has that id.
func RemoveRetentionHold(ctx context.Context, db Executor, id int64) (removed bool, err error) {
	n, err := bind("deleteHold", args{"id": id}).affected(ctx, db)
	return n > 0, err
}

// Publisher is what one relay's checkpoint says about an outbox table.
type Publisher struct {
	Slot string
	// PublishedBefore is a transaction id, or empty: what older transactions wrote is published or quarantined.
	PublishedBefore string
	Publication     string // the publication's fingerprint
	Last            string // the transaction whose events in this table were published last, or ""
	Knows           bool   // the checkpoint lists the table
	Began           bool   // the relay has published events
	Snapshot        Snapshot
	InDoubt         string
	NoSlot          bool // it is another relay, and its slot does not exist
	// Gone reports that cleanup keeps no rows for the relay. Deleting rows that it lacks requires NoteUnpublished.
	Gone bool
}

// Publishers is what the checkpoints of all relays say, as of one moment.
type Publishers struct{ rows []publisherRow }

type publisherRow struct {
	Publisher
	LastTransactions map[string]string
	OIDs             []uint32 // of the tables that the checkpoint lists
	OfAllTables      bool     // the relay also counts for other tables
}

// ReadPublishers reads the checkpoints. Read the gaps afterwards: a relay records a gap before its checkpoint passes it.
func ReadPublishers(ctx context.Context, conn *pgx.Conn, slot string) (Publishers, error) {
	rows, err := all[publisherRow](ctx, conn, bind("listPublishers", args{"slot": slot}))
	return Publishers{rows}, err
}

// Of returns the relays of a table. That of the slot comes first, if it has a checkpoint.
func (p Publishers) Of(oid uint32, table string) (list []Publisher) {
	for _, r := range p.rows {
		r.Knows = slices.Contains(r.OIDs, oid)
		if r.Knows || r.OfAllTables {
			r.Last = r.LastTransactions[table]
			list = append(list, r.Publisher)
		}
	}
	return list
}

// GapsOfTable returns the open gaps of all slots that affect a table.
func GapsOfTable(ctx context.Context, conn *pgx.Conn, oid uint32, table string) ([]Gap, error) {
	return allAs(ctx, conn, bind("listGapsOfTable", args{"oid": fmt.Sprint(oid), "table": table}), func(r *gapRow) (Gap, error) { return r.Gap, nil })
}

// NoteUnpublished records that cleanup deletes rows which a slot's relay may not have published. For that relay they
// count as deleted by another program, which keeps its gap open. Call it in the transaction that deletes them.
func NoteUnpublished(ctx context.Context, db Executor, slot string, rows int64) error {
	return bind("countAsForeignDeletions", args{"slot": slot, "rows": rows}).exec(ctx, db)
}

// ReadersConfirmed returns a transaction id below which all other tools' slots in this database have confirmed
// everything, and the slot that lags the most. Any of them may read the outbox. Both are empty if only relays have slots.
func ReadersConfirmed(ctx context.Context, conn *pgx.Conn, slot string) (before, slow string, err error) {
	if slow, err = oneOrZero[string](ctx, conn, bind("findSlowestReader", args{"slot": slot})); slow != "" {
		before, err = one[string](ctx, conn, bind("advanceReaders", args{"slot": slot}))
	}
	return before, slow, err
}
