// Package tablescan reads the rows of outbox tables with SQL, in the order in which they were written.
//
// Snapshot reads them as of a position in the WAL: before a first stream, or to fill a gap. Snapshot.MakeSlot then
// creates the slot at that position. Cursor reads selected rows for a command, such as a replay. Neither knows what a
// row means.
//
// It may import slot and catalog, which know nothing of it, and internal/base and internal/pg.
package tablescan
