package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// CountedWithin is how long the server may take to learn what an idle session has deleted. PostgreSQL 14 has no such
// limit; see Deletions.Delayed.
const CountedWithin = 11 * time.Second

// preparedTransaction stands in Deletions.Running for a prepared transaction, which has lost its virtual id.
const preparedTransaction = "prepared"

// Deletions is PostgreSQL's count of the rows that were deleted from the outbox tables. A checkpoint and a gap store the
// count of a time up to which everything was published. If it has grown since, an unpublished row may be gone.
type Deletions struct {
	Rows    int64 // without those of Cleaned
	Cleaned int64 // the published rows that walpost has deleted
	// ByTable has Rows and Cleaned of each table from which rows were deleted, by OID. It is nil if that is not known.
	ByTable map[uint32]Deletions
	// TableDropped reports that a former outbox table no longer exists.
	TableDropped bool
	// ByOthers reports that walpost has counted a deletion that was not its own, in this period or an earlier one.
	ByOthers bool
	// OutsideDefault reports that others have deleted rows in this period, and not just from default partitions, out of
	// which operators move rows.
	OutsideDefault bool
	// In is the period of the statistics. Counts of two periods cannot be compared. It is empty if the server does not
	// count, or refuses a part of its statistics.
	In string
	// Parts are the tables' partitions in their stored form.
	Parts string
	// Lately reports that walpost has deleted rows a moment ago, so that Rows may be too low.
	Lately bool
	At     pglogrepl.LSN // the end of the WAL at the time of the count
	// All reports that every other session has been idle for CountedWithin, and so has reported its deletions.
	All bool
	// Delayed reports that the server is PostgreSQL 14. Its statistics collector can lag and drop reports, and an idle
	// session can withhold its last deletions for as long as it lives.
	Delayed bool
	// Busy identifies the running transactions and statements of other sessions, each after its PID and a space. A busy
	// session reports nothing.
	Busy []string
	// Running identifies the open transactions.
	Running []string
	// Newest has a row of each table. They are published once everything up to At is. The caller sets them.
	Newest map[string]stored.LastRow
}

// Ended reports whether all transactions of an earlier Running have ended.
func (d *Deletions) Ended(running []string) bool {
	return !slices.ContainsFunc(d.Running, func(id string) bool { return id == preparedTransaction || slices.Contains(running, id) })
}

// StillBusy returns the PID of a session that is in the same transaction or statement as in an earlier Busy, or "".
func (d *Deletions) StillBusy(before []string) (pid string) {
	for _, entry := range d.Busy {
		if slices.Contains(before, entry) {
			pid, _, _ = strings.Cut(entry, " ")
		}
	}
	return pid
}

// DeletedSince returns how many rows were deleted since the gap began. That is not known after a reset of the
// statistics, or once a table of the stored count is gone.
func (g *Gap) DeletedSince(d Deletions) (rows int64, known bool) {
	if !stored.StatsPeriod(d.In).Continues(stored.StatsPeriod(g.CountedIn)) {
		return 0, false
	}
	if rows = d.Rows; g.Deleted != nil { // otherwise the count was zero when the slot was created
		if g.hasLostCountedTable(d) {
			return 0, false
		}
		rows -= *g.Deleted
	}
	return rows, rows >= 0
}

// hasLostCountedTable reports whether g.Deleted may include the deletions of a table that d lacks. Subtracting them would
// hide as many deletions from other tables. A count that does not list its tables may include any dropped one.
func (g *Gap) hasLostCountedTable(d Deletions) bool {
	if g.CountedTables == nil {
		return (*g.Deleted != 0 || d.Cleaned != 0) && (d.TableDropped || len(g.Dropped) > 0)
	}
	return slices.ContainsFunc(g.CountedTables, func(oid uint32) bool {
		_, counted := d.ByTable[oid]
		return !counted
	})
}

// Deleted counts the rows deleted from the checkpoint's tables and the given ones. It stores new partitions at once,
// since they may be dropped before their rows are published, and records deletions in the open gaps.
func (s *Store) Deleted(ctx context.Context, tables []uint32) (d Deletions, err error) {
	return fetch(ctx, s, "count deleted rows", func(ctx context.Context, conn *pgx.Conn) (Deletions, error) {
		d, err := countDeletions(ctx, conn, s.slot, tables, s.lacking)
		if err == nil && d.Parts != "[]" && s.epoch > 0 {
			err = s.bind("addPartitions", args{"parts": d.Parts}).exec(ctx, conn)
		}
		if err == nil && d.ByOthers && s.epoch > 0 {
			err = s.bind("markForeignDeletion", nil).exec(ctx, conn)
		}
		if err == nil && d.Rows > 0 && !s.polls {
			err = s.bind("markGapsWithDeletions", nil).execIfUsable(ctx, conn)
		}
		return d, err
	})
}

