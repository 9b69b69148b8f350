package sim

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// database is what a backup contains: the WAL, the outbox table and walpost's tables.
//
// A transaction's id is the LSN of its commit, and transactions commit as soon as they
// begin. So the end of the WAL is also the oldest id that can still write.
type database struct {
	wal []*committed
	end pglogrepl.LSN

	// The outbox table has the events of wal[deleted:]. Rows are deleted from the old end.
	deleted int
	cleaned int64 // rows that walpost's own cleanup has deleted

	checkpoint   *checkpointRow // nil: none
	gaps         []*gapRow
	quarantine   []*kept // by ID
	lastID       int64   // of the quarantine
	kafkaOnly    map[recordAt]checkpoint.KafkaOnly
	snapshotDone bool // or none is wanted
}

// checkpointRow is the slot's row of walpost.checkpoint, with those of walpost.checkpoint_offset.
// Its slices and pointers are replaced, never changed.
type checkpointRow struct {
	checkpoint.Checkpoint // the columns that Load returns as they are
	offsets               map[checkpoint.Partition]offsetRow
	evidence
	deletes         bool
	deletedByOthers bool      // stored.ForeignDeletion
	advanced        *evidence // as it was when Advanced was first noted
	updatedAt       time.Time
	shiftedAt       time.Time
	nextLSN         pglogrepl.LSN
	exactLSN        pglogrepl.LSN // zero is NULL
	// Transaction ids; zero is NULL.
	publishedBefore, nextBefore, newerBefore pglogrepl.LSN
}

// evidence is what a gap takes from the checkpoint to prove later that no row was deleted.
type evidence struct {
	recent    map[string]string
	deleted   *int64
	countedIn string
}

type offsetRow struct {
	log, older, newer, first int64
	cluster, topicID         string // the id that the topic had in that cluster
	write                    checkpoint.Write
	writeFor                 int64 // the value of log for which write holds, or zero
}

type recordAt struct {
	checkpoint.Partition
	offset int64
}

// backup copies the database.
func (d *database) backup() database {
	b := *d
	b.wal, b.kafkaOnly = slices.Clone(d.wal), maps.Clone(d.kafkaOnly)
	b.gaps, b.quarantine = cloneRows(d.gaps), cloneRows(d.quarantine)
	if d.checkpoint != nil {
		b.checkpoint = new(*d.checkpoint)
		b.checkpoint.offsets = maps.Clone(d.checkpoint.offsets)
	}
	return b
}

func cloneRows[T any](rows []*T) (list []*T) {
	for _, row := range rows {
		list = append(list, new(*row))
	}
	return list
}

// table returns the transactions from xid on whose rows are in the outbox table.
func (d *database) table(xid pglogrepl.LSN) []*committed {
	return slices.DeleteFunc(slices.Clone(d.wal[d.deleted:]), func(t *committed) bool { return t.commit < xid || len(t.events) == 0 })
}

// deleteBefore deletes the rows of the transactions that are older than xid, and counts them.
func (d *database) deleteBefore(xid pglogrepl.LSN) (rows int64) {
	for ; d.deleted < len(d.wal) && d.wal[d.deleted].commit < xid; d.deleted++ {
		rows += int64(len(d.wal[d.deleted].events))
	}
	return rows
}

// deletedSince reports whether a row of transaction xid or a later one was deleted.
func (d *database) deletedSince(xid pglogrepl.LSN) bool {
	return slices.ContainsFunc(d.wal[:d.deleted], func(t *committed) bool { return t.commit >= xid && len(t.events) > 0 })
}

// knowsSlot is checkpoint.Checkpoint.Known.
func (d *database) knowsSlot() bool {
	return d.checkpoint != nil && (d.checkpoint.LSN > 0 || d.checkpoint.publishedBefore > 0)
}

// eventIDs are those in the outbox table and in quarantine.
func (d *database) eventIDs() map[string]bool {
	ids := map[string]bool{}
	for _, t := range d.table(0) {
		for _, e := range t.events {
			ids[e.ID] = true
		}
	}
	for _, k := range d.quarantine {
		ids[k.EventID] = true
	}
	return ids
}

// splitEntry takes apart the "number schema.table" that a checkpoint keeps of tables.
func splitEntry(entry string) (pglogrepl.LSN, string) {
	number, table, _ := strings.Cut(entry, " ")
	return parseXID(number), table
}

func formatXID(xid pglogrepl.LSN) string {
	if xid == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(xid), 10)
}

// parseXID returns zero for an empty id.
func parseXID(text string) pglogrepl.LSN {
	xid, _ := strconv.ParseUint(text, 10, 64)
	return pglogrepl.LSN(xid)
}

// onlyTransaction returns the last transaction of the simulation's one table.
func onlyTransaction(last map[string]string) (xid pglogrepl.LSN) {
	for _, text := range last {
		xid = parseXID(text)
	}
	return xid
}