// StatsPeriod returns Deletions.In. Unlike Deleted, it writes nothing.
func (s *Store) StatsPeriod(ctx context.Context) (string, error) {
	return fetch(ctx, s, "read the period of the statistics", func(ctx context.Context, conn *pgx.Conn) (string, error) {
		d, err := countDeletions(ctx, conn, s.slot, nil, s.lacking)
		return d.In, err
	})
}

// DeletedFromPolled counts the rows deleted from the table of a cursor, which need not exist. Only Rows, Cleaned and
// Lately are meaningful. It writes nothing.
func DeletedFromPolled(ctx context.Context, conn *pgx.Conn, cursor string, table uint32) (Deletions, error) {
	d, err := countDeletions(ctx, conn, cursor, []uint32{table}, []feature{featureWAL, featureWALFile})
	if errors.Is(err, ErrNoStore) {
		d.Rows, _, err = inquireOne[int64](ctx, conn, bind("countDeletedRows", args{"table": int64(table)}))
	}
	return d, err
}

func countDeletions(ctx context.Context, conn *pgx.Conn, slot string, tables []uint32, lacking []feature) (Deletions, error) {
	type row struct{ Deletions }
	q := bind("countDeletions", args{"slot": slot, "tables": tables}).without(lacking...)
	d, complete, err := inquireOne[row](ctx, conn, q)
	if errors.Is(err, ErrNoStore) {
		d, complete, err = inquireOne[row](ctx, conn, q.without(featureLedger))
	}
	if !complete { // the count proves nothing, and no transaction is known to have ended
		d.In, d.All, d.Running = "", false, []string{preparedTransaction}
	}
	d.Rows -= d.Cleaned
	return d.Deletions, err
}

// KeepDeleted stores a result of Deleted in the checkpoint. Call it once everything up to d.At is published.
func (s *Store) KeepDeleted(ctx context.Context, d Deletions) error {
	var counted []uint32
	if d.ByTable != nil && (d.Rows != 0 || d.Cleaned != 0) {
		counted = notNull(slices.Sorted(maps.Keys(d.ByTable)))
	}
	return s.do(ctx, "save the count of deleted rows", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("saveDeletions", args{"rows": d.Rows, "counted": counted, "period": d.In, "parts": d.Parts, "newest": jsonObject(d.Newest)}).exec(ctx, conn)
	})
}

// GonePartition is a partition that was dropped, detached or truncated since a gap began. PostgreSQL does not count its
// rows as deleted.
type GonePartition struct {
	Gap int64
	// Name and Parent are quoted for SQL. They are empty if the gap does not know which partitions existed.
	Name, Parent string
	Emptied      bool // it was truncated or rewritten
	Detached     bool // it still exists as a table
	Cleaned      bool // walpost dropped it after publishing its rows
}

// GonePartitions returns those of the open gaps. A rewritten partition is left out if it still has a row from before
// its gap, which shows that it was not truncated.
func (s *Store) GonePartitions(ctx context.Context, tables []uint32) (list []GonePartition, err error) {
	return fetch(ctx, s, "check for dropped or detached partitions", func(ctx context.Context, conn *pgx.Conn) ([]GonePartition, error) {
		return listGonePartitions(ctx, conn, s.slot, tables)
	})
}

func listGonePartitions(ctx context.Context, conn *pgx.Conn, slot string, tables []uint32) (list []GonePartition, err error) {
	type row struct {
		GonePartition
		Exists                bool
		PublishedBefore, Root string
	}
	var rows []row
	q := bind("listGonePartitions", args{"slot": slot, "tables": tables})
	err = pg.Savepoint(ctx, conn, func() error {
		rows, err = all[row](ctx, conn, q)
		return err
	})
	if errors.Is(err, ErrNoStore) {
		rows, err = all[row](ctx, conn, q.without(featureLedger))
	}
	if err != nil {
		return nil, err
	}
	for _, p := range rows {
		hasOlderRow := false
		if p.Emptied && p.PublishedBefore != "" {
			hasOlderRow, err = findOutboxRow(ctx, conn, p.Root, bind("partitionHasOlderRow", args{"partition": p.Name, "xid": p.PublishedBefore}))
			if IgnoreNoStore(err) != nil {
				return nil, err
			}
		}
		if !hasOlderRow {
			p.Detached = p.Exists && !p.Emptied
			list = append(list, p.GonePartition)
		}
	}
	return list, nil
}

// findOutboxRow runs a query that tests for a row of a table. It finds none in a table that could run another role's code.
func findOutboxRow(ctx context.Context, conn *pgx.Conn, table string, q query) (found bool, err error) {
	err = pg.Savepoint(ctx, conn, func() error {
		if err = pg.MayRead(ctx, conn, table); err == nil {
			found, err = one[bool](ctx, conn, q.fill("table", table))
		}
		return err
	})
	if pg.IsNotPlain(err) {
		return false, nil
	}
	return found, classify(err)
}

// NoteReleased records a slot's gap before its WAL is given up. If rows may have left the tables since the checkpoint,
// the WAL can be the only copy of their events: it then records nothing, and gone describes those rows.
func NoteReleased(ctx context.Context, conn *pgx.Conn, slot string, g Gap) (gone string, err error) {
	lacking := probeFeatures(ctx, conn)
	tx, err := conn.Begin(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if err := NoteGap(ctx, tx, slot, g); err != nil {
		return "", err
	}
	gaps, err := OpenGaps(ctx, conn, slot)
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(gaps, func(noted Gap) bool { return noted.Reason == g.Reason && noted.From == g.From })
	if at < 0 {
		return "", fmt.Errorf("the gap from %s is not recorded", g.From)
	}
	if gone, err = describeGoneRows(ctx, conn, &gaps[at], lacking); err != nil || gone != "" {
		return gone, err
	}
	return "", tx.Commit(ctx)
}

// describeGoneRows returns the first sign that rows have left the tables of a stored gap, or "".
func describeGoneRows(ctx context.Context, conn *pgx.Conn, g *Gap, lacking []feature) (string, error) {
	d, err := countDeletions(ctx, conn, g.Slot, nil, lacking)
	if err != nil {
		return "", err
	}
	if gone := g.describeDeletions(d); gone != "" {
		return gone, nil
	}
	if changed := slices.Concat(g.Dropped, g.Replaced, g.Younger); len(changed) > 0 {
		return changed[0] + " was dropped or replaced since the last checkpoint", nil
	}
	rewritten, err := all[string](ctx, conn, bind("listRewrittenTables", args{"tables": g.Entries, "xid": g.PublishedBefore}))
	if err != nil {
		return "", err
	}
	for _, table := range rewritten {
		hasOlderRow := false // such a row shows that the table was not truncated
		if g.PublishedBefore != "" {
			if hasOlderRow, err = findOutboxRow(ctx, conn, table, bind("tableHasOlderRow", args{"xid": g.PublishedBefore})); err != nil {
				return "", err
			}
		}
		if !hasOlderRow {
			return table + " may have been truncated since the last checkpoint", nil
		}
	}
	partitions, err := listGonePartitions(ctx, conn, g.Slot, nil)
	for _, p := range partitions {
		switch {
		case p.Gap != g.ID || p.Cleaned:
		case p.Name == "":
			return "cannot determine which partitions existed at the last checkpoint", nil
		default:
			return "partition " + p.Name + " has changed since the last checkpoint", nil
		}
	}
	return "", err
}

// describeDeletions describes the rows that may have been deleted since a gap that begins at the checkpoint, or returns "".
func (g *Gap) describeDeletions(d Deletions) string {
	switch rows, known := g.DeletedSince(d); {
	case known && rows > 0:
		return fmt.Sprintf("%d rows were deleted since the last checkpoint", rows)
	case !known && (g.Deletes || d.Rows > 0 || d.In == ""):
		return "cannot determine how many rows were deleted since the last checkpoint"
	}
	return ""
}

// DeletedSinceCheckpoint describes the rows that may have been deleted from a slot's tables since its checkpoint, or
// returns "". It writes nothing.
func DeletedSinceCheckpoint(ctx context.Context, conn *pgx.Conn, slot string) (gone string, err error) {
	evidence, err := oneOrZero[gapRow](ctx, conn, bind("readDeletionEvidence", args{"slot": slot}))
	if err != nil {
		return "", err
	}
	d, err := countDeletions(ctx, conn, slot, nil, probeFeatures(ctx, conn))
	if err != nil {
		return "", err
	}
	return evidence.describeDeletions(d), nil
}
